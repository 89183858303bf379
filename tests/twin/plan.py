"""What a seed means: the plan that one of the programs in programs/ executes.

A program logs the lines of the file `lines`, each as `@@ROLE.SOURCE NUMBER TEXT @@`, and appends
`ROLE.SOURCE NUMBER` to the file `journal` when the call has returned. It appends `ending TIME_MS`
just before it may end. Threads log until the process is gone; each late logger logs one round.

An argument, filter or signal handler appends `call KIND ROLE.SOURCE NUMBER` whenever it runs. At each
step, the program sets the level that it is given, appends `waiting INDEX`, reads a byte from its
standard input, and logs a round. A daemon appends `daemon PID`, and also reads a byte.
"""

import dataclasses
import random

import host_signals
from host_signals import HostSignal

SECRET = "hunter2"
# One round. Each line is a severity and a text; the overrides hide cards and mask the secret.
ROUND = [
    "I order placed",
    f"D cache miss for password={SECRET} ignored",
    "I card 4111111111111111 charged",
    f"E login with password={SECRET} failed",
    "E payment failed",
]
LEVELS = ("debug", "info", "warn", "error")

# A destination is one or two outputs, the main one first:
# file, pipe, slow_pipe, closed_pipe: local; receiver, stalled, down: network.
DESTINATIONS = [
    *[("file",)] * 4,
    ("pipe",),
    ("slow_pipe",),
    ("receiver",),
    ("stalled",),
    ("down",),
    ("file", "receiver"),
    ("file", "down"),
    ("file", "down"),
    ("file", "stalled"),
    ("down", "file"),
    ("pipe", "down"),
    ("file", "closed_pipe"),
]
NETWORK_OUTPUTS = {"receiver", "stalled", "down"}


@dataclasses.dataclass(frozen=True)
class Framework:
    name: str
    language: str
    ends: tuple[str, ...]
    late_loggers: tuple[str, ...]
    overrides: tuple[str, ...]


# `fatal` logs a FATAL record and aborts; `abort` only aborts, or halts the JVM. `fork` lets a child
# log and exit. `unload` unloads a plugin or a class loader; Python replaces the sink instead.
_JAVA_ENDS = ("return", "return", "exit", "exception", "abort", "sigterm", "unload")
_RUST_ENDS = ("return", "return", "exit", "exception", "abort", "sigterm", "exec", "fork")
_PYTHON_ENDS = (*_RUST_ENDS, "fatal", "unload")
_NATIVE_ENDS = (*_PYTHON_ENDS, "sigsegv")
# The first handler is registered before the sink is opened, and the second one after it.
_HANDLERS = ("first_handler", "second_handler")
_PYTHON_LATE = (*_HANDLERS, "destructor")
_NATIVE_LATE = (*_PYTHON_LATE, "library")
_LOGGING_OVERRIDES = ("filter", "filter_method", "formatter", "format_method", "mask", "patched_emit", "logger_class")

FRAMEWORKS = [
    Framework("c", "native", tuple(end for end in _NATIVE_ENDS if end != "exception"), _NATIVE_LATE, ("redact",)),
    Framework("cpp", "native", _NATIVE_ENDS, _NATIVE_LATE, ("formatter",)),
    Framework("spdlog", "native", _NATIVE_ENDS, _NATIVE_LATE, ("filter", "formatter")),
    Framework("glog", "native", _NATIVE_ENDS, _NATIVE_LATE, ("filter",)),
    Framework("absl", "native", _NATIVE_ENDS, _NATIVE_LATE, ("filter",)),
    # A forked child has no backend thread, and what runs after the backend's exit handler finds
    # its logger destroyed.
    Framework("quill", "native", tuple(end for end in _NATIVE_ENDS if end != "fork"), ("second_handler",), ("filter",)),
    Framework("logging", "python", _PYTHON_ENDS, _PYTHON_LATE, _LOGGING_OVERRIDES),
    Framework("structlog", "python", _PYTHON_ENDS, _PYTHON_LATE, ("filter", "mask")),
    Framework("loguru", "python", _PYTHON_ENDS, _PYTHON_LATE, ("filter", "formatter", "mask")),
    Framework("logback", "java", _JAVA_ENDS, ("second_handler",), ("filter", "formatter")),
    Framework("log4j", "java", (*_JAVA_ENDS, "fatal"), ("second_handler",), ("filter", "formatter")),
    Framework("jul", "java", _JAVA_ENDS, ("second_handler",), ("filter", "formatter")),
    Framework("log", "rust", _RUST_ENDS, _HANDLERS, ("filter",)),
    # Its own `fmt` layer panics in an exit handler.
    Framework("tracing", "rust", _RUST_ENDS, (), ("filter", "formatter")),
    Framework("slog", "rust", (*_RUST_ENDS, "fatal"), _HANDLERS, ("filter",)),
]


