"""Observes whether a handler passes its record to loguru, or from loguru to `logging`.

The other side then decides what the log shows, so the handler is no writer of that record.
"""

from __future__ import annotations

import contextlib
import sys
from contextvars import ContextVar
from logging import LogRecord
from types import FrameType

from logdrive import _loguru_levels, _patches, _roles

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Not by thread, because greenlets share one.
_current: ContextVar[Passage | None] = ContextVar("logdrive_passage", default=None)
# The classes of handlers that have been seen to pass a record on (True), or only to keep theirs (False).
_classes: dict[type, bool] = {}


class Passage:
    """Lasts while a handler has a record."""

    def __init__(self, handler: Any, record: LogRecord) -> None:
        self._handler = handler
        self._record = record
        self._is_passed_on = False
        self._token = _current.set(self)

    def note_call(self, method: FrameType) -> None:
        """Takes the frame of loguru's method. A handler's own diagnostics have a fixed level and another text."""
        texts = (it for it in _arguments_of(method) if isinstance(it, str))
        if method.f_code.co_name == "log" or any(self._record.getMessage() in it for it in texts):
            self._is_passed_on = True

    def end(self, is_accepted: bool, is_formatted: bool) -> bool:
        """Returns whether the handler has passed the record on."""
        _current.reset(self._token)
        is_passed_on = self._is_passed_on or (not is_formatted and _propagates(self._handler))

        kind = type(self._handler)
        if is_accepted and len(_classes) < _roles.CLASSES_MAX:
            _classes[kind] = is_passed_on or _classes.get(kind, False)
        return is_passed_on


def is_possible() -> bool:
    """Returns whether the program has imported loguru."""
    return "loguru" in sys.modules


def is_unlikely(handler: Any) -> bool:
    """Returns whether handlers of this class have kept all their records so far."""
    return not is_possible() or _classes.get(type(handler)) is False


def watch(logger_class: type) -> None:
    """Notices each call of loguru, also one that it then filters."""
    _patches.LOGURU_LOG.install(logger_class, "_log", _Lookup(vars(logger_class)["_log"]))


class _Lookup:
    """Notices that a method is looked up. A wrapper would add a frame, which loguru would take for its caller."""

    def __init__(self, function: Any) -> None:
        self._function = function

    def __get__(self, logger: object, kind: type | None = None) -> Any:
        passage = _current.get()
        if passage is not None:
            # The record's arguments may not match its template.
            with contextlib.suppress(Exception):
                passage.note_call(sys._getframe(1))
        return self._function.__get__(logger, kind)


def _arguments_of(frame: FrameType) -> list[object]:
    values = list(frame.f_locals.values())
    return values + [member for it in values if type(it) is tuple for member in it]


def _propagates(handler: Any) -> bool:
    """Returns whether a sink of loguru calls a logger. No patch sees that if the logger's handlers all decline."""
    names = set(getattr(getattr(handler.emit, "__code__", None), "co_names", ()))
    if "handle" not in names and not names.issuperset(("getLogger", "log")):
        return False
    return any(getattr(sink, "_handler", None) is handler for sink in _loguru_levels.sinks())
