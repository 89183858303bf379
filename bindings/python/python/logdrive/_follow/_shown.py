"""Reduces a record to what a writer's line shows of it.

The line is all that is known to be safe. So a value is kept only if the line has it unchanged, or if
the user has asked for the other extras.
"""

from __future__ import annotations

import enum
import functools
import re
import traceback
from collections.abc import Callable, Iterator
from itertools import filterfalse
from logging import LogRecord

from logdrive._base import _exceptions, _formatting, _values
from logdrive._frameworks import _events

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    # The message, the attributes, and whether that message differs from the record's own.
    _Shown = tuple[str, dict[Any, Any], bool]

# The members of a JSON line that may hold its message, in this order.
_MESSAGE_NAMES = ("message", "msg", "event")
# What may stand between a name and its value.
_SEPARATORS = ("=", ": ", "': ", '":', '": ')
# Stands for an extra that the line lacks, because None is a value.
_ABSENT = object()
_SCALARS = (str, int, float, bool, type(None))
_JSON_KINDS: dict[type, type] = {dict: _values.JsonObject, list: _values.JsonArray}

# The fields that structlog and uvicorn add for their formatters are no extras either.
_is_standard = frozenset((*_formatting.STANDARD_FIELDS, "_logger", "_name", "color_message")).__contains__
# A masked number must not be taken for a part of the line's time.
_remove_times = re.compile(r"(?:\d{4}-\d\d-\d\d[ T])?\d\d:\d\d:\d\d(?:[.,]\d+)?").sub
# Shorter words are too common to be secrets.
_find_words = re.compile(r"\w{4,}").findall


class Extras(enum.Enum):
    """Which extras of a record may be sent."""

    SHOWN = 1
    # Also the others, with `extras=True` or `follow.fields`.
    ON_REQUEST = 2
    # The writer shows all beside its line.
    ALL = 3


def of_line(given: LogRecord, line: str, template: str, allowed: Extras) -> _Shown:
    """Returns what to send for a record's line. Raises if its message or the text of a value cannot be made.

    `template` is the formatter's format, if it has one.
    """
    record = given if type(given.msg) is str else _events.unpacked(given)
    own_message = record.getMessage()
    message = _formatting.without_colours(own_message) if "\x1b" in own_message else own_message
    has_trace = record.exc_info or record.exc_text or record.stack_info

    members = (_members(line) or _members_behind_prefix(line, message)) if "{" in line else None
    if members is not None:
        found = _pop_message(members, own_message)
        message = line if found is None else found
        rest = ""
        attributes = _take_trace(record, members, line) | members if has_trace else members
    elif message and message in line:
        before, _, after = line.partition(message)
        rest = f"{before}\n{after}"
        attributes = _shown_traces(record, line, after) if has_trace else {}
    else:
        message = rest = line
        attributes = {}

    # structlog renders a whole event, so a processor has removed what its line lacks.
    adds_others = allowed is not Extras.SHOWN and record is given
    extras = _extras_of(record) if rest or adds_others else {}
    if adds_others:
        attributes = _other_extras(record, extras, line, rest or line, template) | attributes

    mentions = rest + template
    for name, value in extras.items() if rest else ():
        # Most lines have no trace of most extras.
        is_mentioned = f"{name}" in mentions or f"{value!s}" in rest
        if is_mentioned and name not in attributes and (shown := _shown_value(rest, str(name), value, template)) is not _ABSENT:
            attributes[name] = shown
    return message, attributes, message != own_message


def of_message(record: LogRecord) -> _Shown | None:
    """Like `of_line`, where a plain formatter's line is the message. Returns None unless that is a JSON object."""
    line = getattr(record, "message", "")
    members = _members(line)
    if members is None:
        return None

    message = _pop_message(members, None)
    attributes = _extras_of(record) | _exceptions.of_record(record, None, False) | members
    return line if message is None else message, attributes, True


