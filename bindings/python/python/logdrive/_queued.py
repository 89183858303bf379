"""Remembers the records whose message is the line of a `QueueHandler`'s formatter, which may mask their extras.

As in `_creation`, a record and its copies are recognized by the `float` in `relativeCreated`.
"""

from __future__ import annotations

from logdrive import _creation

# By the `id` of a record's `float`: that object.
times: dict[int, tuple[float]] = {}
_creation.tables.append(times)
_clean_at = 0


def note(time: float) -> None:
    """Remembers the record that has this `relativeCreated`."""
    global _clean_at
    times[id(time)] = (time,)
    if len(times) >= _clean_at:
        _clean_at = _creation.remove_dead(times)
