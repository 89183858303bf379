"""What the clients want from the logging frameworks, as level numbers of `logging`."""

from __future__ import annotations

import sys

OFF = 1000
NUMBERS = {"trace": 1, "debug": 10, "info": 20, "warn": 30, "error": 40, "fatal": 50, "off": OFF}


class Wanted:
    """The lowest levels that are wanted. `OFF` stands for none."""

    def __init__(self, levels: dict[str, int], recorder: int) -> None:
        # What `logdrive level` has set for all loggers, for source files, and at all.
        self.default = levels.get("", OFF)
        self.paths = min((level for name, level in levels.items() if is_path(name)), default=OFF)
        self.lowest = min(levels.values(), default=OFF)
        # What it has set for a framework whose loggers are named after modules.
        of_modules = (level for name, level in levels.items() if name in sys.modules)
        self.of_modules = min(self.default, self.paths, *of_modules)
        # The level of the flight recorder's automatic form.
        self.recorder = recorder


def is_path(name: str) -> bool:
    return "/" in name or "*" in name or name.endswith(".py")


def parse(directives: str) -> dict[str, int]:
    """Returns the levels by name, with "" for the root.

    Of the default level and a rule for `root`, the lower one applies. The core filters the rest.
    """
    levels: dict[str, int] = {}
    for directive in filter(None, directives.split(",")):
        name, _, level = directive.rpartition("=")
        name = "" if name == "root" else name
        levels[name] = min(NUMBERS[level], levels.get(name, OFF))
    return levels
