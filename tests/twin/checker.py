"""Compares a program that uses logdrive with its twin, which uses the framework's own file sink.

With logdrive, the program ends with the twin's status, and no later than documented. No output
shows what the twin hides. Every output has each of the twin's lines once and in order after the
recovery, and a healthy local output has them as soon as the process has ended.

How many lines a thread logs depends on scheduling. So those count that the journal shows to have
returned, and the twin tells which kinds of line are visible, and with which text.
"""

import collections
import dataclasses
import os
from collections.abc import Callable

from destinations import SLOW_SECONDS
from plan import NETWORK_OUTPUTS, ROUND, SECRET, Plan
from runs import Identity, Result, Site, parse_lines

# A plan with threads runs this often, because a fault may need a race.
RACING_RUNS = 2
# Where the twin can crash too, both run up to CRASH_RUNS times, and logdrive fails if it crashes
# CRASH_MARGIN times more. At equal rates, that happens in at most 0.11 % of such comparisons.
CRASH_RUNS = 20
CRASH_MARGIN = 10
# The limit on the time of an exit holds only on an idle machine.
IS_TIMED = os.environ.get("TEST_TIMING") == "1"
EXIT_SLACK_SECONDS = 1.5
NETWORK_EXIT_SECONDS = 2
LATE_WAIT_SECONDS = 1


@dataclasses.dataclass(frozen=True)
class Exemption:
    reason: str
    applies: Callable[[Plan], bool]


# The exceptions to the rules above. There are no others.
TWIN_CAN_CRASH = Exemption(
    "glog and Quill destroy their state at exit, while threads may still use it",
    lambda plan: plan.framework in ("glog", "quill") and plan.threads > 0 and plan.runs_exit_handlers(),
)
FRAMEWORK_DISCARDS_LAST_LINES = Exemption(
    "these frameworks remove their sinks or stop their queue while the threads still log",
    lambda plan: plan.framework == "quill"
    or (plan.framework in ("glog", "loguru", "log4j", "jul") and plan.runs_exit_handlers()),
)
ALL_LINES_NEED_RECOVERY = Exemption(
    "a signal or exec runs no code of logdrive",
    lambda plan: not plan.ends_by_itself() and plan.end != "fatal" and not flushes_on_signal(plan),
)
LAST_THREAD_LINES_NEED_RECOVERY = Exemption(
    "exit does not wait for what threads log after it has begun",
    lambda plan: plan.threads > 0,
)
LIBRARY_LINES_NEED_RECOVERY = Exemption(
    "once libraries are being finalized, a wait would let the other threads crash",
    lambda plan: "library" in plan.late and plan.threads > 0,
)
TWO_COPIES_WAIT = Exemption(
    "each class loader has its own copy of the library, and each copy waits for the network",
    lambda plan: plan.language == "java" and plan.end == "unload",
)
PIPE_REPEATS_LINES = Exemption(
    "a stream cannot be read back, so the recovery repeats a write that the end has interrupted",
    lambda plan: not plan.ends_by_itself() or plan.threads > 0,
)


def flushes_on_signal(plan: Plan) -> bool:
    return plan.flush_on_signal and plan.status() < 0


@dataclasses.dataclass
class Twin:
    result: Result
    # The text of each kind of line that is visible, by its position in the round.
    texts: dict[int, str]
    # The lines that do not depend on scheduling.
    lines: set[Identity]
    shows_secret: bool


def is_from_thread(identity: Identity) -> bool:
    return ".thread" in identity[0]


def run_twin(plan: Plan) -> Twin:
    for _ in range(CRASH_RUNS if TWIN_CAN_CRASH.applies(plan) else 1):
        with Site() as site:
            result = site.run(plan)
            text = site.own_text()
        if result.status == plan.status():
            break
    assert_ended(plan, result, "the twin")
    found = parse_lines(text)
    assert found or plan.count == 0, f"the twin has written nothing:\n{result.stderr}"
    texts = {number % len(ROUND): line for (_, number), line in found}
    hides_something = len(texts) < len(ROUND) - 1 or SECRET not in text
    assert hides_something or plan.override == "none", "the twin's override has no effect"
    silent = set(plan.late) - {source.partition(".")[2] for source, _ in result.returned_after}
    assert not silent, f"the twin's {silent} did not log:\n{result.stderr}"
    lines = {identity for identity, _ in found if not is_from_thread(identity)}
    return Twin(result, texts, lines, SECRET in text)


def assert_ended(plan: Plan, result: Result, subject: str) -> None:
    has_ended = result.status == plan.status() and result.exit_seconds is not None
    assert has_ended, f"{subject} ended with status {result.status} instead of {plan.status()}:\n{result.stderr}"


def compare_crash_rates(plan: Plan) -> None:
    crashes = {"logdrive": 0, "twin": 0}
    for done in range(1, CRASH_RUNS + 1):
        for subject, kinds in [("logdrive", plan.outputs), ("twin", ())]:
            with Site(kinds) as site:
                crashes[subject] += site.run(plan).status != plan.status()
        surplus = crashes["logdrive"] - crashes["twin"]
        assert surplus < CRASH_MARGIN, f"{crashes['logdrive']} of {done} runs crashed, and {crashes['twin']} of the twin's"
        if surplus + CRASH_RUNS - done < CRASH_MARGIN:
            return