def scanned(value: Any, mask: Callable[[str], str]) -> Any:
    """Applies `mask` to the texts in a value. A formatter may have renamed a listed field, or repeated its value."""
    if type(value) in (dict, _values.JsonObject):
        return type(value)({name: scanned(member, mask) for name, member in value.items()})
    if type(value) in (list, _values.JsonArray):
        return type(value)(scanned(member, mask) for member in value)

    text = _formatting.text(value)
    masked = mask(text)
    return value if masked == text else masked


def _extras_of(record: LogRecord) -> dict[Any, Any]:
    """The entries of a dictionary named `extra`, as from loguru or structlog, count as extras too."""
    fields = record.__dict__
    extras = {}
    # A list, because another thread may be formatting the record, which adds fields.
    for name in list(filterfalse(_is_standard, fields)):
        extras[name] = fields[name]

    if type(extras.get("extra")) is dict:
        extras |= extras.pop("extra")
    return extras


def _new_decoder() -> Callable[[str], tuple[dict[str, Any], int]]:
    """Only a program that logs JSON pays for the import, which fails while the interpreter shuts down."""
    import json

    return json.JSONDecoder().raw_decode


_decoder: Callable[[], Callable[[str], tuple[dict[str, Any], int]]] = functools.cache(_new_decoder)


def _members(line: object) -> dict[str, Any] | None:
    if not isinstance(line, str) or not line.startswith("{"):
        return None

    try:
        members, end = _decoder()(line)
    except (ImportError, ValueError, RecursionError):
        return None
    if line[end:].strip():
        return None

    for name, value in members.items():
        if type(value) in _JSON_KINDS:
            members[name] = _JSON_KINDS[type(value)](value)
    return members


def _members_behind_prefix(line: str, message: str) -> dict[str, Any] | None:
    """Returns the object that ends a line, as after `@cee: `, unless it is only a part of a line of text."""
    prefix, brace, rest = line.partition("{")
    members = None if brace + rest in message else _members(brace + rest)
    if members is None:
        return None

    has_masked_message = len(prefix.split()) == 1 and message not in prefix and not members.keys().isdisjoint(_MESSAGE_NAMES)
    return members if has_masked_message or message in members.values() else None


def _pop_message(members: dict[str, Any], known: str | None) -> str | None:
    """Removes and returns the member that is the message. `known` is the record's own."""
    for name in (*_MESSAGE_NAMES, *members) if known else ():
        if members.get(name) == known:
            return str(members.pop(name))

    name = next((it for it in _MESSAGE_NAMES if type(members.get(it)) is str), "")
    return str(members.pop(name)) if name else None


def _take_trace(record: LogRecord, members: dict[str, Any], line: str) -> dict[str, str]:
    """Turns a member that has the unchanged traceback into the exception's attributes. Otherwise only its type may stay."""
    names = {value.strip(): name for name, value in members.items() if type(value) is str}
    trace = next((it for it in _traces_of(record) if it in names), None)
    if trace is not None:
        del members[names[trace]]
        return _described(record, trace)

    kind = record.exc_info and record.exc_info[0]
    return {"exception.type": f"{kind.__module__}.{kind.__qualname__}"} if kind and kind.__name__ in line else {}


def _traces_of(record: LogRecord) -> Iterator[str]:
    """Yields the traceback that a formatter has left in the record, and the standard one."""
    if record.exc_text:
        yield record.exc_text.strip()
    if record.exc_info and record.exc_info[0]:
        yield "".join(traceback.format_exception(*record.exc_info)).strip()


def _shown_traces(record: LogRecord, line: str, after: str) -> dict[str, Any]:
    """Returns the attributes of a record's stack if the line has that, and of its exception as the line has it, `after` the message."""
    attributes = {"code.stacktrace": record.stack_info} if _has_text(line, record.stack_info) else {}
    if not record.exc_info and not record.exc_text:
        return attributes

    kind = record.exc_info and record.exc_info[0]
    is_named = kind and kind.__name__ in after
    # If the line has changed the traceback, that usually starts on a line of its own.
    changed = after.partition("\n")[2].strip() or (after.strip() if is_named else "")
    trace = next((it for it in _traces_of(record) if _has_text(line, it)), changed)
    return _described(record, trace) | attributes if trace else attributes


