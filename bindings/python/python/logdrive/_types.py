"""The warning that a client passes to the application."""

from __future__ import annotations


class DeliveryWarning(RuntimeWarning):
    """An outage, a loss or another problem that needs attention.

    `kind` is outage, resumed, degraded, dropped, refused, undelivered, crash_safety, configuration or arguments.
    `count` is the number of records affected, or 0 if not applicable.
    """

    def __init__(self, message: str, kind: str = "", count: int = 0) -> None:
        super().__init__(message)
        self.kind = kind
        self.count = count