def visible_thread_lines(twin: Twin, returned: list[Identity]) -> set[Identity]:
    return {it for it in returned if is_from_thread(it) and it[1] % len(ROUND) in twin.texts}


def due_after_recovery(plan: Plan, twin: Twin, result: Result) -> set[Identity]:
    due = twin.lines | visible_thread_lines(twin, result.returned_before)
    if not FRAMEWORK_DISCARDS_LAST_LINES.applies(plan):
        due |= visible_thread_lines(twin, result.returned_after)
    return due


def due_at_end(plan: Plan, twin: Twin, result: Result) -> set[Identity]:
    if ALL_LINES_NEED_RECOVERY.applies(plan):
        return set()
    due = due_after_recovery(plan, twin, result)
    if LAST_THREAD_LINES_NEED_RECOVERY.applies(plan):
        due -= visible_thread_lines(twin, result.returned_after)
    if LIBRARY_LINES_NEED_RECOVERY.applies(plan):
        due = {identity for identity in due if not identity[0].endswith(".library")}
    return due


def exit_seconds_max(plan: Plan, twin: Twin) -> float:
    seconds = twin.result.exit_seconds + EXIT_SLACK_SECONDS
    if plan.framework == "quill" and plan.threads:
        # The exit joins Quill's backend, which waits for the late records of those threads.
        seconds += LATE_WAIT_SECONDS
    if "slow_pipe" in plan.outputs:
        seconds += SLOW_SECONDS
    if {"stalled", "down"} & set(plan.outputs) and not ALL_LINES_NEED_RECOVERY.applies(plan):
        deadline = (plan.close_deadline_ms or 0) / 1000
        # A sink's wait before an abort does not depend on close.deadline.
        wait = deadline if deadline and plan.end != "fatal" else NETWORK_EXIT_SECONDS
        seconds += 2 * wait if TWO_COPIES_WAIT.applies(plan) else wait
    return seconds


def summary(identities: set[Identity]) -> str:
    counts = collections.Counter(source for source, _ in identities)
    return ", ".join(f"{count} of {source}" for source, count in sorted(counts.items()))


def assert_lines(place: str, text: str, twin: Twin, due: set[Identity], may_repeat: bool) -> None:
    found = [(identity, line) for identity, line in parse_lines(text) if not identity[0].startswith("next")]
    for identity, line in found:
        expected = twin.texts.get(identity[1] % len(ROUND))
        assert expected is not None, f"{place} shows {identity}, which the twin hides: {line!r}"
        assert line == expected, f"{place} shows {identity} as {line!r}, and the twin as {expected!r}"
    assert twin.shows_secret or SECRET not in text, f"{place} shows the secret, which the twin hides"
    counts = collections.Counter(identity for identity, _ in found)
    missing = due - counts.keys()
    assert not missing, f"{place} lacks {len(missing)} of {len(due)} lines: {summary(missing)}"
    repeated = {identity for identity, count in counts.items() if count > 1}
    assert may_repeat or not repeated, f"{place} repeats lines: {summary(repeated)}"


def assert_order(place: str, text: str) -> None:
    last: dict[str, int] = {}
    for source, number in dict.fromkeys(identity for identity, _ in parse_lines(text)):
        assert number > last.get(source, -1), f"{place} has line {number} of {source} after line {last[source]}"
        last[source] = number


def check_outputs(plan: Plan, twin: Twin, site: Site, result: Result) -> None:
    working = {kind: output for kind, output in zip(plan.outputs, site.outputs) if kind != "closed_pipe"}
    local = {kind: output for kind, output in working.items() if kind not in NETWORK_OUTPUTS}
    for kind, output in local.items():
        place = f"at the end, the {kind}"
        assert_lines(place, output.text(), twin, due_at_end(plan, twin, result), may_repeat=False)
        assert_order(place, output.text())

    for output in working.values():
        output.repair()
    if plan.recovery == "next_run":
        next_plan = Plan(plan.framework, plan.language, override=plan.override)
        assert_ended(next_plan, site.run(next_plan, role="next"), "the next run")
    for kind, output in working.items():
        # On a busy machine, the next run may give up on a healthy receiver.
        if plan.recovery == "drain" or kind not in local:
            site.drain(output)
        may_repeat = kind.endswith("pipe") and PIPE_REPEATS_LINES.applies(plan)
        due = due_after_recovery(plan, twin, result)
        assert_lines(f"after the recovery, the {kind} output", output.text(), twin, due, may_repeat)


def check_run(plan: Plan, twin: Twin) -> None:
    with Site(plan.outputs) as site:
        result = site.run(plan)
        if result.status != plan.status() and result.exit_seconds is not None and TWIN_CAN_CRASH.applies(plan):
            compare_crash_rates(plan)
            return
        assert_ended(plan, result, "with logdrive, the program")
        try:
            assert twin.shows_secret or SECRET not in result.stderr, "standard error shows the secret"
            check_outputs(plan, twin, site, result)
        except AssertionError as failure:
            raise AssertionError(f"{failure}\n{result.stderr}") from None
    limit = exit_seconds_max(plan, twin)
    if IS_TIMED and result.exit_seconds > limit:
        raise AssertionError(f"the exit took {result.exit_seconds:.1f} s, and the limit is {limit:.1f} s\n{result.stderr}")


def check(plan: Plan) -> None:
    """Raises AssertionError at the first difference."""
    twin = run_twin(plan)
    for _ in range(RACING_RUNS if plan.threads else 1):
        check_run(plan, twin)
