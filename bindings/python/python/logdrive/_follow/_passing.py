"""Notices that a writer only passes its record on, from `logging` to loguru or the other way.

Such a writer does not count, because the other side's levels, filters and formats decide what the log shows.
"""

from __future__ import annotations

import io
import sys
from collections.abc import Callable
from contextvars import ContextVar
from logging import Logger, LogRecord, StreamHandler
from types import FrameType

from logdrive._base import _formatting, _patches
from logdrive._follow import _sent

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Not by thread, because greenlets share one.
current_line: ContextVar[Line | None] = ContextVar("logdrive_line", default=None)
current_passage: ContextVar[Passage | None] = ContextVar("logdrive_passage", default=None)


class Line:
    """Lasts while loguru or structlog makes a line for one sink, and writes it."""

    # What the sink gets, and the traceback that was formatted for it.
    text = ""
    trace = ""
    # Whether the sink has given it to a logger, which may hide it.
    is_passed_on = False
    # Whether a handler of `logging` has had it.
    is_handled = False

    def __init__(self, message: str, is_sent: bool) -> None:
        self.message = message
        # Whether the server gets the call from another sink.
        self.is_sent = is_sent

    def __enter__(self) -> Line:
        self._token = current_line.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        current_line.reset(self._token)

    def note_record(self, record: LogRecord) -> None:
        """Takes a record that a handler gets meanwhile. A sink's own diagnostics have another text."""
        text = message_of(record).strip()
        if self.is_passed_on or self.message in text or (text and text in self.text):
            self.is_handled = True
            if self.is_sent:
                _sent.claim(None, record)


class Passage:
    """Lasts while a handler of `logging` has a record."""

    is_passed_on = False
    # Whether the latest call of loguru has the record, and is no diagnostic of the handler.
    is_passing = False
    # Whether the handler has written to a file of its own.
    has_written = False

    def __init__(self, handler: Any, record: LogRecord) -> None:
        self.record = record
        # Whether an earlier handler has written the record.
        self.is_sent = _sent.has(record)
        # It has one if the handler is a sink of loguru, or behind one.
        self.line = current_line.get()

        if isinstance(handler, StreamHandler) and not _patches.STREAM_FLUSH:
            _patches.STREAM_FLUSH.install(StreamHandler, "flush", Lookup(StreamHandler.flush, _note_flush))
        self._token = current_passage.set(self)

    def end(self) -> None:
        current_passage.reset(self._token)

    def note_call(self, method: FrameType) -> None:
        """Takes a running method of loguru's logger. A handler's own diagnostics have a fixed level and another text."""
        self.is_passing = method.f_code.co_name == "log" or self._is_among(*method.f_locals.values())
        self.is_passed_on |= self.is_passing

    def _is_among(self, *arguments: object) -> bool:
        # A stream may make a call for each line of the message.
        first_line = message_of(self.record).strip().partition("\n")[0]
        return any(first_line in it for it in _texts_among(*arguments))


class Lookup:
    """Calls `notice` with the object whose method is looked up, and the frame that does so.

    A wrapper's frame would be taken for the log call's.
    """

    def __init__(self, function: Any, notice: Callable[[Any, FrameType], None]) -> None:
        self._function = function
        self._notice = notice

    def __get__(self, owner: object, kind: type | None = None) -> Any:
        if owner is not None:
            self._notice(owner, sys._getframe(1))
        return self._function.__get__(owner, kind)

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        """`unittest.mock` takes this object from the class, and imitates only a callable one as a method."""
        return self._function(*arguments, **keywords)


def message_of(record: LogRecord) -> str:
    """Returns a record's message, or its template if the arguments do not match that."""
    try:
        return record.getMessage()
    except Exception:
        return _formatting.text(record.msg)


def is_file(stream: object) -> bool:
    """Returns whether a stream is sure not to lead to `logging` or loguru."""
    return isinstance(stream, io.TextIOWrapper) or type(stream) is io.StringIO


def watch_loggers() -> None:
    """Notices from now on that a sink gives its line to a logger, even if no handler then gets it."""
    if not _patches.LOGGER_ENTRIES:
        for name in ("isEnabledFor", "handle"):
            _patches.LOGGER_ENTRIES.install(Logger, name, Lookup(getattr(Logger, name), _note_logger))


def _note_logger(logger: Logger, caller: FrameType) -> None:
    line = current_line.get()
    if line is None:
        return

    # `logging` names these variables alike in each method, and so does a handler's `emit`.
    variables = caller.f_locals
    passage = current_passage.get()
    if passage is not None and passage.line is not line:
        passage = None

    # Only the whole text counts, because the debug output of a sink's HTTP client may quote the line.
    texts = {it.strip() for it in _texts_among(variables.get("msg"), variables.get("args"))}
    has_text = line.message.strip() in texts or line.text.strip() in texts
    has_record = passage is not None and variables.get("record") is passage.record
    if not has_text and not has_record:
        return

    if passage is not None:
        passage.is_passed_on = True
    if not line.is_passed_on:
        line.is_passed_on = True
        # So far, only the sink itself has had it.
        line.is_handled = False


def _note_flush(handler: Any, caller: FrameType) -> None:
    passage = current_passage.get()
    if passage is not None and is_file(getattr(handler, "stream", None)):
        passage.has_written = True


def _texts_among(*arguments: object) -> list[str]:
    """Returns the arguments of a log call that are strings, including those in `*args`."""
    members = [member for it in arguments if type(it) is tuple for member in it]
    return [it for it in (*arguments, *members) if isinstance(it, str)]
