"""What a handler says of records that were refused, or that did not travel as they were given.

One flood of records must not become another one on standard error: the first of each kind is told
at once, then one a minute, with a count.
"""

from __future__ import annotations

import time

_PAUSE_SECONDS = 60.0


class Reports:
    """By kind when the next report is due, and how many records there were since the last one."""

    def __init__(self) -> None:
        self._next: dict[str, float] = {}
        self._untold: dict[str, int] = {}

    def due(self, kind: str) -> int:
        """One record more of this kind. How many to tell of now; 0 for none."""
        now = time.monotonic()
        count = self._untold.get(kind, 0) + 1
        if now < self._next.get(kind, now):
            self._untold[kind] = count
            return 0
        self._next[kind] = now + _PAUSE_SECONDS
        self._untold[kind] = 0
        return count
