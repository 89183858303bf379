"""The host's own actions for one signal, and how they end its program according to POSIX.

The program installs one action before it opens the sink, and one after that. Just before its end it
causes the signal twice, and logs a round each time that it survives. Each handler logs a line, and
notes its call in the journal, with the signals that are blocked.
"""

import dataclasses
import random
import signal

DELIVERIES = 2
HANDLER_EXIT_STATUS = 4
# SIGSEGV and SIGBUS are real faults, in a mapping of the host's own.
FAULTS = ("SIGSEGV", "SIGBUS")
NAMES = ("SIGTERM", "SIGINT", *FAULTS)
# `mask` puts SIGUSR1 in `sa_mask`.
FLAGS = ("resethand", "nodefer", "siginfo", "mask")
# `jump` leaves by siglongjmp. `repair` makes the faulting page readable. `reraise` raises the signal
# again, with the default action. `chain` calls its predecessor if that is a function, and returns.
BEHAVIOURS = ("ignore", "return", "exit", "jump", "repair", "reraise", "chain")
# What the programs in other languages do, with SIGTERM only.
PORTABLE_BEHAVIOURS = {"python": BEHAVIOURS[:3], "rust": BEHAVIOURS[:3], "java": BEHAVIOURS[1:3]}


@dataclasses.dataclass(frozen=True)
class Action:
    behaviour: str
    flags: tuple[str, ...] = ()

    def __str__(self) -> str:
        return "+".join([self.behaviour, *self.flags])


@dataclasses.dataclass(frozen=True)
class HostSignal:
    name: str
    before: Action | None
    after: Action | None

    def __str__(self) -> str:
        return f"{self.name}(before={self.before},after={self.after})"

    def number(self) -> int:
        return signal.Signals[self.name].value

    def outcome(self) -> str:
        """Returns `survives`, `killed`, `handler_exit`, or `loops` for a fault of the application."""
        installed = self.after or self.before
        is_fault = self.name in FAULTS
        if installed is None:
            return "killed"
        if installed.behaviour == "ignore":
            return "killed" if is_fault else "survives"
        acting = self.before if installed.behaviour == "chain" and self.before else installed
        is_one_shot = "resethand" in installed.flags
        if acting.behaviour == "exit":
            return "handler_exit"
        if is_one_shot:
            return "killed"
        if acting.behaviour == "reraise":
            # With this flag, the handler relies on the kernel to restore the default action.
            return "loops" if "resethand" in acting.flags else "killed"
        return "loops" if is_fault and acting.behaviour not in ("jump", "repair") else "survives"


def _action(source: random.Random, behaviours: list[str], flags: tuple[str, ...]) -> Action | None:
    if source.random() < 0.4:
        return None
    behaviour = source.choice(behaviours)
    chosen = {flag for flag in flags if behaviour != "ignore" and source.random() < 0.35}
    if behaviour == "chain":
        # Its predecessor may need the arguments.
        chosen.add("siginfo")
    return Action(behaviour, tuple(sorted(chosen)))


def generate(source: random.Random, language: str) -> HostSignal:
    while True:
        if language == "native":
            name = source.choice(NAMES)
            behaviours = [it for it in BEHAVIOURS if it != "repair" or name in FAULTS]
            before = _action(source, [it for it in behaviours if it != "chain"], FLAGS)
            after = _action(source, [*behaviours, "chain", "chain"], FLAGS)
        else:
            name = "SIGTERM"
            before = _action(source, list(PORTABLE_BEHAVIOURS[language]), ())
            after = _action(source, list(PORTABLE_BEHAVIOURS[language]), ())
        chosen = HostSignal(name, before, after)
        if chosen.outcome() != "loops" and (before or after or name in FAULTS):
            return chosen
