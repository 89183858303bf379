"""The seeds of `make twin`, and what they must cover. A change to the generator changes their plans."""

import itertools
from collections.abc import Callable

import host_signals
from host_signals import Action
from plan import ABILITIES, DESTINATIONS, FRAMEWORKS, Framework, Plan, generate

CI_SEEDS = [
    30, 31, 158, 192, 224, 236, 242, 264, 266, 330, 346, 503, 524, 547, 548, 552, 631, 648, 650, 735,
    737, 757, 780, 866, 919, 946, 959, 973, 988, 1006, 1044, 1057, 1121, 1173, 1194, 1204, 1260, 1317, 1388,
    1416, 1435, 1476, 1481, 1523, 1598, 1642, 1686, 1743, 1745, 1750, 1775, 1990, 2040, 2180, 2440,
    2448, 2650, 2699, 2762, 2771, 2796, 2833, 2846, 3005, 3121, 3122, 3238, 3272, 3367, 3381, 3514,
    3852, 3969, 4054, 4059, 4232, 4234, 4241, 4445, 4467, 4720, 4820, 4877, 4896, 4989, 5210, 5263,
    5629, 5724, 5799, 5845, 5847, 12080, 12696, 13293, 16908, 23316, 23566, 26436, 27870, 27934, 30371,
    41731, 45006, 45542, 46305, 50695, 55834, 59267,
]

SEARCHED_SEEDS_MAX = 200_000

# The fields of a plan that show what logdrive has run or changed in the application.
_OBSERVERS = ("argument", "filter", "second")
_BY_FRAMEWORK = (*_OBSERVERS, "recorder", "change", "own_change")


def _has(action: Action | None, word: str) -> bool:
    return action is not None and word in (action.behaviour, *action.flags)


def _waits_at_exit_beside_threads(plan: Plan) -> bool:
    """The wait for a destination that is down outlasts the threads' pauses, and no signal can explain a crash."""
    return plan.threads > 0 and plan.end == "return" and plan.outputs == ("file", "down") and not plan.signal


# The combinations that released versions got wrong.
_KNOWN_FAULTS: dict[str, Callable[[Plan], bool]] = {
    "Python's daemon threads at exit": lambda plan: (
        plan.framework == "logging" and plan.threads > 1 and plan.pause_ms == 1 and plan.end == "return"
    ),
    "an overridden filter() in Python": lambda plan: (
        plan.override == "filter_method" and plan.threads == 0 and plan.end == "return"
    ),
    "glog's threads at exit, with glog finalized first": lambda plan: (
        plan.framework == "glog"
        and plan.threads > 0
        and plan.pause_ms == 1
        and plan.end == "return"
        and plan.link_order == "logdrive_last"
        and plan.outputs == ("file",)
    ),
    "FATAL and abort in a direct call": lambda plan: (
        plan.framework == "c" and plan.end == "fatal" and plan.outputs == ("file",) and not plan.flush_on_signal
    ),
    "a late exit handler beside a destination that is down": lambda plan: (
        plan.framework == "c" and "first_handler" in plan.late and plan.outputs == ("file", "down")
    ),
    "a library's destructor after logdrive's": lambda plan: "library" in plan.late and plan.link_order == "logdrive_first",
    "an exit with a slow reader": lambda plan: plan.outputs == ("slow_pipe",) and plan.end == "return",
    "a sink constructed before spdlog's registry, with threads at exit": lambda plan: (
        plan.framework == "spdlog" and plan.construction == ("sink", "framework") and _waits_at_exit_beside_threads(plan)
    ),
    "a sink constructed before the host's static, with threads at exit": lambda plan: (
        plan.construction == ("sink", "host") and plan.framework in ("c", "cpp") and _waits_at_exit_beside_threads(plan)
    ),
    "a one-shot handler for the host's SIGBUS": lambda plan: (
        plan.signal is not None
        and plan.signal.name == "SIGBUS"
        and not plan.signal.after
        and _has(plan.signal.before, "resethand")
        and (_has(plan.signal.before, "return") or _has(plan.signal.before, "reraise"))
    ),
    "a later SIGTERM handler that chains, with flush_on_signal": lambda plan: (
        plan.flush_on_signal
        and plan.signal is not None
        and plan.signal.name == "SIGTERM"
        and not plan.signal.before
        and _has(plan.signal.after, "chain")
        and plan.signal.outcome() == "survives"
        and plan.threads == 0
    ),
    "a survived SIGSEGV with a recorder, and then no exit handler": lambda plan: (
        plan.recorder != "none"
        and plan.end == "exec"
        and plan.signal is not None
        and plan.signal.name == "SIGSEGV"
        and not plan.signal.after
    ),
    "Log4j's BurstFilter with an automatic recorder and a second output": lambda plan: (
        plan.framework == "log4j"
        and plan.filter == "stateful"
        and plan.recorder == "automatic"
        and plan.second != "none"
        and plan.count >= 50
    ),
    "Log4j's fluent supplier during a change of another logger": lambda plan: (
        plan.framework == "log4j"
        and plan.argument == "fluent"
        and plan.change == "noisy=warn"
        and plan.recorder == "none"
        and plan.filter != "context"
    ),
    "an object in a disabled call of Python's logging, with an automatic recorder": lambda plan: (
        plan.framework == "logging" and plan.argument == "object" and plan.recorder == "automatic" and plan.change == "none"
    ),
    "a logger class that masks, with an automatic recorder": lambda plan: (
        plan.override == "logger_class" and plan.recorder == "automatic" and plan.own_change == "none"
    ),
}


