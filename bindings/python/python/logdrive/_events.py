"""Unpacks the event dictionaries that structlog passes through `logging`."""

from __future__ import annotations

import copy
import logging
import sys


def unpacked(record: logging.LogRecord) -> logging.LogRecord:
    """Returns a copy with the event as its message and the other keys as extras.

    A record that does not come from `ProcessorFormatter.wrap_for_formatter` is returned as it is.
    """
    if not (isinstance(record.msg, dict) and hasattr(record, "_logger") and hasattr(record, "_name")):
        return record
    event = dict(record.msg)
    record = copy.copy(record)
    record.msg = event.pop("event", "")
    # A processor that renders the exception, and may mask it, replaces `exc_info` with `exception`.
    if "exception" in event and "exc_info" not in event:
        record.exc_info = None
        if isinstance(event["exception"], str) and "Traceback" in event["exception"]:
            record.exc_text = event.pop("exception")
    exc_info = event.pop("exc_info", None)
    if isinstance(exc_info, BaseException):
        record.exc_info = (type(exc_info), exc_info, exc_info.__traceback__)
    elif isinstance(exc_info, tuple):
        record.exc_info = exc_info
    elif exc_info and not record.exc_info and sys.exc_info()[0] is not None:
        record.exc_info = sys.exc_info()
    if event.get("logger") == record.name:
        del event["logger"]
    setattr(record, "extra", event)
    return record
