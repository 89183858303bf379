"""Tells the flight recorder which request a record belongs to, where its attributes do not."""

from __future__ import annotations

import contextvars
import itertools
import sys
import uuid
from typing import Any

# The module and name of each signal that a framework sends before a request or task.
_SIGNALS = (("django.core.signals", "request_started"), ("celery.signals", "task_prerun"))

_number: contextvars.ContextVar[int | None] = contextvars.ContextVar("logdrive_request", default=None)
_numbers = itertools.count(1)
_connected: set[str] = set()


def current() -> int | None:
    """Returns the number of the current request."""
    # Under ASGI, Django sends its signal in a task of its own. But each request has this object.
    bridge = getattr(sys.modules.get("asgiref.sync"), "SyncToAsync", None)
    variable = getattr(bridge, "thread_sensitive_context", None)
    context = None if variable is None else variable.get(None)
    if not hasattr(context, "__dict__"):
        return _number.get()
    number: int = vars(context).setdefault("_logdrive_request", next(_numbers))
    return number


def follow_frameworks() -> None:
    """Numbers the requests of the frameworks that are imported."""
    for module, name in _SIGNALS:
        signal = getattr(sys.modules.get(module), name, None)
        if signal is not None and module not in _connected:
            _connected.add(module)
            signal.connect(_begin)


def _begin(**_: Any) -> None:
    _number.set(next(_numbers))


def possible_ids(fields: dict[Any, Any]) -> list[tuple[str, str]]:
    """Returns the fields of a record that may be IDs. The core knows their names."""
    # A renderer of structlog leaves its context only in the text.
    get_context = getattr(sys.modules.get("structlog.contextvars"), "get_contextvars", dict)
    found = []
    for name, value in {**get_context(), **fields}.items():
        if type(value) in (str, int, uuid.UUID) and isinstance(name, str) and name[-2:].lower() == "id":
            found.append((name, str(value)))
    return found
