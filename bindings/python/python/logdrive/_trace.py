"""Reads the OpenTelemetry trace context, if the application uses OpenTelemetry."""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from importlib.util import find_spec
from typing import Any

# Set only on records that are created inside a span. The value is a string, because other
# handlers may pickle or serialise it.
_FIELD = "_logdrive_trace"

_Factory = Callable[..., logging.LogRecord]

# The record factory that was last seen to call ours: that one itself, or a wrapper of it.
_capturing: _Factory | None = None
# Our record factory, if it wraps `LogRecord` itself. Accelerated calls skip that one.
plain_factory: _Factory | None = None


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


def of_unmarked_record() -> str | None:
    """Falls back to the current span if the application has replaced our record factory."""
    return None if _capturing is logging.getLogRecordFactory() else current()


def capture_at_creation() -> None:
    """Stores the span in new records, which may reach the handler later or on another thread."""
    global _capturing, plain_factory
    previous = logging.getLogRecordFactory()
    if previous is _capturing or not _is_installed():
        return

    def factory(*arguments: Any, **keywords: Any) -> logging.LogRecord:
        global _capturing
        _capturing = logging.getLogRecordFactory()
        record = previous(*arguments, **keywords)
        if ids := current():
            setattr(record, _FIELD, ids)
        return record

    if previous is logging.LogRecord:
        plain_factory = factory
    _capturing = factory
    logging.setLogRecordFactory(factory)


def _is_installed() -> bool:
    return "opentelemetry" in sys.modules or find_spec("opentelemetry") is not None
