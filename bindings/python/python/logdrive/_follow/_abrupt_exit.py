"""Runs a callback before `os._exit` and `os.exec*`, which skip all exit handlers.

An audit hook would not see `os._exit`, and would slow down every audited call.
"""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Callable

from logdrive._base import _patches

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def watch(callback: Callable[[int], None]) -> None:
    """`callback` gets the exit status, or 0 for an `exec`. A forked child leaves its records to its parent instead."""
    pid = os.getpid()

    def wrap(name: str) -> None:
        original = getattr(os, name)

        @functools.wraps(original)
        def leave(*arguments: Any, **keywords: Any) -> Any:
            # Not even a second Ctrl-C may keep the process alive.
            with contextlib.suppress(BaseException):
                if os.getpid() == pid:
                    status = [*arguments, *keywords.values()][0] if name == "_exit" else 0
                    callback(status)
            return original(*arguments, **keywords)

        # A pickle finds a function by its module and name.
        leave.__module__ = "os"
        _patches.ABRUPT_EXIT.install(os, name, leave)

    # The other variants of `exec` call these two.
    for name in ("_exit", "execv", "execve"):
        wrap(name)
