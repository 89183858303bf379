"""The seeds of `make twin`, and what they must cover. A change to the generator changes their plans."""

from collections.abc import Callable

from plan import DESTINATIONS, FRAMEWORKS, Plan, generate

CI_SEEDS = [*range(75), 81, 87, 101, 106, 133, 137, 140, 143, 146, 163, 165, 192, 201, 209, 246]
CI_SEEDS += [630, 681, 960, 2226, 3153, 562504505]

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
    return found


def goals() -> set[str]:
    wanted = {*_KNOWN_FAULTS, *(f"the outputs {outputs}" for outputs in DESTINATIONS)}
    for it in FRAMEWORKS:
        wanted |= {f"{it.name} with threads at exit", f"{it.language} with flush_on_signal"}
        wanted |= {f"{it.name} with the override {override}" for override in ("none", *it.overrides)}
        wanted |= {f"{it.language} with the end {end}" for end in it.ends}
        wanted |= {f"{it.language} with the late logger {logger}" for logger in it.late_loggers}
    return wanted


def check() -> None:
    """Names a seed for each goal that is not met."""
    unmet = goals().difference(*(features(generate(seed)) for seed in CI_SEEDS))
    advice = []
    for goal in sorted(unmet):
        seed = next((seed for seed in range(100_000) if goal in features(generate(seed))), None)
        advice.append(f"{goal}: add seed {seed} to CI_SEEDS")
    assert not advice, "\n".join(advice)
