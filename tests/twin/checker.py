"""Compares a program that uses logdrive with its twin, which uses the framework's own file sink.

With logdrive, the program ends with the twin's status, and no later than documented. No output
shows what the twin hides. Every output has each of the twin's lines once and in order after the
recovery, and a healthy local output has them as soon as the process has ended. The application's
own output has the twin's bytes, and its arguments, filters and signal handlers run as often.

How many lines a thread logs depends on scheduling. So those count that the journal shows to have
returned, and the thread's first round in the twin tells which are visible, and with which text.
"""

import collections
import dataclasses
import functools
import itertools
import os
from collections.abc import Callable

from destinations import SLOW_SECONDS
from plan import FRAMEWORKS_TO_LOWER, NETWORK_OUTPUTS, ROUND, SECRET, Plan
from runs import RECORDER_WARNING, Identity, Result, Site, parse_lines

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
EXAMPLES_MAX = 3


@dataclasses.dataclass(frozen=True)
class Exemption:
    reason: str
    applies: Callable[[Plan], bool]


# The exceptions to the rules above. There are no others.
TWIN_CAN_CRASH = Exemption(
    "glog, Quill, spdlog's registry and the host's static are destroyed at exit, while threads may still use them",
    lambda plan: plan.threads > 0
    and plan.runs_exit_handlers()
    and (
        plan.framework in ("glog", "quill")
        or "host" in plan.construction
        or (plan.framework == "spdlog" and "framework" in plan.construction)
    ),
)
FRAMEWORK_DISCARDS_LAST_LINES = Exemption(
    "these frameworks remove their sinks or stop their queue while the threads still log",
    lambda plan: plan.framework == "quill"
    or (plan.framework in ("glog", "loguru", "log4j", "jul") and plan.runs_exit_handlers())
    or (plan.framework == "spdlog" and "framework" in plan.construction and plan.runs_exit_handlers()),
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
    lambda plan: not plan.ends_by_itself() or plan.threads > 0 or plan.daemon != "none",
)
RECORDER_SHIPS_HIDDEN_LINES = Exemption(
    "logdrive's outputs may get a line below the level, later than its successors, if an error or the end ships it",
    lambda plan: plan.recorder != "none",
)
RECORDER_CONVERTS_NO_OBJECT = Exemption(
    "the recorder keeps an object by its type, while the twin's sink converts it for a call that the application enables",
    lambda plan: plan.recorder == "explicit" and plan.argument == "object",
)
LOWERED_LEVEL_EVALUATES_ARGUMENTS = Exemption(
    "an automatic recorder must lower these frameworks' levels; it must then have warned",
    lambda plan: plan.has_automatic_recorder() and plan.framework in FRAMEWORKS_TO_LOWER,
)
RAISED_LEVEL_KEEPS_ARGUMENTS = Exemption(
    "a direct call that only `logdrive level` disables runs as before, so that a forked child starts the threads that revert it",
    lambda plan: plan.framework in ("c", "cpp") and plan.change == "warn",
)
SLOW_PIPE_NEEDS_RECOVERY = Exemption(
    "a signal handler waits for only two seconds",
    lambda plan: not plan.ends_by_itself() and plan.end != "fatal",
)
LOWERED_LEVEL_REACHES_ALL_SINKS = Exemption(
    "Abseil's sinks have no levels, so each gets what an automatic recorder enables; it must then have warned",
    lambda plan: plan.has_automatic_recorder() and plan.framework == "absl",
)


def flushes_on_signal(plan: Plan) -> bool:
    if plan.end == "killed":
        # The host's later action replaces logdrive's, and an ignored signal runs no handler.
        before = plan.signal.before
        return plan.flush_on_signal and not plan.signal.after and not (before and before.behaviour == "ignore")
    return plan.flushes_at_sigterm_by_default() or (plan.flush_on_signal and plan.status() < 0)


@dataclasses.dataclass
class Twin:
    result: Result
    # The text of each visible line that does not depend on scheduling.
    texts: dict[Identity, str]
    shows_secret: bool


def is_from_thread(identity: Identity) -> bool:
    return ".thread" in identity[0]


def settled(identity: Identity) -> Identity:
    """Returns the same line of a thread's first round, which every run completes. Other lines stay."""
    return (identity[0], identity[1] % len(ROUND)) if is_from_thread(identity) else identity


def may_be_recorded(plan: Plan, identity: Identity) -> bool:
    return RECORDER_SHIPS_HIDDEN_LINES.applies(plan) and plan.is_below_level(*identity)


