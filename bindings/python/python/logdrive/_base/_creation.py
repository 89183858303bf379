"""Remembers the span and the request in which a `LogRecord` was created.

A record may reach the handler later or on another thread.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable

from logdrive._base import _patches, _records

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_Factory = Callable[..., logging.LogRecord]

# What is remembered, by name. Each function returns None if there is nothing.
_readers: dict[str, Callable[[], Any]] = {}
# The record factory that was last seen to call ours: that one itself, or a wrapper of it.
_capturing: _Factory | None = None
# Our record factory, if it wraps `LogRecord` itself. Calls without a record skip that one.
plain_factory: _Factory | None = None
_get_factory = logging.getLogRecordFactory


def remember(name: str, read: Callable[[], Any]) -> None:
    """From now on, keeps what `read` returns at the creation of each record."""
    global _capturing, _readers, plain_factory
    # Another thread may be iterating over the old table.
    _readers = _readers | {name: read}
    previous = _get_factory()
    if previous is _capturing:
        return

    def factory(*arguments: Any, **keywords: Any) -> logging.LogRecord:
        global _capturing
        _capturing = _get_factory()
        record = previous(*arguments, **keywords)
        for each, read_value in _readers.items():
            if value := read_value():
                _store(record, each, value)
        return record

    if previous is logging.LogRecord:
        plain_factory = factory
    _capturing = factory
    _patches.FACTORY(factory)


def is_remembered(name: str) -> bool:
    """Returns False unless `remember` was called, or if the application has replaced our factory."""
    return name in _readers and _capturing is _get_factory()


def recall(name: str, fields: dict[str, Any]) -> Any:
    """Returns what was remembered for the record with this `__dict__`, or None."""
    return _records.find(fields.get("relativeCreated"), name)


def remember_late(record: logging.LogRecord) -> None:
    """Keeps the current values for a record that is older than a call of `remember`, if this thread has created it."""
    if record.thread != threading.get_ident():
        return

    # Also None, because the record may come again from a buffer, when the values are others.
    for name, read in _readers.items():
        _records.notes_of(record.relativeCreated).setdefault(name, read())


def _store(record: logging.LogRecord, name: str, value: object) -> None:
    key = getattr(record, "relativeCreated", None)
    if type(key) is float:
        _records.notes_of(key)[name] = value
