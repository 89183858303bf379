"""Notices that a program uses `logging`, before it has logged.

The import of `logging` proves nothing: logdrive itself imports it, as do asyncio and many libraries.
"""

from __future__ import annotations

import functools
import logging
import sys
from collections.abc import Callable

from logdrive._base import _patches
from logdrive._frameworks import _roles


def when_handler_added(callback: Callable[[], object]) -> None:
    """Calls `callback` when the program's log gets its first handler, or now if the root logger has one."""
    if any(_is_for_log(it) for it in logging.root.handlers):
        callback()
        return

    original = logging.Logger.addHandler

    @functools.wraps(original)
    def add_handler(self: logging.Logger, hdlr: logging.Handler) -> None:
        original(self, hdlr)
        if _is_for_log(hdlr):
            _patches.ADD_HANDLER.remove_all()
            callback()

    _patches.ADD_HANDLER.install(logging.Logger, "addHandler", add_handler)


def main_uses_logging() -> bool:
    """Returns whether the main module holds `logging` or a logger. A script can log without adding a handler."""
    values = list(getattr(sys.modules.get("__main__"), "__dict__", {}).values())
    # `isinstance` would evaluate a lazy proxy.
    return any(it is logging or issubclass(type(it), logging.Logger) for it in values)


def _is_for_log(handler: logging.Handler) -> bool:
    return _roles.of(handler) in (_roles.WRITER, _roles.FORWARDER)
