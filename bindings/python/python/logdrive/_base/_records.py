"""Keeps notes about `LogRecord`s for as long as those exist.

A record itself stays as it is, because other handlers export its attributes. It is recognized by the
`float` object in `relativeCreated`, which is its own, and which the copy that a `QueueHandler` makes
shares. That object is the record's key.

The native `Observer` reads and writes the table too.
"""

from __future__ import annotations

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# The table is cleaned when it has doubled, but not below this size.
_SIZE_MIN = 256

# By the `id` of a record's key: that key, and the notes by name. The names are `span` and `request`
# (see `_creation`), and `writer` and `is_masked` (see `_sent`).
table: dict[int, tuple[object, dict[str, Any]]] = {}
_clean_at = _SIZE_MIN


def find(key: object, name: str) -> Any:
    """Returns a note about the record with this key, or None."""
    entry = table.get(id(key))
    return None if entry is None else entry[1].get(name)


def notes_of(key: object) -> dict[str, Any]:
    """Returns the notes about the record with this key, to which the caller may add."""
    if len(table) >= _clean_at:
        _remove_dead()
    return table.setdefault(id(key), (key, {}))[1]


def _remove_dead() -> None:
    """Removes the entries whose keys only the table holds, so that live records bound it."""
    global _clean_at
    unshared = (float(len(table)),)
    references_min = sys.getrefcount(unshared[0])
    for number in list(table):
        if sys.getrefcount(table.get(number, unshared)[0]) <= references_min:
            table.pop(number, None)
    _clean_at = max(2 * len(table), _SIZE_MIN)
