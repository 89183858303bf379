"""Keeps the line that a handler makes of a record.

To run a formatter twice would change the program's log if it counts lines or edits the record.
"""

from __future__ import annotations

from collections.abc import Callable
from logging import LogRecord

from logdrive._base import _formatting

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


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
        line = self.original(record, *arguments, **keywords)
        if watch is not None:
            watch.line = line
        return line


class Watch:
    """Lasts while a handler has a record."""

    def __init__(self, handler: Any, record: LogRecord) -> None:
        self.line: object = None
        self._attributes = vars(handler)
        self._key = id(record.relativeCreated)

        current = self._attributes.get("format")
        self._format = current if type(current) is _Format else _Format(handler, current)
        self._format.watches[self._key] = self
        self._attributes["format"] = self._format

    def end(self) -> None:
        """Gives the handler its `format` back, unless another thread needs ours or has just removed it."""
        self._format.watches.pop(self._key, None)
        if self._format.watches or self._attributes.get("format") is not self._format:
            return

        if self._format.own is None:
            self._attributes.pop("format", None)
        else:
            self._attributes["format"] = self._format.own

    def line_of(self, record: LogRecord) -> object:
        """Returns the handler's line, and makes it if `format` was not seen to."""
        if self.line is not None:
            return self.line

        return self._format.original(_formatting.copied(record))


def format_of(handler: Any) -> Any:
    """Returns a handler's `format`, also while a `Watch` has replaced it."""
    method = handler.format
    return method.original if type(method) is _Format else method
