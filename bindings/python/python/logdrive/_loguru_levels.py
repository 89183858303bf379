"""Lowers the levels of the loguru handlers whose sinks are logdrive's, or restores them."""

from __future__ import annotations

import functools
import logging
import sys
from typing import Any

from logdrive import _native
from logdrive._wanted import OFF, Wanted


def apply(wanted: Wanted) -> str | None:
    """Returns what still hides the temporary level, or without one, the calls for the recorder."""
    ours = _our_handlers()
    if not ours:
        return None
    core = _core()
    # The caller may be inside loguru. The next poll tries again.
    if not core.lock.acquire(blocking=False):
        return None
    try:
        obstacles = [_lower(handler, wanted) for handler in ours]
        core.min_level = min((handler._levelno for handler in core.handlers.values()), default=core.min_level)
    finally:
        core.lock.release()
    return next(filter(None, obstacles), None)


def feeds(sources: list[Any]) -> bool:
    """Returns whether loguru writes to one of these handlers of `logging`."""
    return any(_target_of(handler) in sources for handler in _our_handlers())


def _core() -> Any:
    return getattr(getattr(sys.modules.get("loguru"), "logger", None), "_core", None)


def _our_handlers() -> list[Any]:
    """loguru replaces its dictionary of handlers as a whole, so reading it needs no lock."""
    handlers = getattr(_core(), "handlers", {}).values()
    return [handler for handler in handlers if isinstance(_target_of(handler), _native.RecordHandler)]


def _target_of(handler: Any) -> Any:
    """Returns the handler of `logging` that is the sink, or that a `logdrive.loguru.Sink` has."""
    return getattr(getattr(handler._sink, "_stream", handler._sink), "_handler", None)


def _lower(handler: Any, wanted: Wanted) -> str | None:
    lowest = max(wanted.recorder if wanted.lowest == OFF else wanted.lowest, logging.DEBUG)
    sink: Any = getattr(handler._sink, "_stream", None)
    if sink is None:
        return "loguru's level hides it; use logdrive.loguru.Sink" if lowest < handler._levelno else None
    own = handler._levelno if sink._own_level is None else sink._own_level
    level = min(own, wanted.lowest, wanted.recorder)
    if level != handler._levelno:
        sink._own_level, handler._levelno = own, level
    if isinstance(handler._filter, functools.partial):
        # loguru makes this of `filter={...}`. False stands for a module that is off.
        by_module = handler._filter.keywords.get("level_per_module", {})
        if lowest < OFF and "" in by_module and all(number is False or number > lowest for number in by_module.values()):
            return "the `filter` of its loguru sink hides it; use `level` instead"
    return None
