"""Passes the calls of `logging` that are below their logger's level to logdrive's handlers alone.

The flight recorder needs them, and so does a temporary rule for a source file. To the application
they stay disabled: its other handlers do not see them, and they raise nothing.
"""

from __future__ import annotations

import contextlib
import functools
import logging
import sys
from collections.abc import Callable, Mapping
from types import FrameType
from typing import Any

from logdrive import _native
from logdrive._formatting import OWN_LEVEL_FIELD
from logdrive._wanted import OFF, Wanted

# The methods of `Logger` and `LoggerAdapter` that check the level, and then only log.
_LOG_METHODS = ("debug", "info", "warning", "error", "critical", "log")
# Its messages have a template's whole context: the user's data, and query sets that run when printed.
_UNSAFE_LOGGER = "django.template"

_wanted = Wanted()
# The original and the wrapper of each method that is replaced.
_wrapped: dict[str, tuple[Any, Any]] = {}


def apply(wanted: Wanted) -> None:
    """Wraps the methods of `logging.Logger` only while it is necessary, because that slows each call."""
    global _wanted
    _wanted = wanted
    if min(wanted.paths, wanted.recorder) < OFF:
        _wrap("isEnabledFor", _capturing)
        _wrap("getEffectiveLevel", _lowering)
    else:
        _unwrap("isEnabledFor")
        _unwrap("getEffectiveLevel")


def _wrap(name: str, make: Callable[[Any], Callable[..., Any]]) -> None:
    if name not in _wrapped:
        original = getattr(logging.Logger, name)
        _wrapped[name] = (original, functools.wraps(original)(make(original)))
        setattr(logging.Logger, name, _wrapped[name][1])


def _unwrap(name: str) -> None:
    """Does nothing if the method has been wrapped in turn."""
    if name in _wrapped and getattr(logging.Logger, name) is _wrapped[name][1]:
        setattr(logging.Logger, name, _wrapped.pop(name)[0])


def _capturing(original: Callable[[logging.Logger, int], bool]) -> Callable[..., bool]:
    def is_enabled_for(self: logging.Logger, level: int) -> bool:
        if original(self, level):
            return True
        if not _is_wanted(self, level):
            return False
        caller = sys._getframe(1)
        if _is_structlog_filter(caller):
            return True
        with contextlib.suppress(Exception):
            _capture(self, level, caller)
        return False

    return is_enabled_for


def _lowering(original: Callable[[logging.Logger], int]) -> Callable[..., int]:
    def effective_level(self: logging.Logger) -> int:
        own = original(self)
        caller = sys._getframe(1)
        # A temporary level wraps this method too.
        if _is_structlog_filter(caller) or _is_structlog_filter(caller.f_back):
            wanted = min(_wanted.paths, _wanted.recorder)
            if wanted < own and _is_wanted(self, wanted):
                return wanted
        return own

    return effective_level


def _is_structlog_filter(frame: FrameType | None) -> bool:
    """What that filter passes goes on to a method such as `Logger.debug`, which checks again."""
    if frame is None or frame.f_code.co_name != "filter_by_level":
        return False
    return frame.f_globals.get("__name__") == "structlog.stdlib"


def _is_wanted(logger: logging.Logger, level: int) -> bool:
    wanted = _wanted
    if level < wanted.paths and (level < wanted.recorder or _is_silenced(logger)):
        return False
    return not logger.disabled and level > logger.manager.disable and bool(_handlers(logger, level))


def _is_silenced(logger: logging.Logger) -> bool:
    """Returns whether the recorder must skip a logger, as one that the application has set above INFO."""
    if logger.name == _UNSAFE_LOGGER:
        return True
    while logger.parent is not None:
        if logger.level != logging.NOTSET:
            return logger.level > logging.INFO
        logger = logger.parent
    return False


def handlers_of(start: logging.Logger, level: int) -> list[logging.Handler]:
    """Returns the handlers that get a logger's records of this level."""
    found = []
    logger: logging.Logger | None = start
    while logger is not None:
        found += [handler for handler in logger.handlers if level >= handler.level]
        logger = logger.parent if logger.propagate else None
    return found


def _handlers(logger: logging.Logger, level: int) -> list[Any]:
    return [handler for handler in handlers_of(logger, level) if isinstance(handler, _native.RecordHandler)]


def _capture(logger: logging.Logger, level: int, caller: FrameType) -> None:
    """Logs the call whose method has asked for the level. Any other question is left alone."""
    while caller.f_globals is vars(logging) and caller.f_code.co_name == "isEnabledFor" and caller.f_back:
        caller = caller.f_back
    if caller.f_globals is not vars(logging) or caller.f_code.co_name not in _LOG_METHODS:
        return
    variables = caller.f_locals
    target = variables["self"]
    message = variables["msg"]
    options: Any = dict(variables["kwargs"])
    while isinstance(target, logging.LoggerAdapter):
        message, options = target.process(message, options)
        target = target.logger
    record = _make_record(logger, level, message, variables["args"], caller, **options)
    filtered = logger.filter(record)
    if filtered:
        record = filtered if isinstance(filtered, logging.LogRecord) else record
        setattr(record, OWN_LEVEL_FIELD, OFF)
        for handler in _handlers(logger, level):
            handler.handle(record)


def _make_record(
    logger: logging.Logger,
    level: int,
    message: object,
    arguments: Any,
    frame: FrameType,
    /,
    *,
    exc_info: Any = None,
    extra: Mapping[str, object] | None = None,
    stacklevel: int = 1,
    **_: object,
) -> logging.LogRecord:
    while stacklevel > 0 and frame.f_back is not None:
        frame = frame.f_back
        if frame.f_globals.get("__name__", "").partition(".")[0] not in ("logging", "structlog"):
            stacklevel -= 1
    if isinstance(exc_info, BaseException):
        exc_info = (type(exc_info), exc_info, exc_info.__traceback__)
    elif exc_info and not isinstance(exc_info, tuple):
        exc_info = sys.exc_info()
    file, line, function = frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name
    return logger.makeRecord(logger.name, level, file, line, message, arguments, exc_info or None, function, extra)