def run_twin(plan: Plan) -> Twin:
    for _ in range(CRASH_RUNS if TWIN_CAN_CRASH.applies(plan) else 1):
        with Site() as site:
            result = site.run(plan)
            text = site.own_text()
        if result.status == plan.status():
            break
    assert_ended(plan, result, "the twin")
    texts = {identity: line for identity, line in parse_lines(text) if settled(identity) == identity}
    assert texts or plan.count == 0, f"the twin has written nothing:\n{result.stderr}"
    hides_something = "card" not in "".join(texts.values()) or SECRET not in text
    assert hides_something or plan.override == "none", "the twin's override has no effect"
    silent = set(plan.late) - {source.partition(".")[2] for source, _ in result.returned_after}
    assert not silent, f"the twin's {silent} did not log:\n{result.stderr}"
    counted = {kind for kind, _ in result.calls}
    assert plan.argument == "none" or "argument" in counted, "the twin has evaluated no argument"
    assert plan.filter == "none" or "filter" in counted, "the twin has called no filter"
    assert plan.second == "none" or result.second, "the twin's second output is empty"
    return Twin(result, texts, SECRET in text)


def assert_ended(plan: Plan, result: Result, subject: str) -> None:
    has_ended = result.status == plan.status() and result.exit_seconds is not None
    assert has_ended, f"{subject} ended with status {result.status} instead of {plan.status()}:\n{result.stderr}"


def compare_crash_rates(plan: Plan) -> None:
    crashes: dict[str, list[int]] = {"logdrive": [], "twin": []}
    for done in range(1, CRASH_RUNS + 1):
        for subject, kinds in [("logdrive", plan.outputs), ("twin", ())]:
            with Site(kinds) as site:
                status = site.run(plan).status
            if status != plan.status():
                crashes[subject].append(status)
        surplus = len(crashes["logdrive"]) - len(crashes["twin"])
        assert surplus < CRASH_MARGIN, (
            f"{len(crashes['logdrive'])} of {done} runs crashed, with the statuses {set(crashes['logdrive'])}, "
            f"and {len(crashes['twin'])} of the twin's"
        )
        if surplus + CRASH_RUNS - done < CRASH_MARGIN:
            return


def visible_thread_lines(twin: Twin, returned: list[Identity]) -> set[Identity]:
    return {it for it in returned if is_from_thread(it) and settled(it) in twin.texts}


def due_after_recovery(plan: Plan, twin: Twin, result: Result) -> set[Identity]:
    due = twin.texts.keys() | visible_thread_lines(twin, result.returned_before)
    if not FRAMEWORK_DISCARDS_LAST_LINES.applies(plan):
        due |= visible_thread_lines(twin, result.returned_after)
    return {identity for identity in due if not may_be_recorded(plan, identity)}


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


def assert_lines(place: str, kind: str, text: str, plan: Plan, twin: Twin, due: set[Identity], may_repeat: bool) -> None:
    found = [(identity, line) for identity, line in parse_lines(text) if not identity[0].startswith("next")]
    for identity, line in found:
        expected = twin.texts.get(settled(identity), line if may_be_recorded(plan, identity) else None)
        assert expected is not None, f"{place} shows {identity}, which the twin hides: {line!r}"
        # By default, only what goes to a server is masked.
        if plan.preset or kind in NETWORK_OUTPUTS:
            expected = expected.replace(SECRET, "[REDACTED]")
        assert line == expected, f"{place} shows {identity} as {line!r}, and the twin as {expected!r}"
    assert twin.shows_secret or SECRET not in text, f"{place} shows the secret, which the twin hides"
    assert plan.status() < 0 or "crashed with" not in text, f"{place} reports a crash, but the program has survived"
    counts = collections.Counter(identity for identity, _ in found)
    missing = due - counts.keys()
    assert not missing, f"{place} lacks {len(missing)} of {len(due)} lines: {summary(missing)}"
    repeated = {identity for identity, count in counts.items() if count > 1}
    assert may_repeat or not repeated, f"{place} repeats lines: {summary(repeated)}"


def assert_order(place: str, text: str, plan: Plan) -> None:
    last: dict[str, int] = {}
    for source, number in dict.fromkeys(it for it, _ in parse_lines(text) if not may_be_recorded(plan, it)):
        assert number > last.get(source, -1), f"{place} has line {number} of {source} after line {last[source]}"
        last[source] = number


def assert_trail(place: str, text: str, plan: Plan, twin: Twin) -> None:
    """An explicit recorder must not pass by recording nothing. Each round has an error after its DEBUG line."""
    # An object is recorded by its type, and a stateful filter may drop the errors.
    if plan.recorder == "explicit" and plan.argument != "object" and plan.filter != "stateful":
        recorded = {identity for identity in twin.texts if may_be_recorded(plan, identity)}
        shown = {settled(identity) for identity, _ in parse_lines(text)}
        assert not recorded or recorded & shown, f"{place} has none of the {len(recorded)} recorded lines"


