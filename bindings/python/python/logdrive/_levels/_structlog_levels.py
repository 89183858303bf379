"""Lowers the level of structlog's filtering logger, by lending its class the methods of a lower one.

structlog has no way to change the level of a logger that is bound or cached.
"""

from __future__ import annotations

import sys
from logging import DEBUG, NOTSET
from types import FrameType, FunctionType

from logdrive._base import _patches
from logdrive._levels._wanted import OFF, Wanted

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_LEVELS = {"log": 0, "debug": 10, "info": 20, "msg": 20, "warning": 30, "warn": 30, "error": 40}

# The classes of the logger factories that write to logdrive. `logdrive.structlog` adds its own.
our_factories: list[type] = []
# The application's level while its class is changed, and otherwise 0.
own_level = 0
# The changed class, and its level for all loggers and for those that a rule names.
_changed: tuple[type, tuple[int, int]] | None = None


class _ByRule:
    """A method that is `lowered` only for the loggers and source files that a temporary rule names."""

    def __init__(self, usual: Any, lowered: Any, level: int) -> None:
        self._usual = usual
        self._lowered = lowered
        self._level = level

    def __get__(self, bound: Any, owner: type | None = None) -> Any:
        is_named = getattr(getattr(bound, "_logger", None), "_is_named_by_rule", None)
        frame: FrameType | None = sys._getframe().f_back
        while frame is not None and frame.f_globals.get("__name__", "").startswith("structlog"):
            frame = frame.f_back
        applies = is_named is not None and is_named(self._level, frame.f_code.co_filename if frame else "")
        return (self._lowered if applies else self._usual).__get__(bound, owner)


def is_fed(level: int) -> bool:
    """Returns whether the application's own filtering logger passes this level."""
    config = _config()
    return config is None or _level_of(config["wrapper_class"]) <= level


def apply(wanted: Wanted) -> str | None:
    """Returns what still hides the temporary level, or without one, a clause about the recorder."""
    config = None if min(wanted.lowest, wanted.recorder) == OFF else _config()
    if config is None:
        _restore()
        return None
    wrapper, factory = config["wrapper_class"], type(config["logger_factory"])
    is_ours = factory in our_factories
    if not is_ours and factory.__module__ != "structlog.stdlib":
        _restore()
        return None
    own = _level_of(wrapper)
    # In front of `logging`, nothing would tell which of the further calls to discard.
    of_all = min(own, max(min(wanted.default, wanted.recorder) if is_ours else wanted.default, DEBUG))
    of_named = min(of_all, max(wanted.lowest, DEBUG)) if is_ours else of_all
    if of_named >= own:
        _restore()
    elif _changed is None or _changed != (wrapper, (of_all, of_named)):
        _change(wrapper, own, of_all, of_named)
    if max(wanted.lowest, DEBUG) < of_named:
        return "structlog's filtering logger hides it; give a level without a name, or use structlog.stdlib.filter_by_level"
    if wanted.lowest < OFF or wanted.recorder == OFF:
        return None
    if is_ours and of_all < own:
        return "logdrive has lowered the level of structlog's filtering logger, so its disabled calls run its processors"
    level_filter = getattr(sys.modules.get("structlog.stdlib"), "filter_by_level", None)
    if not is_ours and (own > max(wanted.recorder, DEBUG) or level_filter in list(config["processors"])):
        return "it does not record the calls that structlog discards before they reach `logging`"
    return None


def _function(name: str) -> Any:
    """Returns a function of structlog, or None if that is not imported or a test has replaced it."""
    function = getattr(sys.modules.get("structlog"), name, None)
    is_original = type(function) is FunctionType and function.__globals__["__name__"].startswith("structlog")
    return function if is_original else None


def _config() -> Any:
    get_config = _function("get_config")
    return get_config() if get_config and _function("make_filtering_bound_logger") else None


def _class_of(level: int) -> Any:
    return _function("make_filtering_bound_logger")(level)


def _level_of(wrapper: type) -> int:
    return next((level for level in range(0, 60, 10) if _class_of(level) is wrapper), NOTSET)


def _change(wrapper: type, own: int, of_all: int, of_named: int) -> None:
    global _changed, own_level
    _restore()
    usual, lowered = dict(vars(_class_of(of_all))), vars(_class_of(of_named))
    levels = {name: level for method, level in _LEVELS.items() for name in (method, f"a{method}") if name in usual}
    _changed, own_level = (wrapper, (of_all, of_named)), own
    for name, level in levels.items():
        by_rule = _ByRule(usual[name], lowered[name], level or of_all - 1)
        _patches.STRUCTLOG.install(wrapper, name, by_rule if of_named < of_all and level < of_all else usual[name])


def _restore() -> None:
    global _changed, own_level
    _patches.STRUCTLOG.remove_all()
    _changed, own_level = None, 0
