"""Passes the calls of `logging` that are below their logger's level to logdrive's handlers alone.

The flight recorder's automatic form needs them, and so does a temporary rule for a source file. To
the application they stay disabled: its other handlers do not see them, and they raise nothing.

A native `Hook` takes the place of each log method, and does the work of each call. This module
installs the hooks, and has their uncommon cases.

With `recorder=debug` alone, logdrive replaces methods such as `Logger.debug` to record the calls
below a logger's level. They reach no other handler and run none of your code. Strings, numbers,
bytes and UUIDs are copied, and any other object or exception is recorded by its type:
`open orders: <QuerySet>`.

A logger is not recorded if your code could mask or drop its records. The process then warns once:

- A filter on the logger, on logdrive's handler or on an earlier one, such as asgi-correlation-id's.
- An earlier handler or formatter with code of your own, which could change the record in place.
  Those of `logging`, pytest and Django do not count. Add logdrive's handler first if yours masks
  nothing.
- A record factory, such as that of OpenTelemetry's `LoggingInstrumentor`.
- An overridden or patched method of the logger, adapter, handler or formatter, as with Sentry,
  Celery's `TaskFormatter` or a JSON formatter.
- A `QueueHandler` or structlog's `filter_by_level` in between.

For loguru's sink and structlog's filtering logger, it lowers their level instead, and warns once.
Their disabled calls then format their arguments and run your processors.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Mapping
from logging import Logger, LoggerAdapter, LogRecord, root
from types import FrameType

from logdrive import _native
from logdrive._base import _patches
from logdrive._base._formatting import OWN_LEVEL_FIELD
from logdrive._frameworks import _fields, _originals
from logdrive._levels import _obstacles
from logdrive._levels._wanted import OFF

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# The class, name and level of each log method. The others call these.
_METHODS = (
    (Logger, "debug", 10),
    (Logger, "info", 20),
    (Logger, "warning", 30),
    (Logger, "error", 40),
    (Logger, "critical", 50),
    (Logger, "log", None),
    (LoggerAdapter, "log", None),
)
_SKIPPED_LOGGERS_MAX = 4096
# The own level of a record that only the flight recorder may keep.
_DISABLED = OFF + 1

_hooks = _patches.LEVEL_METHODS
# The names of the loggers whose obstacle is known.
_skipped: set[str] = set()
# What the next disabled call runs first.
_pending: list[Callable[[], object]] = []


class Capture:
    """What the hooks need, as the native `Capture` reads it."""

    def __init__(self) -> None:
        self.bypass = _originals.Bypass()
        self.root = root
        self.level_check = _originals.methods(Logger, "isEnabledFor")
        self.adapter_class = LoggerAdapter
        self.adapter_level_check = _originals.methods(LoggerAdapter, "isEnabledFor")
        self.of_adapter = _originals.methods(LoggerAdapter, "process")
        self.skipped = _skipped
        self.pending = _pending
        self.note = _note
        self.record_formatted = _record_formatted
        self.pass_on = _pass_on


def apply(lowest: int) -> None:
    """Hooks the methods of this level and above, and no others, because a hook slows each call."""
    for owner, name, level in _METHODS:
        if lowest < OFF and (level is None or level >= lowest):
            _hook(owner, name, level)
        else:
            _hooks.remove(owner, name)


def before_next_call(function: Callable[[], object]) -> None:
    """Has the next disabled call run `function` first."""
    _pending[:] = [function]


def _hook(owner: type, name: str, level: int | None) -> None:
    if _hooks.is_installed(owner, name):
        return
    original = vars(owner).get(name)
    if not _originals.is_original(original):
        _obstacles.note_unrecorded("root", f"`{owner.__name__}.{name}` is patched")
        return
    hook = _native.Hook(original, level, Capture())
    _hooks.install(owner, name, functools.update_wrapper(hook, original))  # type: ignore[arg-type]


def _note(name: str, reason: str) -> None:
    if len(_skipped) < _SKIPPED_LOGGERS_MAX:
        _skipped.add(name)
    _obstacles.note_unrecorded(name, reason)


def _record_formatted(
    handler: Any, name: str, level: int, text: str, extra: dict[str, object], caller: FrameType, time: tuple[float, float]
) -> None:
    """Records a call that needs the handler's `emit`. Its values are scalars by now."""
    if not _originals.is_framework_code(handler.formatter):
        _note(name, "the formatter of its logdrive.Handler is customized")
        return
    record = _fields.of_disabled_call(name, level, text, caller, time)
    vars(record).update(extra)
    setattr(record, OWN_LEVEL_FIELD, _DISABLED)
    handler._send(record)


def _pass_on(
    target: Any, handlers: list[Any], level: int, call: tuple[Any, ...], options: Any, caller: FrameType
) -> None:
    """Logs a call that a rule for its source file enables, as `Logger._log` would."""
    message, options = call[0], dict(options or {})
    while isinstance(target, LoggerAdapter):
        message, options = target.process(message, options)
        target = target.logger
    record = _make_record(target, level, message, call[1:], caller, **options)
    filtered = target.filter(record)
    if filtered:
        for handler in handlers:
            handler.handle(filtered if isinstance(filtered, LogRecord) else record)


def _make_record(
    logger: Logger,
    level: int,
    message: object,
    arguments: Any,
    frame: FrameType,
    /,
    *,
    exc_info: Any = None,
    extra: Mapping[str, object] | None = None,
    **_: object,
) -> LogRecord:
    if isinstance(exc_info, BaseException):
        exc_info = (type(exc_info), exc_info, exc_info.__traceback__)
    elif exc_info and not isinstance(exc_info, tuple):
        exc_info = sys.exc_info()
    file, line, function = frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name
    return logger.makeRecord(logger.name, level, file, line, message, arguments, exc_info or None, function, extra)
