"""What a seed means: the plan that one of the programs in programs/ executes.

A program logs the lines of the file `lines`, each as `@@ROLE.SOURCE NUMBER TEXT @@`, and appends
`ROLE.SOURCE NUMBER` to the file `journal` when the call has returned. It appends `ending TIME_MS`
just before it ends. Threads log until the process is gone; each late logger logs one round.
"""

import dataclasses
import random

SECRET = "hunter2"
# One round. Each line is a severity and a text; the overrides hide cards and mask the secret.
ROUND = [
    "I order placed",
    "D cache miss",
    "I card 4111111111111111 charged",
    f"E login with password={SECRET} failed",
    "E payment failed",
]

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
_LOGGING_OVERRIDES = ("filter", "filter_method", "formatter", "format_method", "mask", "patched_emit")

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
    # `drain` is the command; `next_run` starts the program again under the same name.
    recovery: str = "drain"

    def environment(self, role: str) -> dict[str, str]:
        return {
            "TWIN_FRAMEWORK": self.framework,
            "TWIN_ROLE": role,
            "TWIN_END": self.end,
            "TWIN_COUNT": str(self.count),
            "TWIN_THREADS": str(self.threads),
            "TWIN_PAUSE_MS": str(self.pause_ms),
            "TWIN_LATE": ",".join(self.late),
            "TWIN_OVERRIDE": self.override,
        }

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
        return 0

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
    choose = random.Random(seed).choice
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
    return dataclasses.replace(plan, **_corrections(plan))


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
    if plan.status() >= 0 and plan.end != "sigterm":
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
