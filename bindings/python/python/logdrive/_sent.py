"""Remembers the records that `follow` has sent, so that a second handler does not double them.

As in `_creation`, a record stays as it is, and is recognized by the `float` in `relativeCreated`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from logdrive import _creation

# By the `id` of a record's key: that key, the `id` of the first handler, and the message.
records: dict[int, tuple[object, int, object]] = {}
_creation.tables.append(records)
_clean_at = 0
# Stands for any `logdrive.Handler` with the address of the follower.
_OF_HANDLER = object()


def claim(handler: object, record: logging.LogRecord) -> bool:
    """Notes that a handler has written a record. Returns False if it has been sent before."""
    global _clean_at
    time = record.relativeCreated
    # A test may give all records the same constant.
    key = time if type(time) is float and time else record
    entry = (key, id(handler), getattr(record, "message", None))
    first = records.setdefault(id(key), entry)
    if first is not entry:
        # A program may reuse a record for further messages.
        return first[1] == entry[1] and first[2] != entry[2]

    if len(records) >= _clean_at:
        _clean_at = _creation.remove_dead(records)
    return True


def leave(record: logging.LogRecord) -> bool:
    """Leaves a record to a `logdrive.Handler`. Returns False if `follow` has sent it."""
    return claim(_OF_HANDLER, record) or _writer_of(record) == id(_OF_HANDLER)


def has(record: logging.LogRecord) -> bool:
    """Returns whether a record has been sent."""
    return _writer_of(record) is not None


def _writer_of(record: logging.LogRecord) -> int | None:
    entry = records.get(id(record.relativeCreated)) or records.get(id(record))
    return entry and entry[1]


class MarkedTime(float):
    """A `relativeCreated` that tells the process which unpickles it that its record has been sent."""

    def __reduce__(self) -> tuple[Callable[[float], float], tuple[float]]:
        return _unpickle, (float(self),)


def _unpickle(time: float) -> float:
    record = logging.LogRecord.__new__(logging.LogRecord)
    record.relativeCreated = time
    claim(None, record)
    return time
