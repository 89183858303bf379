"""Exceptions and stacks as attributes, named as in OpenTelemetry's conventions."""

from __future__ import annotations

import logging
import sys
import traceback
from types import TracebackType

from logdrive._base import _formatting

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

ExceptionInfo = tuple[type[BaseException] | None, BaseException | None, TracebackType | None]


def of_info(info: ExceptionInfo, text: str | None = None) -> dict[str, str]:
    """The attributes of an `exc_info` triple; none of an empty one. `text` is its traceback, if known."""
    kind, error, trace = info
    if kind is None:
        return {}
    return described(kind, error, text or "".join(traceback.format_exception(kind, error, trace)).rstrip("\n"))


def described(kind: type[BaseException] | None, error: BaseException | None, trace: str) -> dict[str, str]:
    """Returns the attributes of an exception whose traceback is already formatted."""
    if kind is None:
        return {}
    return {
        "exception.type": f"{kind.__module__}.{kind.__qualname__}",
        "exception.message": _formatting.text(error),
        "exception.stacktrace": trace,
    }


def of_argument(argument: bool | BaseException | ExceptionInfo | None, text: str | None = None) -> dict[str, str]:
    """The attributes of what callers pass as `exc_info`: whether, an exception, or a triple."""
    if isinstance(argument, BaseException):
        return of_info((type(argument), argument, argument.__traceback__), text)
    if isinstance(argument, tuple):
        return of_info(argument, text)
    return of_info(sys.exc_info(), text) if argument else {}


def of_record(record: logging.LogRecord, text: str | None, is_line: bool) -> dict[str, Any]:
    """The attributes of a record's exception, or of its text where only that was kept, and of its
    stack; no trace that is already in `text`. A whole line that has it gets no type and message either."""
    attributes: dict[str, Any] = {}
    if record.exc_info:
        attributes.update(of_argument(record.exc_info, record.exc_text))
    if record.exc_text:
        # As in logging.Formatter, the text wins: a filter may have masked a secret in it.
        attributes["exception.stacktrace"] = record.exc_text
        if attributes.get("exception.message", "") not in record.exc_text:
            del attributes["exception.message"]
    if text and _has(text, record.exc_text or attributes.get("exception.stacktrace")):
        del attributes["exception.stacktrace"]
        if is_line:
            attributes.clear()
    if record.stack_info and not (text and _has(text, record.stack_info)):
        attributes["code.stacktrace"] = record.stack_info
    return attributes


def stack(level: int | None) -> str:
    """The stack of a direct log call, as logging writes it. `level` is its `stacklevel`: 1 is the
    caller.
    """
    frame, above = sys._getframe(1), (level or 1) - 1
    while above > 0 and frame.f_back is not None:
        frame, above = frame.f_back, above - 1
    return "Stack (most recent call last):\n" + "".join(traceback.format_stack(frame)).rstrip("\n")


def _has(text: str, trace: str | None) -> bool:
    """Whether a text has the trace in it, as it is or as a string of JSON."""
    if not trace:
        return False
    if trace in text:
        return True
    if "\\n" not in text and "\n" in trace:
        return False
    try:
        import json
    except ImportError:
        # The interpreter is shutting down.
        return False
    return any(json.dumps(trace, ensure_ascii=is_ascii)[1:-1] in text for is_ascii in (True, False))
