"""Lowers the levels of the loguru handlers whose sinks are logdrive's, or restores them.

loguru has no way to change a handler's level, so this uses its private `_core`. A version without
that keeps its levels.
"""

from __future__ import annotations

import functools
import sys
from logging import DEBUG

from logdrive import _native
from logdrive._levels._wanted import OFF, Wanted

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Whether the program has imported `logdrive.loguru`, which sets this.
expects_sinks = False


def apply(wanted: Wanted) -> str | None:
    """Returns what still hides the temporary level, or without one, a clause about the recorder."""
    ours = _our_handlers()
    if not ours:
        is_unknown = expects_sinks and "loguru" in sys.modules and _core() is None
        is_wanted = min(wanted.of_modules, wanted.recorder) < OFF
        return "this version of loguru keeps its levels" if is_unknown and is_wanted else None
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


def is_fed(source: Any, level: int) -> bool:
    """Returns whether the application has given loguru this handler of `logging` for this level."""
    return any(target_of(handler) is source and _own_level(handler) <= level for handler in _our_handlers())


def feeds(sources: list[Any]) -> bool:
    """Returns whether loguru writes to one of these handlers of `logging`."""
    return any(target_of(handler) in sources for handler in _our_handlers())


def _core() -> Any:
    return getattr(getattr(sys.modules.get("loguru"), "logger", None), "_core", None)


def _handlers() -> list[Any]:
    """loguru replaces its dictionary of handlers as a whole, so reading it needs no lock."""
    return list(getattr(_core(), "handlers", {}).values())


def _our_handlers() -> list[Any]:
    return [handler for handler in _handlers() if isinstance(target_of(handler), _native.RecordHandler)]


def target_of(handler: Any) -> Any:
    """Returns the handler of `logging` that is the sink, or that a `logdrive.loguru.Sink` has."""
    sink = getattr(handler, "_sink", None)
    return getattr(getattr(sink, "_stream", sink), "_handler", None) if hasattr(handler, "_levelno") else None


def _own_level(handler: Any) -> int:
    own = getattr(getattr(handler._sink, "_stream", None), "_own_level", None)
    return int(handler._levelno if own is None else own)


def _lower(handler: Any, wanted: Wanted) -> str | None:
    recorder = wanted.recorder if target_of(handler)._is_automatic else OFF
    lowest = max(recorder if wanted.lowest == OFF else wanted.of_modules, DEBUG)
    sink: Any = getattr(handler._sink, "_stream", None)
    if sink is None:
        return "loguru's level hides it; use logdrive.loguru.Sink" if lowest < handler._levelno else None
    own = _own_level(handler)
    level = min(own, wanted.of_modules, recorder)
    if level != handler._levelno:
        sink._own_level, handler._levelno = own, level
    by_name = getattr(handler, "_filter", None)
    if isinstance(by_name, functools.partial):
        # loguru makes this of `filter={...}`. False stands for a module that is off.
        by_module = by_name.keywords.get("level_per_module", {})
        if lowest < OFF and "" in by_module and all(number is False or number > lowest for number in by_module.values()):
            return "the `filter` of its loguru sink hides it; use `level` instead"
    if wanted.lowest == OFF and level < own:
        return "logdrive has lowered the level of its loguru sink, so loguru formats its disabled calls"
    return None