@dataclasses.dataclass(frozen=True)
class Abilities:
    """The values that a framework has for these fields of a plan, besides their defaults."""

    argument: tuple[str, ...]
    recorder: tuple[str, ...]
    change: tuple[str, ...] = ()
    own_change: tuple[str, ...] = ()
    second: tuple[str, ...] = ()
    filter: tuple[str, ...] = ()
    daemon: tuple[str, ...] = ()


_AUTOMATIC = ("automatic", "automatic_with_level")
_RECORDERS = (*_AUTOMATIC, "explicit")
# The programs log through the logger `twin`. A rule for `noisy` must not affect it.
_UNNAMED = ("debug", "noisy=warn")
_LOWERING = (*_UNNAMED, "twin=debug", "noisy=debug")
_CHANGES = (*_LOWERING, "twin=warn")
_OWN = ("info", "error")
_SECONDS = ("plain", "with_level")
_FILTERS = ("counting", "stateful")
_DAEMONS = ("plain", "setuid", "chroot")
_LAZY = ("object", "supplier")

# Their disabled calls reach no hook, so an automatic recorder must lower their level.
FRAMEWORKS_TO_LOWER = ("spdlog", "absl", "quill", "structlog", "loguru", "log", "tracing")

ABILITIES = {
    "c": Abilities(("supplier",), ("explicit",), (*_UNNAMED, "warn"), daemon=_DAEMONS),
    "cpp": Abilities(("object",), ("explicit",), (*_UNNAMED, "warn"), daemon=_DAEMONS),
    "spdlog": Abilities(_LAZY, _RECORDERS, _LOWERING, _OWN, _SECONDS, daemon=_DAEMONS),
    # A sink gets VLOG as INFO, so there is no explicit form.
    "glog": Abilities(("supplier",), _AUTOMATIC, _UNNAMED, _OWN, ("plain",), daemon=_DAEMONS),
    "absl": Abilities(("supplier",), _RECORDERS, _UNNAMED, _OWN, ("plain",), daemon=_DAEMONS),
    "quill": Abilities(("supplier",), _RECORDERS, _LOWERING, _OWN, _SECONDS, _FILTERS),
    # Python imports modules on demand, which a new root would hide.
    "logging": Abilities(_LAZY, _RECORDERS, _CHANGES, _OWN, _SECONDS, _FILTERS, _DAEMONS[:2]),
    "structlog": Abilities(("object",), _RECORDERS, _UNNAMED, _OWN, daemon=_DAEMONS[:2]),
    "loguru": Abilities(_LAZY, _RECORDERS, _UNNAMED, (), _SECONDS, _FILTERS, _DAEMONS[:2]),
    "logback": Abilities((*_LAZY, "fluent"), _RECORDERS, _CHANGES, _OWN, _SECONDS, _FILTERS),
    "log4j": Abilities((*_LAZY, "fluent"), _RECORDERS, _CHANGES, _OWN, _SECONDS, (*_FILTERS, "context")),
    "jul": Abilities(_LAZY, _RECORDERS, _CHANGES, _OWN, _SECONDS, _FILTERS),
    "log": Abilities(_LAZY, _RECORDERS, _UNNAMED, _OWN, ("plain",), daemon=_DAEMONS),
    "tracing": Abilities(_LAZY, _RECORDERS, _UNNAMED, (), ("plain",), daemon=_DAEMONS),
    "slog": Abilities(("object",), _RECORDERS, second=("plain",), daemon=_DAEMONS),
}


