"""Remembers the records that `follow` has sent, so that a second handler does not double them.

It also remembers those whose message is the line of a `QueueHandler`'s formatter, which may mask
their extras.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from logdrive._base import _records

# Stands for any `logdrive.Handler` with the address of the follower.
_OF_HANDLER = object()


def claim(handler: object, record: logging.LogRecord) -> bool:
    """Notes that a handler has written a record. Returns False if it has been sent before."""
    message = getattr(record, "message", None)
    writer = (id(handler), message)
    first: tuple[int, object] = _records.notes_of(_key_of(record)).setdefault("writer", writer)
    if first is writer:
        return True

    # A program may reuse a record for further messages.
    first_handler, first_message = first
    return first_handler == id(handler) and first_message != message


def leave(record: logging.LogRecord) -> bool:
    """Leaves a record to a `logdrive.Handler`. Returns False if `follow` has sent it."""
    if claim(_OF_HANDLER, record):
        return True

    first: tuple[int, object] = _records.find(_key_of(record), "writer")
    first_handler, _ = first
    return first_handler == id(_OF_HANDLER)


def has(record: logging.LogRecord) -> bool:
    """Returns whether a record has been sent."""
    return _records.find(_key_of(record), "writer") is not None


def note_masked(time: float) -> float:
    """Notes that a formatter may have masked the record with this `relativeCreated`, and returns that."""
    _records.notes_of(time)["is_masked"] = True
    return time


def is_masked(record: logging.LogRecord) -> bool:
    """Returns whether `note_masked` was called for a record."""
    return _records.find(record.relativeCreated, "is_masked") is not None


def _key_of(record: logging.LogRecord) -> object:
    time = record.relativeCreated
    # A test may give all records the same constant.
    return time if type(time) is float and time else record


class MarkedTime(float):
    """A `relativeCreated` that tells the process which unpickles it that its record has been sent."""

    def __reduce__(self) -> tuple[Callable[[float], float], tuple[float]]:
        return _unpickle, (float(self),)


class MaskedTime(float):
    """A `relativeCreated` that tells the process which unpickles it that a formatter may have masked its record."""

    def __reduce__(self) -> tuple[Callable[[float], float], tuple[float]]:
        return note_masked, (float(self),)


class RelayedTime(float):
    """Becomes a `MarkedTime` or `MaskedTime` in the process of a manager, which pickles the record again."""

    kind: type[float]

    def __reduce__(self) -> tuple[Callable[[float], float], tuple[float]]:
        return self.kind, (float(self),)


def for_queue(kind: type[float], time: float, queue: object) -> float:
    """Returns a time that has the effect of `kind` in the process that reads a queue of `multiprocessing`."""
    if type(queue).__module__ != "multiprocessing.managers":
        return kind(time)

    relayed = RelayedTime(time)
    relayed.kind = kind
    return relayed


def _unpickle(time: float) -> float:
    record = logging.LogRecord.__new__(logging.LogRecord)
    record.relativeCreated = time
    claim(None, record)
    return time