def check_outputs(plan: Plan, twin: Twin, result: Result, site: Site) -> None:
    working = {kind: output for kind, output in zip(plan.outputs, site.outputs) if kind != "closed_pipe"}
    local = {kind: output for kind, output in working.items() if kind not in NETWORK_OUTPUTS}
    for kind, output in local.items():
        place = f"at the end, the {kind}"
        # A daemon recovers what its parent has left.
        may_repeat = kind.endswith("pipe") and plan.daemon != "none"
        is_cut_short = kind == "slow_pipe" and SLOW_PIPE_NEEDS_RECOVERY.applies(plan)
        due = set() if is_cut_short else due_at_end(plan, twin, result)
        assert_lines(place, kind, output.text(), plan, twin, due, may_repeat)
        assert_order(place, output.text(), plan)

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
        assert_lines(f"after the recovery, the {kind} output", kind, output.text(), plan, twin, due, may_repeat)
        assert_trail(f"the {kind} output", output.text(), plan, twin)


def assert_warned(result: Result, effect: str) -> None:
    assert RECORDER_WARNING in result.stderr, f"the automatic recorder has not warned, although {effect}"


def check_calls(plan: Plan, twin: Twin, result: Result) -> None:
    differences = []
    lowered = []
    for kind, identity in sorted(result.calls.keys() | twin.result.calls.keys()):
        count = result.calls[kind, identity]
        expected = twin.result.calls[kind, identity]
        if count == expected or settled(identity) != identity:
            continue
        is_recorded_argument = kind == "argument" and may_be_recorded(plan, identity)
        if is_recorded_argument and count < expected and RECORDER_CONVERTS_NO_OBJECT.applies(plan):
            continue
        is_info = ROUND[identity[1] % len(ROUND)][0] == "I"
        if kind == "argument" and is_info and (count, expected) == (1, 0) and RAISED_LEVEL_KEEPS_ARGUMENTS.applies(plan):
            continue
        is_allowed = is_recorded_argument and count > expected and LOWERED_LEVEL_EVALUATES_ARGUMENTS.applies(plan)
        description = f"the {kind} of {identity} ran {count} times, and {expected} in the twin"
        (lowered if is_allowed else differences).append(description)
    assert not differences, f"{len(differences)} counts of calls differ: {'; '.join(differences[:EXAMPLES_MAX])}"
    if lowered:
        assert_warned(result, lowered[0])


def second_lines(text: str) -> list[tuple[Identity | None, str]]:
    return [(next((it for it, _ in parse_lines(line)), None), line) for line in text.splitlines(keepends=True)]


def check_second_output(plan: Plan, twin: Twin, result: Result) -> None:
    found = second_lines(result.second)
    expected = second_lines(twin.result.second)
    visible = {identity for identity, _ in expected}
    if LOWERED_LEVEL_REACHES_ALL_SINKS.applies(plan):
        kept = [(it, line) for it, line in found if not (it and may_be_recorded(plan, it))]
        if kept != found:
            assert_warned(result, "the application's own output has disabled lines")
        found = kept

    def in_fixed_order(lines: list[tuple[Identity | None, str]]) -> list[str]:
        """Moves each thread's first round to the end, and omits its later rounds."""
        fixed = [(it[0] if it and is_from_thread(it) else "", line) for it, line in lines if not it or settled(it) == it]
        return [line for _, line in sorted(fixed, key=lambda entry: entry[0])]

    ours = in_fixed_order(found)
    theirs = in_fixed_order(expected)
    for line, twin_line in itertools.zip_longest(ours, theirs):
        assert line == twin_line, (
            f"the application's own output has {len(ours)} lines, and the twin's {len(theirs)}; "
            f"the first difference is {line!r} instead of {twin_line!r}"
        )
    shown = {identity for identity, _ in found if identity and is_from_thread(identity)}
    extra = {identity for identity in shown if settled(identity) not in visible}
    assert not extra, f"the application's own output shows what the twin's hides: {summary(extra)}"
    missing = {it for it in result.returned_before if is_from_thread(it) and settled(it) in visible} - shown
    assert not missing, f"the application's own output lacks lines: {summary(missing)}"


def check_run(plan: Plan, twin: Twin) -> None:
    with Site(plan.outputs) as site:
        result = site.run(plan)
        if result.status != plan.status() and result.exit_seconds is not None and TWIN_CAN_CRASH.applies(plan):
            compare_crash_rates(plan)
            return
        assert_ended(plan, result, "with logdrive, the program")
        differences = []
        if SECRET in result.stderr and not twin.shows_secret:
            differences.append("standard error shows the secret")
        for compare in (check_calls, check_second_output, functools.partial(check_outputs, site=site)):
            try:
                compare(plan, twin, result)
            except AssertionError as failure:
                differences.append(str(failure))
        assert not differences, "\n".join([*differences, result.stderr])
    limit = exit_seconds_max(plan, twin)
    if IS_TIMED and result.exit_seconds > limit:
        raise AssertionError(f"the exit took {result.exit_seconds:.1f} s, and the limit is {limit:.1f} s\n{result.stderr}")


def check(plan: Plan) -> None:
    """Raises AssertionError if a run differs from the twin."""
    twin = run_twin(plan)
    for _ in range(RACING_RUNS if plan.threads else 1):
        check_run(plan, twin)