@dataclasses.dataclass(frozen=True)
class Step:
    # `start`, `settle` (an automatic recorder takes effect), `command`, `own` or `reset`.
    kind: str
    # The lowest level that logdrive's outputs must have after it.
    level: str


@dataclasses.dataclass(frozen=True)
class Plan:
    framework: str
    language: str
    end: str = "return"
    # The main thread's lines. With 0, a thread or a late logger logs the first record.
    count: int = len(ROUND)
    threads: int = 0
    pause_ms: int = 1
    late: tuple[str, ...] = ()
    link_order: str = "logdrive_last"
    override: str = "none"
    outputs: tuple[str, ...] = ("file",)
    close_deadline_ms: int | None = None
    flush_on_signal: bool = False
    preset: bool = False
    # `drain` is the command; `next_run` starts the program again under the same name.
    recovery: str = "drain"
    # The order in which C and C++ construct the sink, the framework's statics, and a function-local
    # static of the host that its threads use.
    construction: tuple[str, ...] = ("sink",)
    # If it ends the program, `end` is its outcome.
    signal: HostSignal | None = None
    # After the sink is opened, `plain` logs a round and calls daemon(). `setuid` then drops root,
    # and `chroot` changes the root directory before that.
    daemon: str = "none"
    # `explicit` enables DEBUG in the framework. It and `automatic_with_level` give the client `level=info`.
    recorder: str = "none"
    # The directives of `logdrive level`, and the level that the application sets before the revert.
    change: str = "none"
    own_change: str = "none"
    # What counts its calls: an `object` that is converted to text, a `supplier` (a lambda, a guarded
    # expression or a macro's argument), or a supplier in a `fluent` call.
    argument: str = "none"
    # A filter that counts its calls, on the logger if the framework has such filters, and otherwise on
    # the second output. A `stateful` one also drops records. `context` is Log4j's context-wide filter.
    filter: str = "none"
    # The application's own output, second.log. `with_level` has its own threshold, INFO.
    second: str = "none"

    def environment(self, role: str, is_twin: bool) -> dict[str, str]:
        return {
            "TWIN_FRAMEWORK": self.framework,
            "TWIN_ROLE": role,
            "TWIN_END": self.end,
            "TWIN_COUNT": str(self.count),
            "TWIN_THREADS": str(self.threads),
            "TWIN_PAUSE_MS": str(self.pause_ms),
            "TWIN_LATE": ",".join(self.late),
            "TWIN_OVERRIDE": self.override,
            "TWIN_CONSTRUCTION": ",".join(self.construction),
            "TWIN_SIGNAL": str(self.signal.number() if self.signal else 0),
            "TWIN_BEFORE": str(self.signal and self.signal.before or "none"),
            "TWIN_AFTER": str(self.signal and self.signal.after or "none"),
            "TWIN_DAEMON": self.daemon,
            "TWIN_LEVEL": "debug" if self.recorder == "explicit" else "info",
            "TWIN_STEPS": ",".join(step.level if self._sets_level(step, is_twin) else "keep" for step in self.steps()),
            "TWIN_ARGUMENT": self.argument,
            "TWIN_FILTER": self.filter,
            "TWIN_SECOND": self.second,
        }

    def _sets_level(self, step: Step, is_twin: bool) -> bool:
        # In the explicit form, the framework is at DEBUG already.
        is_emulated = is_twin and step.kind in ("command", "reset") and self.recorder != "explicit"
        return is_emulated or step.kind == "own"

    def has_automatic_recorder(self) -> bool:
        return self.recorder in _AUTOMATIC

    def steps(self) -> list[Step]:
        """They precede the threads, so that each line has a known level."""
        steps = []
        if self.has_automatic_recorder():
            steps.append(Step("settle", "info"))
        if self.change != "none":
            logger, _, level = self.change.rpartition("=")
            steps.append(Step("command", "info" if logger == "noisy" else level))
            if self.own_change != "none":
                steps.append(Step("own", self.own_change))
            steps.append(Step("reset", "info" if self.own_change == "none" else self.own_change))
        # A client's threads start at its first record.
        return [Step("start", "info"), *steps] if steps else []

    def is_below_level(self, source: str, number: int) -> bool:
        name = source.partition(".")[2]
        steps = self.steps()
        if name.startswith("step"):
            level = steps[int(name.removeprefix("step"))].level
        else:
            level = steps[-1].level if steps and name != "starter" else "info"
        return "DIWE".index(ROUND[number % len(ROUND)][0]) < LEVELS.index(level)

    def status(self) -> int:
        """The exit status, or the negated signal, of a program that does not crash."""
        is_java = self.language == "java"
        match self.end:
            case "exit":
                return 3
            case "exec":
                return 5
            case "exception":
                return {"native": -6, "rust": 101}.get(self.language, 1)
            case "abort" | "fatal":
                return 134 if is_java else -6
            case "sigterm":
                return 143 if is_java else -15
            case "sigsegv":
                return -11
            case "killed":
                return -self.signal.number()
            case "handler_exit":
                return host_signals.HANDLER_EXIT_STATUS
        return 0

    def flushes_at_sigterm_by_default(self) -> bool:
        """Whether SIGTERM kills the program, and `flush_on_signal` is unset, which it never is with the preset."""
        is_killed = self.end == "sigterm" and self.status() < 0
        return is_killed and not self.flush_on_signal and not self.preset and set(self.outputs) != {"file"}

    def ends_by_itself(self) -> bool:
        """Whether it calls the C library's `exit`, as the JVM does even when it halts."""
        return self.status() >= 0 and self.end != "exec"

    def runs_exit_handlers(self) -> bool:
        return self.ends_by_itself() and self.end not in ("abort", "fatal")

    def __str__(self) -> str:
        """The framework, and what differs from the defaults."""
        fields = dataclasses.fields(self)[2:]
        values = {field.name: getattr(self, field.name) for field in fields if getattr(self, field.name) != field.default}
        words = [f"{name}={'+'.join(value) if isinstance(value, tuple) else value}" for name, value in values.items()]
        return " ".join([self.framework, *words])


