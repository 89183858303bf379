"""Translates a plain `logging.Formatter` into the parts of a line, which the core puts together.

The bytes are the formatter's. Only the commonest conversions are translated; for any other, the
native module calls Python's own operator on that one value. It also checks, for each record, that
nothing has changed which the translation has read.

The formatter itself runs for a subclass, a patched method, a custom `converter`, an encoding other
than UTF-8, and a record with a traceback. A change to the formatter applies from the next record.
"""

from __future__ import annotations

import functools
import logging
import re
import string
import sys
import time
from collections.abc import Callable, Iterator

from logdrive._base import _formatting
from logdrive._frameworks import _fields, _originals

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# The core's limits, of which the latter stands for no limit.
_FIELDS_MAX = 32
_WIDTH_MAX = 0xFFFF
_PERCENT = r"%%|%\(([^()]*)\)([-#0 +]*)(\d*)(\.\d*)?[hlL]?([diouxXeEfFgGcrsa])|%"
_BRACE_SPEC = r"([<>]|0)?([1-9]\d*)?(?:\.(\d+))?([sd]?)"
_NUMBERS = ("levelno", "lineno", "process", "thread")
_SCALARS = (str, int, float, bool, type(None))
_CHANGED = "the formatter of its logdrive.Handler is customized"


class _Untranslatable(Exception):
    """Its text is a clause about a logger with this formatter."""


class Field:
    """A placeholder, as the native `Field` reads it."""

    def __init__(self, name: str, convert: Callable[[Any], str]) -> None:
        self.name = sys.intern(name)
        # Makes the text of any value. The core does so instead for the types that it `takes`.
        self.convert = convert
        self.takes_text = self.takes_integer = self.takes_float = False
        self.width_min, self.width_max = 0, _WIDTH_MAX
        # One of "before", "after" and "zeros".
        self.padding = "before"
        # Where a call without a record finds the value, and a function that computes it from there.
        self.source, self.compute = _source_of(name)
        # The formatter's default, in a tuple, or nothing.
        self.default: tuple[object, ...] = ()

    def fit(self, width: str | None, precision: str | None, padding: str) -> None:
        self.width_min = int(width or 0)
        self.width_max = _WIDTH_MAX if precision is None else int(precision or 0)
        self.padding = padding
        if self.width_min >= _WIDTH_MAX or (precision and self.width_max >= _WIDTH_MAX):
            raise _Untranslatable("its format has a very wide field")


