"""Sets the levels that the core decides for `logdrive level` on the loggers of `logging`, with `setLevel`.

A temporary level is an `int` that remembers the application's level, so the revert needs no table.
Any other level on a logger is the application's later change, even an equal one, and it stays.

No logger is created: `dictConfig` would disable it, and `setLoggerClass` would miss it.
"""

from __future__ import annotations

import weakref
from logging import NOTSET, Logger, root

from logdrive import _native
from logdrive._base import _patches, _upcalls
from logdrive._frameworks import _originals

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, final
else:

    def final(cls):
        cls.__final__ = True
        return cls


class _Change:
    """The levels of one command by logger name, with "" for the root."""

    def __init__(self, rules: _native.Rules, may_raise: bool) -> None:
        self.rules = rules
        self.levels = rules.loggers
        # Whether a level may be higher than the application's.
        self.may_raise = may_raise
        # The loggers whose further changes are the application's, with the levels that they were left at.
        self.followed: weakref.WeakKeyDictionary[Logger, int] = weakref.WeakKeyDictionary()


@final
class _Level(int):
    """A temporary level of the logger `name`, with the application's `own` and `effective` levels."""

    change: _Change
    name: str
    own: int
    effective: int

    def __reduce__(self) -> tuple[type[int], tuple[int]]:
        return int, (int(self),)


_SET_LEVEL = Logger.setLevel if _originals.is_original(Logger.setLevel) else None

_change = _Change(_native.Rules([]), False)
# The earlier changes whose levels still exist. The application may have saved one, and set it again.
_earlier: weakref.WeakSet[_Change] = weakref.WeakSet()
# Whether the change is older than the first handler, and that has had no record. The levels that the
# application sets meanwhile are its configuration, not a later change. None before the first handler.
_is_starting: bool | None = None


def loggers() -> list[Logger]:
    """Returns the root logger and all named ones."""
    entries: list[Any] = list(root.manager.loggerDict.values())
    return [root, *(it for it in entries if issubclass(type(it), Logger))]


def own_level(logger: Logger) -> int:
    """Returns the level that the application has set."""
    level = logger.level
    if type(level) is not _Level:
        return level
    return level.own if level.name == logger.name else level.effective


def own_effective_level(start: Logger) -> int:
    """Returns the effective level without any temporary one."""
    logger: Logger | None = start
    while logger is not None and own_level(logger) == NOTSET:
        logger = logger.parent
    return NOTSET if logger is None else own_level(logger)


def has_later_level(name: str) -> bool:
    """Returns whether the application has set the effective level of a logger since the change."""
    logger: Any = root if name == root.name else root.manager.loggerDict.get(name)
    while issubclass(type(logger), Logger) and not _is_starting:
        level = logger.level
        if type(level) is not _Level and level is not _change.followed.get(logger, level):
            return True
        logger = logger.parent if level == NOTSET else None
    return False


def apply(rules: _native.Rules, may_raise: bool) -> None:
    """Sets the levels of these rules, and restores the application's on all other loggers."""
    global _change, _is_starting
    levels = rules.loggers
    if levels != _change.levels:
        if _change.levels:
            _earlier.add(_change)
        _change = _Change(rules, may_raise)
        _is_starting = _is_starting is None
        _watch_new_loggers(bool(levels))
    _is_starting = bool(_is_starting)
    _change.may_raise = may_raise
    if levels or _earlier:
        for logger in loggers():
            _follow(logger)


def end_start() -> None:
    """Notes that the application has configured its levels."""
    global _is_starting
    if _is_starting:
        apply(_change.rules, _change.may_raise)
        _is_starting = False


def _follow(logger: Logger) -> None:
    change, current = _change, logger.level
    is_temporary = type(current) is _Level
    is_changed = not is_temporary and logger in change.followed
    parent = _name_of(logger.parent or root) if own_level(logger) == NOTSET else None
    effective = own_effective_level(logger)
    is_overruled, wanted = change.rules.decide(_name_of(logger), parent, effective, is_changed, change.may_raise, bool(_is_starting))
    if is_overruled:
        return
    if wanted is None:
        if is_temporary:
            _set(logger, own_level(logger))
    elif type(current) is not _Level or current != wanted or current.change is not change:
        level = _Level(wanted)
        level.change, level.name = change, logger.name
        level.own, level.effective = own_level(logger), effective
        _set(logger, level)
    if change.levels:
        change.followed[logger] = logger.level


def _set(logger: Logger, level: int) -> None:
    (_SET_LEVEL or Logger.setLevel)(logger, level)


def _name_of(logger: Logger) -> str:
    return "" if logger is root else str(logger.name)


def _watch_new_loggers(is_on: bool) -> None:
    """Without this, a new logger would follow only at the next poll."""
    if not is_on:
        _patches.GET_LOGGER.remove(root.manager, "getLogger")
    elif "getLogger" not in vars(root.manager):
        _patches.GET_LOGGER.install(root.manager, "getLogger", _get_logger)


def _get_logger(name: str) -> Any:
    logger = type(root.manager).getLogger(root.manager, name)
    if _is_starting:
        _follow(root)
    if issubclass(type(logger), Logger):
        _follow(logger)
    return logger


_upcalls.has_later_level = has_later_level