def generate(seed: int) -> Plan:
    framework = FRAMEWORKS[seed % len(FRAMEWORKS)]
    source = random.Random(seed)
    choose = source.choice
    plan = Plan(
        framework=framework.name,
        language=framework.language,
        end=choose(framework.ends),
        count=choose([0, 5, 5, 50, 500]),
        threads=choose([0, 0, 1, 4]),
        pause_ms=choose([1, 1, 10]),
        late=tuple(logger for logger in framework.late_loggers if choose([False, True])),
        link_order=choose(["logdrive_last", "logdrive_first"]),
        override=choose(["none", *framework.overrides]),
        outputs=choose(DESTINATIONS),
        close_deadline_ms=choose([None, None, None, 20_000]),
        flush_on_signal=choose([False, False, True]),
        recovery=choose(["drain", "next_run"]),
    )
    # Each of these is on in a part of the plans, so that plain programs remain.
    chosen: dict[str, object] = {}
    for name, values in vars(ABILITIES[framework.name]).items():
        if values and source.random() < (0.2 if name == "daemon" else 0.5):
            chosen[name] = choose(values)
    if framework.language == "native":
        parts = ["sink", *(part for part in ("framework", "host") if choose([False, True]))]
        chosen["construction"] = tuple(source.sample(parts, len(parts)))
    if source.random() < (0.5 if framework.language == "native" else 0.2):
        chosen["signal"] = host_signals.generate(source, framework.language)
    chosen["preset"] = source.random() < 0.5
    plan = dataclasses.replace(plan, **chosen)
    for correct in (_signal_corrections, _level_corrections, _host_corrections, _corrections):
        plan = dataclasses.replace(plan, **correct(plan))
    return plan


def _signal_corrections(plan: Plan) -> dict[str, object]:
    if not plan.signal:
        return {}
    if plan.end == "unload":
        return {"signal": None}
    if plan.signal.outcome() != "survives":
        return {"end": plan.signal.outcome()}
    return {"end": "return"} if plan.end == plan.signal.name.lower() else {}


