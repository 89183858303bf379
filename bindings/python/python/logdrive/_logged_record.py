"""`logdrive.LoggedRecord`, apart from the other types because `dataclasses` is slow to import."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class LoggedRecord:
    """A record captured by a `memory://` client. `severity` is a name such as "INFO"."""

    severity: str
    topic: str
    key: str | None
    text: str
    attributes: dict[str, str]
