"""Tells the original methods of `logging` from replacements, which may be hiding data."""

from __future__ import annotations

import gc
import logging
import operator
import os
import sys
import time
from collections.abc import Callable
from logging import Logger
from types import BuiltinFunctionType, FunctionType

from logdrive import _native

FORMATTER_METHODS = ("format", "formatMessage", "formatException", "formatStack")
# What turns a record into text, as paths from the `logging` module.
FORMATTING = (
    "Handler.format",
    *(f"Formatter.{name}" for name in FORMATTER_METHODS),
    "PercentStyle.format",
    "PercentStyle._format",
)
_HANDLER_METHODS = ("handle", "emit", "filter", "format", "acquire", "release")
_TRACES = ("Formatter.formatException", "Formatter.formatStack")
_STYLES = (logging.PercentStyle, logging.StrFormatStyle, logging.StringTemplateStyle)
# The modules whose handlers and formatters hide nothing of a record from later handlers.
_HARMLESS_MODULES = frozenset(("logging.handlers", "_pytest.logging", "django.utils.log"))
_SCALARS = (str, int, float, bool, type(None))
# Stands for an original that had already been replaced. No attribute is identical to it.
_UNKNOWN = object()

# The dictionary, name and original value of an attribute of a class or module.
Attribute = tuple[dict[str, object], str, object]


class Originals:
    """What the native `handle` skips. It takes its fast path only while all of it is unchanged.

    The arguments are a new handler and its original methods.
    """

    def __init__(self, handler: logging.Handler, handle: Callable[..., object], emit: Callable[..., None]) -> None:
        # While its `__dict__` has this size, it has no method there.
        self.handler_attribute_count = 0 if any(name in vars(handler) for name in _HANDLER_METHODS) else len(vars(handler))
        # The name and function of each method of the handler that sees a record, and of the others.
        self.of_handler = [("handle", handle), ("emit", emit), *methods(logging.Handler, "filter", "format")]
        self.of_locking = methods(logging.Handler, "acquire", "release")
        self.base_handle = attribute("Handler.handle")
        # What else sees every record, and what sees only those with a traceback.
        of_messages = ("LogRecord.getMessage", *(path for path in FORMATTING[1:] if path not in _TRACES))
        self.of_messages = [attribute(path) for path in of_messages]
        self.of_traces = [attribute(path) for path in _TRACES]
        formatter = default_formatter()
        self.default_formatter = (vars(logging), "_defaultFormatter", formatter)
        # The `__dict__` of the default formatter and its size, which a patched method increases.
        self.formatter_attributes = vars(formatter)
        self.formatter_attribute_count = len(vars(formatter))
        self.formatter_class = type(formatter)
        self.record_class = logging.LogRecord


class Bypass:
    """What a call without a `LogRecord` skips, besides the handler's own `Originals`."""

    def __init__(self) -> None:
        # The name and function of each method: those that see a record, and those that could drop one.
        self.of_making = methods(Logger, "makeRecord", "filter")
        self.of_dispatch = methods(Logger, "handle", "callHandlers")
        self.log_method = methods(Logger, "_log")
        self.find_caller = methods(Logger, "findCaller")
        self.of_finding = _of_finding()
        # The size of the `__dict__` of a logger that has no method there, not counting `manager`.
        self.logger_attribute_count = _LOGGER_ATTRIBUTE_COUNT
        self.of_null_handler = methods(logging.NullHandler, "handle")
        self.null_handler_class = logging.NullHandler
        self.record_class = logging.LogRecord
        self.record_init = attribute("LogRecord.__init__")
        self.logging_globals = vars(logging)
        self.get_frame = sys._getframe
        self.harmless_modules = _HARMLESS_MODULES
        self.function_class = FunctionType


def _of_finding() -> list[Attribute]:
    """Describes the variables of `logging` that `findCaller` uses."""
    variables = vars(logging)
    file = variables.get("_srcfile")
    is_own_file = file == os.path.normcase(logging.Filterer.__init__.__code__.co_filename)
    found: list[Attribute] = [(variables, name, known(logging, name)) for name in ("currentframe", "_is_internal_frame")]
    return [*found, (variables, "_srcfile", file if is_own_file else _UNKNOWN)]


def methods(owner: type, *names: str) -> list[tuple[str, object]]:
    """Returns the name and original function of each method."""
    return [(name, known(owner, name)) for name in names]


def attribute(path: str) -> Attribute:
    """Describes the original method at a path such as `Handler.handle`."""
    class_name, name = path.split(".")
    owner = getattr(logging, class_name)
    return namespace(owner), sys.intern(name), known(owner, name)


def namespace(owner: type) -> dict[str, object]:
    """Returns the dictionary behind `vars`. Reading it takes half the time of `getattr` on the class."""
    return next((it for it in gc.get_referents(vars(owner)) if isinstance(it, dict)), {})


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


def is_framework_code(formatter: logging.Formatter | None) -> bool:
    """Returns whether a formatter, if there is one, runs none of the application's code for a record."""
    if formatter is None:
        return True
    style = getattr(formatter, "_style", None)
    if not _is_standard_formatter(formatter) or type(style) not in _STYLES:
        return False
    of_formatter = [getattr(formatter, name) for name in ("usesTime", "formatTime")]
    of_style = [getattr(style, name, None) for name in ("usesTime", "format", "_format")]
    defaults = getattr(style, "_defaults", None) or {}
    return (
        all(is_original(getattr(method, "__func__", None)) for method in of_formatter + of_style)
        and (not formatter.usesTime() or is_of_time(formatter.converter))
        and type(defaults) is dict
        and all(type(value) in _SCALARS for value in defaults.values())
    )


def is_of_time(function: object) -> bool:
    """Returns whether this is an original function of the module `time`."""
    return type(function) is BuiltinFunctionType and function.__self__ is time


def _is_standard_formatter(formatter: logging.Formatter) -> bool:
    return type(formatter) is logging.Formatter and vars(formatter).keys().isdisjoint(FORMATTER_METHODS)


def is_original(method: object) -> bool:
    # `functools.wraps` copies the name and module, and a proxy forwards every attribute.
    return type(method) is FunctionType and method.__globals__ is vars(logging)


def known(owner: object, name: str) -> object:
    """Returns the original method, even if a patch is in force now that was not at import."""
    method = _KNOWN.get((owner, name)) or getattr(owner, name, None)
    if type(method) is _native.Accelerator:
        method = getattr(method, "__wrapped__")
    return method if is_original(method) else _UNKNOWN


_LOGGER_ATTRIBUTE_COUNT = len(vars(logging.root).keys() & {"filters", "name", "level", "parent", "propagate", "handlers", "disabled", "_cache"})
_KNOWN: dict[tuple[object, str], object] = {
    (owner, name): method
    for owner in (Logger, logging.LoggerAdapter, logging.LogRecord, logging.NullHandler, logging)
    for name, method in vars(owner).items()
    if is_original(method)
}
_formatting_methods = operator.attrgetter(*FORMATTING)
_AT_IMPORT = [method if is_original(method) else _UNKNOWN for method in _formatting_methods(logging)]
STANDARD_FORMAT = known(logging.Handler, "format")