def _level_corrections(plan: Plan) -> dict[str, object]:
    """Removes the changes of levels that the twin cannot make in the same way."""
    changes: dict[str, object] = {}
    # These overrides are levels themselves, or put a filter of the application's before logdrive.
    is_hidden = (
        (plan.override == "filter" and plan.framework in ("spdlog", "glog", "absl"))
        or (plan.override == "formatter" and plan.framework == "tracing")
        or (plan.second != "none" and plan.framework == "log")
    )
    is_raised = plan.change in ("warn", "twin=warn")
    if is_hidden or plan.end == "unload" or (is_raised and plan.recorder != "none"):
        changes["change"] = "none"
    if changes or plan.change == "none" or plan.recorder == "explicit" or (is_raised and plan.own_change == "info"):
        changes["own_change"] = "none"
    if plan.end == "unload" and plan.language == "native" and plan.has_automatic_recorder():
        # A plugin has no steps.
        changes["recorder"] = "none"
    if plan.filter != "none" and plan.framework in ("quill", "loguru") and plan.second == "none":
        changes["second"] = "plain"
    if plan.framework == "jul" and plan.change != "none":
        # With a shutdown hook, its logger is anonymous, and no command reaches it.
        changes["late"] = ()
    if plan.filter == "stateful":
        changes["threads"] = 0
    return changes


def _host_corrections(plan: Plan) -> dict[str, object]:
    changes: dict[str, object] = {}
    construction = plan.construction
    if plan.end == "unload":
        return {"construction": ("sink",), "daemon": "none"}
    if plan.framework in ("c", "cpp"):
        construction = tuple(part for part in construction if part != "framework")
    if plan.framework == "spdlog" and plan.change != "none" and "framework" not in construction:
        # The command reaches only the loggers in spdlog's registry.
        construction = (*construction, "framework")
    if plan.daemon in ("setuid", "chroot"):
        if plan.runs_exit_handlers() and plan.end != "fork" and plan.change == "none":
            # It can reach only the descriptors that it has, so it leaves nothing for a recovery.
            changes.update(threads=0, outputs=("pipe",) if "pipe" in plan.outputs else ("file",))
        else:
            changes["daemon"] = "plain"
    # With Quill, the exit cannot flush before the host's statics are destroyed.
    if not changes.get("threads", plan.threads) or plan.framework == "quill":
        construction = tuple(part for part in construction if part != "host")
    if "host" in construction or (plan.framework == "spdlog" and "framework" in construction):
        # The other late loggers follow the destructors of these statics. Long pauses keep the
        # twin's own crashes rare.
        changes.update(late=tuple(logger for logger in plan.late if logger == "second_handler"), pause_ms=10)
    return {**changes, "construction": construction}


def _corrections(plan: Plan) -> dict[str, object]:
    """Removes the choices that have no effect, or that are faults of the application."""
    changes: dict[str, object] = {}
    if plan.language != "native":
        changes["link_order"] = "logdrive_last"
    if plan.language == "python" and plan.threads:
        # The interpreter ends a daemon thread even if it holds the framework's lock.
        changes["late"] = tuple(logger for logger in plan.late if logger != "destructor")
    if not plan.runs_exit_handlers():
        changes["late"] = ()
    if plan.language == "native" and plan.end == "unload":
        # Nothing may call into a plugin after it is unloaded.
        changes.update(threads=0, late=())
    if plan.status() >= 0 and plan.end != "sigterm" and not plan.signal:
        changes["flush_on_signal"] = False
    if plan.count == 0 and not changes.get("threads", plan.threads) and not changes.get("late", plan.late):
        changes["count"] = len(ROUND)
    if "slow_pipe" in plan.outputs:
        # More than the pipe's reader takes in two seconds.
        changes["count"] = 1000
    if plan.close_deadline_ms and {"stalled", "down"} & set(plan.outputs):
        # A short deadline would also cut off a local output on a busy machine.
        changes["close_deadline_ms"] = 100 if len(plan.outputs) == 1 else None
    return changes
