"""Finds out whether a handler formats a record, and keeps the line.

To run a formatter twice would change the program's log if it counts lines or edits the record.
"""

from __future__ import annotations

from collections.abc import Callable
from logging import LogRecord

from logdrive import _formatting, _patches, _roles
from logdrive._reading import Reads

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# The standard methods that format every record.
_FORMATTING = ("StreamHandler.emit", "FileHandler.emit", "BaseRotatingHandler.emit", "WatchedFileHandler.emit", "SysLogHandler.emit")

# The other classes of handlers that have been seen to format one.
_formatting_classes: set[type] = set()


def always_formats(handler: Any) -> bool:
    """Returns whether a handler has a standard `emit` that formats."""
    return getattr(handler.emit, "__qualname__", None) in _FORMATTING and handler.emit.__module__ in ("logging", "logging.handlers")


def has_formatted(handler: Any) -> bool:
    """Returns whether a `Watch` has seen a handler of this class format a record."""
    return type(handler) in _formatting_classes


class _Format:
    """Takes the place of a handler's `format` while it has records."""

    def __init__(self, handler: Any, own: Callable[..., object] | None) -> None:
        # The handler's own attribute `format`, if the program has set one.
        self.own = own
        self.original = own or type(handler).format.__get__(handler)
        # By the `id` of `relativeCreated`, which the copies of a record share.
        self.watches: dict[int, Watch] = {}

    def __call__(self, record: LogRecord, *arguments: Any, **keywords: Any) -> object:
        watch = self.watches.get(id(getattr(record, "relativeCreated", None)))
        if watch is None:
            return self.original(record, *arguments, **keywords)
        return watch.keep_line(lambda it: self.original(it, *arguments, **keywords), record)


class Watch:
    """Lasts while a handler has a record."""

    def __init__(self, handler: Any, record: LogRecord, notes_reads: bool) -> None:
        self.reads = Reads() if notes_reads else None
        self._handler = handler
        self._key = id(record.relativeCreated)
        self._had_message = hasattr(record, "message")
        self._line: object = None

        current = vars(handler).get("format")
        self._format = current if isinstance(current, _Format) else _Format(handler, current)
        self._format.watches[self._key] = self
        _patches.FORMAT.set(handler, self._format)

    def keep_line(self, format: Callable[[LogRecord], object], record: LogRecord) -> object:
        """Returns and keeps `format(record)`."""
        self._line = format(record) if self.reads is None else self.reads.observe(format, record)
        return self._line

    def end(self, record: LogRecord) -> bool:
        """Returns whether the handler has formatted the record."""
        self._format.watches.pop(self._key, None)
        # Otherwise another thread has just removed it.
        is_in_place = vars(self._handler).get("format") is self._format
        if is_in_place and not self._format.watches:
            _patches.FORMAT.set(self._handler, self._format.own)

        # A handler may call its formatter directly, which gives the record the attribute `message`.
        if self._line is None and (self._had_message or not hasattr(record, "message")):
            is_unknown = self._had_message or not is_in_place
            return is_unknown and has_formatted(self._handler)

        if len(_formatting_classes) < _roles.CLASSES_MAX:
            _formatting_classes.add(type(self._handler))
        return True

    def line_of(self, record: LogRecord) -> object:
        """Returns the handler's line, and makes it if `format` was not seen to."""
        return self.keep_line(self._format.original, _formatting.copied(record)) if self._line is None else self._line


def format_of(handler: Any) -> Any:
    """Returns a handler's `format`, also while a `Watch` has replaced it."""
    method = handler.format
    return method.original if type(method) is _Format else method
