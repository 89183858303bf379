"""Reads the OpenTelemetry trace context, if the application uses OpenTelemetry.

A record for a server or a typed format gets its span, which is passed as `TRACE-SPAN` in hexadecimal.
The handler wraps the record factory to remember it, without changing the record, so records keep
their span behind a `QueueHandler` or `MemoryHandler`.
"""

from __future__ import annotations

import sys
from types import FrameType, TracebackType

from logdrive._base import _creation, _requests

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Middleware is near the server's end of a traceback.
_FRAMES_MAX = 32


def current() -> str | None:
    """Returns the current span, or else the one that the exception being handled has left."""
    trace = sys.modules.get("opentelemetry.trace")
    if trace is None:
        return None
    try:
        context = trace.get_current_span().get_span_context()
        if context.is_valid:
            return _ids(context)
    except Exception:
        # For example, the module is still being imported.
        return None

    entry = sys.exc_info()[2]
    return None if entry is None else _of_traceback(entry)


def of_record(fields: dict[str, Any]) -> str | None:
    """Returns the span in which the record with this `__dict__` was created, or else that of its exception."""
    span: str | None = _creation.recall("span", fields)
    if not span and not _creation.is_remembered("span"):
        span = current()

    if not span and (exc_info := fields.get("exc_info")) and type(exc_info) is tuple:
        return _of_traceback(exc_info[-1])
    return span


def _ids(context: Any) -> str:
    return f"{context.trace_id:032x}-{context.span_id:016x}"


def _of_traceback(entry: object) -> str | None:
    """A server logs an exception after the request's span has ended, but a middleware's frame is in the traceback."""
    if not _requests.middleware_code and "opentelemetry.instrumentation" not in sys.modules:
        return None

    for _ in range(_FRAMES_MAX):
        if not isinstance(entry, TracebackType):
            break
        if span := _of_frame(entry.tb_frame):
            return span
        entry = entry.tb_next
    return None


def _of_frame(frame: FrameType) -> str | None:
    """Our middleware and OpenTelemetry's both have the variable `span`."""
    if frame.f_code in _requests.middleware_code:
        return frame.f_locals.get("span")
    if not str(frame.f_globals.get("__name__")).startswith("opentelemetry.instrumentation."):
        return None

    try:
        context = frame.f_locals["span"].get_span_context()
        return _ids(context) if context.is_valid else None
    except Exception:
        # Not every function there has a span.
        return None


def capture_at_creation() -> None:
    """Remembers the span of new records, if OpenTelemetry is installed."""
    if "opentelemetry" in sys.modules or _is_installed():
        _creation.remember("span", current)


def _is_installed() -> bool:
    try:
        from importlib.util import find_spec
    except ImportError:
        # No module can be found any more, as after chroot.
        return False
    return find_spec("opentelemetry") is not None
