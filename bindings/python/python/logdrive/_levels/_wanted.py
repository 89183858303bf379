"""What the clients want from the logging frameworks, as level numbers of `logging`."""

from __future__ import annotations

import sys

from logdrive import _native

OFF = 1000
NUMBERS = {"trace": 1, "debug": 10, "info": 20, "warn": 30, "error": 40, "fatal": 50, "off": OFF}


class Wanted:
    """The lowest levels that are wanted. `OFF` stands for none."""

    def __init__(self, rules: _native.Rules, recorder: int) -> None:
        levels = rules.loggers
        # What `logdrive level` has set for all loggers, for source files, and at all.
        self.default = levels.get("", OFF)
        self.paths = min(rules.files.values(), default=OFF)
        self.lowest = min([self.paths, *levels.values()])
        # What it has set for a framework whose loggers are named after modules.
        of_modules = (level for name, level in levels.items() if name in sys.modules)
        self.of_modules = min(self.default, self.paths, *of_modules)
        # The level of the flight recorder's automatic form.
        self.recorder = recorder