def _described(record: LogRecord, trace: str) -> dict[str, str]:
    """Returns the attributes of a record's exception whose values are in this traceback."""
    kind, error, _ = record.exc_info or (None, None, None)
    if kind is None or kind.__name__ not in trace:
        return {"exception.stacktrace": trace}

    attributes = _exceptions.described(kind, error, trace)
    if attributes["exception.message"] not in trace:
        del attributes["exception.message"]
    return attributes


def _has_text(line: str, text: str | None) -> bool:
    """Ignores white space, because some formatters indent."""
    return bool(text and (text in line or " ".join(text.split()) in " ".join(line.split())))


def _other_extras(record: LogRecord, extras: dict[Any, Any], line: str, rest: str, template: str) -> dict[Any, Any]:
    """Returns the extras that neither the format nor the `rest` of the line names, and that repeat no masked word."""
    safe = {}
    others = [record.getMessage(), record.exc_info[1] if record.exc_info else record.exc_text]
    for name, value in extras.items():
        if not _is_named(str(name), rest, template):
            safe[name] = value
        else:
            others.append(value)

    secrets = {word for it in others if it is not None for word in _find_words(_formatting.text(it)) if word not in line}
    return {name: value for name, value in safe.items() if not any(it in _formatting.text(value) for it in secrets)}


def _is_named(name: str, rest: str, template: str) -> bool:
    is_in_template = name in template and re.search(rf"(?<!\w){re.escape(name)}(?!\w)", template)
    return bool(is_in_template or _labels_of(name, rest))


def _labels_of(name: str, rest: str) -> list[str]:
    return [name + it for it in _SEPARATORS if name + it in rest] if name in rest else []


def _shown_value(rest: str, name: str, value: object, template: str) -> object:
    """Returns an extra as the `rest` of the line shows it, or `_ABSENT`. If the line has its name, the value must follow."""
    text = str(value)
    if type(value) in _SCALARS and _has_whole(rest, f"{name}={text}"):
        return value

    if not text[:1].isalpha():
        rest = _remove_times("", rest)
    labels = _labels_of(name, rest)
    for shown in (text, repr(value), f'"{text}"'):
        for label in labels or [""]:
            if _has_whole(rest, label + shown):
                # Its `repr` may mask what its `str` or its members show.
                return value if _is_literal(value) else shown
    return _shown_number(rest, name, value, template) or _ABSENT


def _shown_number(rest: str, name: str, value: object, template: str) -> str | None:
    """Returns a number as the line has it, if a format such as `%(name).2f` has padded or rounded it."""
    if type(value) not in (int, float):
        return None

    texts = [f"%{it}" % value for it in re.findall(rf"%\({re.escape(name)}\)([-#0 +.\d]*[a-zA-Z])", template)]
    # loguru writes `{extra[name]:.2f}`.
    texts += [format(value, it) for it in re.findall(rf"[{{[]{re.escape(name)}]?:([^{{}}]*)}}", template)]
    return next((it.strip() for it in texts if _has_whole(rest, it.strip())), None)


def _has_whole(line: str, part: str) -> bool:
    """Returns whether `part` occurs other than within a longer word or number."""
    start = line.find(part) if part else -1
    while start >= 0:
        end = start + len(part)
        if not line[start - 1 : start].isalnum() and not line[end : end + 1].isalnum():
            return True
        start = line.find(part, start + 1)
    return False


def _is_literal(value: Any) -> bool:
    """Returns whether a value's text shows all of it."""
    if type(value) is dict:
        return all(map(_is_literal, (*value, *value.values())))
    if type(value) in (list, tuple):
        return all(map(_is_literal, value))
    return type(value) in _SCALARS