def features(plan: Plan) -> set[str]:
    found = {
        f"{plan.framework} with the override {plan.override}",
        f"{plan.language} with the end {plan.end}",
        f"the outputs {plan.outputs}",
        *(f"{plan.language} with the late logger {logger}" for logger in plan.late),
        *(name for name, is_covered in _KNOWN_FAULTS.items() if is_covered(plan)),
    }
    if plan.threads and plan.runs_exit_handlers():
        found.add(f"{plan.framework} with threads at exit")
    if plan.flush_on_signal:
        found.add(f"{plan.language} with flush_on_signal")
    if plan.flushes_at_sigterm_by_default() and "pipe" in plan.outputs:
        found.add("SIGTERM with a pipe and no option")
    if plan.preset:
        found.add(f"{plan.language} with the preset")
    found |= {f"{plan.framework} with {name}={getattr(plan, name)}" for name in _BY_FRAMEWORK}
    found.add(f"{plan.language} with daemon={plan.daemon}")
    if plan.has_automatic_recorder():
        found |= {f"{plan.framework} with an automatic recorder and {name}={getattr(plan, name)}" for name in _OBSERVERS}
    if plan.threads and plan.runs_exit_handlers():
        found |= {f"{plan.framework} with {first} before {then}" for first, then in itertools.combinations(plan.construction, 2)}
    return found | _signal_features(plan)


def _signal_features(plan: Plan) -> set[str]:
    if not plan.signal:
        return set()
    moment, action = ("after", plan.signal.after) if plan.signal.after else ("before", plan.signal.before)
    found = {f"{plan.language} with an action {moment} opening"}
    # Otherwise logdrive has no handler for this signal.
    if action and plan.language == "native" and (plan.flush_on_signal or plan.signal.name == "SIGBUS"):
        found.add(f"{plan.signal.name} with an action {moment} opening")
        found |= {f"an action with {word} {moment} opening" for word in (action.behaviour, *action.flags)}
    return found


def _side_effect_goals(framework: Framework) -> set[str]:
    name = framework.name
    abilities = ABILITIES[name]
    wanted = {f"{name} with {field}={value}" for field in _BY_FRAMEWORK for value in getattr(abilities, field)}
    wanted |= {f"{framework.language} with daemon={kind}" for kind in abilities.daemon}
    wanted |= {f"{framework.language} with an action {moment} opening" for moment in ("before", "after")}
    if "automatic" in abilities.recorder:
        observers = [(field, value) for field in _OBSERVERS for value in getattr(abilities, field)]
        wanted |= {f"{name} with an automatic recorder and {field}={value}" for field, value in observers}
    if framework.language == "native":
        for part in ("host",) if name in ("c", "cpp") else ("host", "framework"):
            if (name, part) != ("quill", "host"):
                wanted |= {f"{name} with sink before {part}", f"{name} with {part} before sink"}
    return wanted


def _signal_goals() -> set[str]:
    words = {*host_signals.BEHAVIOURS, *host_signals.FLAGS}
    wanted = {f"an action with {word} before opening" for word in words - {"chain"}}
    wanted |= {f"an action with {word} after opening" for word in words}
    return wanted | {f"{name} with an action {moment} opening" for name in host_signals.NAMES for moment in ("before", "after")}


def goals() -> set[str]:
    wanted = {*_KNOWN_FAULTS, "SIGTERM with a pipe and no option", *(f"the outputs {outputs}" for outputs in DESTINATIONS), *_signal_goals()}
    for it in FRAMEWORKS:
        wanted |= _side_effect_goals(it)
        wanted |= {f"{it.name} with threads at exit", f"{it.language} with flush_on_signal"}
        wanted.add(f"{it.language} with the preset")
        wanted |= {f"{it.name} with the override {override}" for override in ("none", *it.overrides)}
        wanted |= {f"{it.language} with the end {end}" for end in it.ends}
        wanted |= {f"{it.language} with the late logger {logger}" for logger in it.late_loggers}
    return wanted


def check() -> None:
    """Names a seed for each goal that is not met."""
    unmet = goals().difference(*(features(generate(seed)) for seed in CI_SEEDS))
    advice = []
    for goal in sorted(unmet):
        seed = next((seed for seed in range(SEARCHED_SEEDS_MAX) if goal in features(generate(seed))), None)
        advice.append(f"{goal}: add seed {seed} to CI_SEEDS")
    assert not advice, "\n".join(advice)