class Translation:
    """A handler's formatter, as the native `Format` reads it."""

    def __init__(self, handler: Any) -> None:
        self.formatter = handler.formatter
        self.terminator = handler.terminator
        # Dictionaries with all their values, and single entries. A missing entry has no value.
        self.snapshots: list[tuple[dict[Any, Any], list[tuple[Any, Any]]]] = []
        self.entries: list[tuple[dict[str, Any], str, tuple[Any, ...]]] = []
        # The entries that see a whole record, apart from those that the handler checks itself.
        self.methods: list[tuple[dict[str, Any], str, tuple[Any, ...]]] = []
        # Each object whose class matters, with that class.
        self.classes: list[tuple[object, type]] = []
        # The constant texts before, between and after the fields.
        self.texts = [""]
        self.fields: list[Field] = []
        # Returns the texts before and after the milliseconds for a Unix second, or the one text.
        self.format_second: Callable[[int], list[str]] | None = None
        # Whether the record's message stays as it is, so that only files and streams get the line.
        self.keeps_message = handler._keeps_message
        self.obstacle: str | None = None
        try:
            self._translate(handler)
        except _Untranslatable as reason:
            self.obstacle = str(reason)
        except Exception:
            # A private name of `logging` is missing, or the format is invalid.
            self.obstacle = _CHANGED

    def _translate(self, handler: Any) -> None:
        formatter = self.formatter
        style = formatter._style
        self._watch(formatter, *_originals.FORMATTER_METHODS, "usesTime", "formatTime")
        self._watch(style, "format", "_format", "usesTime")
        defaults = style._defaults or {}
        if type(defaults) is not dict or not all(type(value) in _SCALARS for value in defaults.values()):
            raise _Untranslatable("its format has a default that is not a scalar")
        self._watch_all(defaults)
        if not _originals.is_framework_code(formatter) or type(self.terminator) is not str:
            raise _Untranslatable(_CHANGED)
        if not handler._writes_utf8:
            raise _Untranslatable("its logdrive.Handler has an encoding other than UTF-8")
        for part in self._parts(style):
            if isinstance(part, str):
                self.texts[-1] += part
                continue
            if part.source == "extra" and handler.target._is_partly_redacted(part.name):
                raise _Untranslatable("its format shows a redacted name")
            part.default = (defaults[part.name],) if part.name in defaults else ()
            self.fields.append(part)
            self.texts.append("")
        names = {field.name for field in self.fields}
        if "levelname" in names:
            self._watch_function(logging, "getLevelName", _GET_LEVEL_NAME)
        if "asctime" in names:
            self._translate_time(formatter)
        if formatter.usesTime() != ("asctime" in names) or len(self.fields) > _FIELDS_MAX:
            raise _Untranslatable("its format is unusual")
        # A lone surrogate raises.
        "".join([*self.texts, self.terminator]).encode()

    def _parts(self, style: Any) -> Iterator[str | Field]:
        if type(style) is logging.PercentStyle:
            return _of_percent(style._fmt)
        if type(style) is logging.StrFormatStyle:
            return _of_braces(style._fmt)
        self._watch(style._tpl, "substitute", "pattern")
        if type(style._tpl) is not string.Template or "substitute" in vars(style._tpl) or not _is_of_string(style._tpl):
            raise _Untranslatable(_CHANGED)
        return _of_template(style._tpl)

    def _translate_time(self, formatter: Any) -> None:
        self._watch_entries(_originals.namespace(logging.Formatter), "converter", "default_time_format", "default_msec_format")
        # `time.tzset` replaces `tzname`.
        self._watch_entries(vars(time), "tzname", "strftime")
        self._watch_function(logging, "time", time)
        convert, strftime, pattern = formatter.converter, time.strftime, formatter.datefmt or formatter.default_time_format
        with_milliseconds = None if formatter.datefmt else formatter.default_msec_format
        around = re.fullmatch(r"%s([^%]*)%03d([^%]*)", with_milliseconds) if with_milliseconds else None
        if not all(map(_originals.is_of_time, (convert, strftime))) or (with_milliseconds and not around):
            raise _Untranslatable("its formatter has its own clock or format of milliseconds")

        def format_second(second: int) -> list[str]:
            text = strftime(pattern, convert(second))
            return [text + around[1], around[2]] if around else [text]

        self.format_second = format_second

    def _watch(self, owner: object, *names: str) -> None:
        """Watches an object's class, all its own attributes, and these of its class."""
        self.classes.append((owner, type(owner)))
        self._watch_all(vars(owner))
        for name in names:
            for base in type(owner).__mro__[:-1]:
                if f"{base.__name__}.{name}" not in _originals.FORMATTING:
                    watched = self.entries if name in ("usesTime", "formatTime") else self.methods
                    watched.append(_entry(_originals.namespace(base), name))
                if name in vars(base):
                    break

    def _watch_all(self, entries: dict[Any, Any]) -> None:
        self.snapshots.append((entries, list(entries.items())))

    def _watch_entries(self, entries: dict[str, Any], *names: str) -> None:
        self.entries += [_entry(entries, name) for name in names]

    def _watch_function(self, module: object, name: str, original: object) -> None:
        self._watch_entries(vars(module), name)
        if getattr(module, name) is not original:
            raise _Untranslatable(f"`logging.{name}` is patched")


