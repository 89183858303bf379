"""Values that a client passes to the application."""

from __future__ import annotations

from dataclasses import dataclass


class DeliveryWarning(RuntimeWarning):
    """An outage, a loss or another problem that needs attention.

    `kind` is outage, resumed, degraded, dropped, refused, undelivered, crash_safety, configuration or arguments.
    `count` is the number of records affected, or 0 if not applicable.
    """

    def __init__(self, message: str, kind: str = "", count: int = 0) -> None:
        super().__init__(message)
        self.kind = kind
        self.count = count


@dataclass(frozen=True)
class LoggedRecord:
    """A record captured by a `memory://` client. `severity` is a name such as "INFO"."""

    severity: str
    topic: str
    key: str | None
    text: str
    attributes: dict[str, str]
