"""Tells the original methods of `logging` from replacements, which may be hiding data."""

from __future__ import annotations

import logging
import operator
from collections.abc import Callable
from types import FunctionType
from typing import NamedTuple

_FORMATTER_METHODS = ("format", "formatMessage", "formatException", "formatStack")
# What turns a record into text, as paths from the `logging` module.
_FORMATTING = (
    "Handler.format",
    *(f"Formatter.{name}" for name in _FORMATTER_METHODS),
    "PercentStyle.format",
    "PercentStyle._format",
)
# Stands for an original that had already been replaced. No attribute is identical to it.
_UNKNOWN = object()


class Originals(NamedTuple):
    """What the native `handle` skips. It takes its fast path only while all of it is unchanged."""

    # The name and function of each method of the handler.
    of_handler: list[tuple[str, object]]
    # The owner, name and value of each attribute of another object.
    of_others: list[tuple[object, str, object]]
    # The `__dict__` of the default formatter and its size, which a patched method increases.
    formatter_attributes: dict[str, object]
    formatter_attribute_count: int
    record_class: type[logging.LogRecord]


def of_fast_path(emit: Callable[..., None]) -> Originals | None:
    """Returns None if the default formatter was changed. `emit` is the handler's original method."""
    formatter = default_formatter()
    if not is_plain(formatter):
        return None
    inherited = [(name, _original(logging.Handler, name)) for name in ("filter", "acquire", "release", "format")]
    of_others: list[tuple[object, str, object]] = [(logging, "_defaultFormatter", formatter)]
    for path in ("Handler.handle", "LogRecord.getMessage", *_FORMATTING[1:]):
        class_name, name = path.split(".")
        owner = getattr(logging, class_name)
        of_others.append((owner, name, _original(owner, name)))
    return Originals([("emit", emit), *inherited], of_others, vars(formatter), len(vars(formatter)), logging.LogRecord)


def default_formatter() -> logging.Formatter:
    """Returns the formatter of handlers that have none."""
    formatter: logging.Formatter = getattr(logging, "_defaultFormatter")
    return formatter


def is_plain(formatter: logging.Formatter) -> bool:
    """Returns whether the original `logging.Formatter` outputs only the message and traceback."""
    return _is_standard_formatter(formatter) and formatter._fmt == "%(message)s"


def has_custom_format(handler: logging.Handler) -> bool:
    """Returns whether the application's code takes part in `handler.format`."""
    if getattr(handler.format, "__func__", None) is not logging.Handler.format:
        return True
    if not _is_standard_formatter(handler.formatter or default_formatter()):
        return True
    methods = _formatting_methods(logging)
    # The comparison is only a shortcut: the methods may have been patched during the import.
    return not (all(map(operator.is_, methods, _AT_IMPORT)) or all(map(_is_original, methods)))


def _is_standard_formatter(formatter: logging.Formatter) -> bool:
    return type(formatter) is logging.Formatter and vars(formatter).keys().isdisjoint(_FORMATTER_METHODS)


def _is_original(method: object) -> bool:
    # `functools.wraps` copies the name and module, and a proxy forwards every attribute.
    return type(method) is FunctionType and method.__globals__ is vars(logging)


def _original(owner: object, name: str) -> object:
    method = getattr(owner, name, None)
    return method if _is_original(method) else _UNKNOWN


_formatting_methods = operator.attrgetter(*_FORMATTING)
_AT_IMPORT = [method if _is_original(method) else _UNKNOWN for method in _formatting_methods(logging)]
