"""Tells the original methods of `logging` from replacements, which may be hiding data."""

from __future__ import annotations

import gc
import logging
import operator
import sys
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
_TRACES = ("Formatter.formatException", "Formatter.formatStack")
# Stands for an original that had already been replaced. No attribute is identical to it.
_UNKNOWN = object()

# The dictionary, name and original value of an attribute of a class or module.
Attribute = tuple[dict[str, object], str, object]


class Originals(NamedTuple):
    """What the native `handle` skips. It takes its fast path only while all of it is unchanged."""

    # The name and function of each method of the handler that sees a record, and of the others.
    of_handler: list[tuple[str, object]]
    of_locking: list[tuple[str, object]]
    # What else sees every record, and what sees only those with a traceback.
    of_messages: list[Attribute]
    of_traces: list[Attribute]
    default_formatter: Attribute
    # The `__dict__` of the default formatter and its size, which a patched method increases.
    formatter_attributes: dict[str, object]
    formatter_attribute_count: int
    style_class: type[logging.PercentStyle]
    record_class: type[logging.LogRecord]


def of_fast_path(handle: Callable[..., object], emit: Callable[..., None]) -> Originals | None:
    """Returns None if the default formatter was changed. The arguments are the handler's original methods."""
    formatter = default_formatter()
    if not is_plain(formatter):
        return None
    of_messages = ("Handler.handle", "LogRecord.getMessage", *(path for path in _FORMATTING[1:] if path not in _TRACES))
    return Originals(
        of_handler=[("handle", handle), ("emit", emit), *methods(logging.Handler, "filter", "format")],
        of_locking=methods(logging.Handler, "acquire", "release"),
        of_messages=[attribute(path) for path in of_messages],
        of_traces=[attribute(path) for path in _TRACES],
        default_formatter=(vars(logging), "_defaultFormatter", formatter),
        formatter_attributes=vars(formatter),
        formatter_attribute_count=len(vars(formatter)),
        style_class=logging.PercentStyle,
        record_class=logging.LogRecord,
    )


def methods(owner: type, *names: str) -> list[tuple[str, object]]:
    """Returns the name and original function of each method."""
    return [(name, _original(owner, name)) for name in names]


def attribute(path: str) -> Attribute:
    """Describes the original method at a path such as `Handler.handle`."""
    class_name, name = path.split(".")
    owner = getattr(logging, class_name)
    # The dictionary behind the proxy. Reading it takes half the time of `getattr` on the class.
    namespace = next((it for it in gc.get_referents(vars(owner)) if isinstance(it, dict)), {})
    return namespace, sys.intern(name), _original(owner, name)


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
    current = _formatting_methods(logging)
    # The comparison is only a shortcut: the methods may have been patched during the import.
    return not (all(map(operator.is_, current, _AT_IMPORT)) or all(map(is_original, current)))


def _is_standard_formatter(formatter: logging.Formatter) -> bool:
    return type(formatter) is logging.Formatter and vars(formatter).keys().isdisjoint(_FORMATTER_METHODS)


def is_original(method: object) -> bool:
    # `functools.wraps` copies the name and module, and a proxy forwards every attribute.
    return type(method) is FunctionType and method.__globals__ is vars(logging)


def _original(owner: object, name: str) -> object:
    method = getattr(owner, name, None)
    return method if is_original(method) else _UNKNOWN


_formatting_methods = operator.attrgetter(*_FORMATTING)
_AT_IMPORT = [method if is_original(method) else _UNKNOWN for method in _formatting_methods(logging)]