def _entry(entries: dict[str, Any], name: str) -> tuple[dict[str, Any], str, tuple[Any, ...]]:
    return entries, sys.intern(name), (entries[name],) if name in entries else ()


def _of_percent(pattern: str) -> Iterator[str | Field]:
    end = 0
    for match in re.finditer(_PERCENT, pattern, re.ASCII):
        yield pattern[end : match.start()]
        end = match.end()
        if match[0] == "%%":
            yield "%"
            continue
        name, flags, width, precision, kind = match.groups()
        if name is None:
            raise _Untranslatable("its format has a placeholder without a name")
        field = Field(name, functools.partial(_percent, "%" + match[0][len(name) + 3 :]))
        if kind == "s" and set(flags) <= {"-"}:
            field.takes_text = field.takes_integer = True
            field.fit(width, precision and precision[1:], "after" if flags else "before")
        elif kind in "diu" and set(flags) <= {"-", "0"} and precision is None:
            field.takes_integer = field.takes_float = True
            field.fit(width, None, "after" if "-" in flags else "zeros" if flags else "before")
        yield field
    yield pattern[end:]


def _percent(placeholder: str, value: object) -> str:
    return placeholder % (value,)


def _of_braces(pattern: str) -> Iterator[str | Field]:
    for text, name, spec, conversion in string.Formatter().parse(pattern):
        yield text
        if name is None:
            continue
        if not name.isidentifier() or "{" in (spec or ""):
            raise _Untranslatable("its format has a nested field, an attribute or an index")
        field = Field(name, ("{0" + (f"!{conversion}" if conversion else "") + f":{spec}}}").format)
        match = None if conversion else re.fullmatch(_BRACE_SPEC, spec or "", re.ASCII)
        if match is not None:
            align, width, precision, kind = match.groups()
            # By default, numbers and text are aligned differently.
            is_number = kind == "d" or align == "0" or (not kind and name in _NUMBERS)
            is_either = not kind and align != "0" and bool(align or not width)
            field.takes_text = is_either or not is_number
            field.takes_integer = (is_either or is_number) and precision is None and kind != "s"
            default = "before" if is_number else "after"
            field.fit(width, precision, {"<": "after", ">": "before", "0": "zeros"}.get(align, default))
        yield field


def _of_template(template: string.Template) -> Iterator[str | Field]:
    end = 0
    for match in template.pattern.finditer(template.template):
        yield template.template[end : match.start()]
        end = match.end()
        if match["escaped"]:
            yield "$"
            continue
        field = Field(match["named"] or match["braced"], str)
        field.takes_text = field.takes_integer = True
        yield field
    yield template.template[end:]


def _is_of_string(template: string.Template) -> bool:
    return getattr(type(template).substitute, "__globals__", None) is vars(string)


def _source_of(name: str) -> tuple[str, Any]:
    return _SOURCES.get(name) or ("record" if name in _formatting.STANDARD_FIELDS else "extra", None)


_GET_LEVEL_NAME = _originals.known(logging, "getLevelName")
# How `LogRecord` finds its fields. The others, such as `relativeCreated`, need a record.
_SOURCES: dict[str, tuple[str, Any]] = {
    "message": ("message", None),
    "asctime": ("time", None),
    "created": ("created", None),
    "msecs": ("milliseconds", None),
    "name": ("logger", None),
    "levelno": ("level", None),
    # Only the standard levels get here, and the dictionary is much faster than the function.
    "levelname": ("level", getattr(getattr(logging, "_levelToName", None), "get", _GET_LEVEL_NAME)),
    "pathname": ("file", None),
    "filename": ("file", _fields.filename),
    "module": ("file", _fields.module),
    "lineno": ("line", None),
    "funcName": ("function", None),
    "process": ("nothing", _fields.process),
    "processName": ("nothing", _fields.process_name),
    "thread": ("nothing", _fields.thread),
    "threadName": ("nothing", _fields.thread_name),
}
