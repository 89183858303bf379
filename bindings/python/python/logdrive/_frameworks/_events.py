"""Unpacks the event dictionaries that structlog passes through `logging`."""

from __future__ import annotations

import logging
import sys
from collections.abc import MutableMapping

from logdrive._base import _formatting

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# structlog's own name, and the usual targets of its `EventRenamer`.
_MESSAGE_NAMES = ("event", "message", "msg")


def unpacked(record: logging.LogRecord) -> logging.LogRecord:
    """Returns a copy with the event as its message and the other keys as extras.

    A record that does not come from `ProcessorFormatter.wrap_for_formatter` is returned as it is.
    """
    if not (isinstance(record.msg, dict) and hasattr(record, "_logger") and hasattr(record, "_name")):
        return record
    event = dict(record.msg)
    record = _formatting.copied(record)
    record.msg = pop_message(event)
    # `Logger.exception` sets the record's exception even if the call or a processor has removed the event's.
    exc_info = _exception(event.pop("exc_info", None), record)
    if not (exc_info and record.exc_info and exc_info[1] is record.exc_info[1]):
        record.exc_text = None
    record.exc_info = exc_info
    # A processor that renders the exception, and may mask it, replaces `exc_info` with `exception`.
    rendered = event.get("exception")
    if exc_info is None and isinstance(rendered, str) and "Traceback" in rendered:
        record.exc_text = event.pop("exception")
    if event.get("logger") == record.name:
        del event["logger"]
    setattr(record, "extra", event)
    return record


def pop_message(event: MutableMapping[str, Any]) -> Any:
    """Removes and returns an event's message."""
    for name in _MESSAGE_NAMES:
        if name in event:
            return event.pop(name)
    return ""


def _exception(exc_info: object, record: logging.LogRecord) -> Any:
    """Returns the triple that an event's `exc_info` stands for, or None."""
    if isinstance(exc_info, BaseException):
        return type(exc_info), exc_info, exc_info.__traceback__
    if not exc_info:
        return None
    triple = exc_info if isinstance(exc_info, tuple) else record.exc_info or sys.exc_info()
    return None if triple[0] is None else triple
