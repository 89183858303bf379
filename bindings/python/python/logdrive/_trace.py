"""Reads the OpenTelemetry trace context, if the application uses OpenTelemetry.

Typed formats add the span to each record. The handler wraps the record factory to remember it,
without changing the record, so records keep their span behind a `QueueHandler` or `MemoryHandler`.
"""

from __future__ import annotations

import sys

from logdrive import _creation

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def current() -> str | None:
    """Returns the current span as `TRACE-SPAN` in hexadecimal."""
    trace = sys.modules.get("opentelemetry.trace")
    if trace is None:
        return None
    try:
        context = trace.get_current_span().get_span_context()
        return f"{context.trace_id:032x}-{context.span_id:016x}" if context.is_valid else None
    except Exception:
        # For example, the module is still being imported.
        return None


def of_record(fields: dict[str, Any]) -> str | None:
    """Returns the span in which the record with this `__dict__` was created, or else the current one."""
    span: str | None = _creation.recall("span", fields)
    return span if span or _creation.is_remembered("span") else current()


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
