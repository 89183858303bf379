"""Recovers a record's fields from a formatter's line, for the option `follow.fields`.

The line is all that is known to be safe. So a value is kept only if the line has it unchanged, or if
it is an extra that the formatter has not read.
"""

from __future__ import annotations

import contextlib
import json
import re
import traceback
from collections.abc import Callable
from logging import LogRecord

from logdrive import _events, _formatting, _values

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from logdrive._reading import Reads

# The members of a JSON line that may hold its message, in this order.
_MESSAGE_NAMES = ("message", "msg", "event")
# structlog's own, which are never sent.
_INTERNAL_NAMES = ("_logger", "_name")
# What may stand between a name and its value.
_SEPARATORS = ("=", ": ", "': ", '": ')
_SCALARS = (str, int, float, bool, type(None))
_JSON_KINDS: dict[type, type] = {dict: _values.JsonObject, list: _values.JsonArray}

# A masked number must not be taken for a part of the line's time.
_remove_times = re.compile(r"(?:\d{4}-\d\d-\d\d[ T])?\d\d:\d\d:\d\d(?:[.,]\d+)?").sub
# Shorter words are too common to be secrets.
_find_words = re.compile(r"\w{4,}").findall


def of_line(given: LogRecord, line: str, reads: Reads | None, scan: Callable[[str], str] | None) -> LogRecord | None:
    """Returns the record to send in place of a line, or None if the line itself is to be sent.

    `reads` is None if something else may have masked the record too. `scan`
    applies the option `redact` to a text.
    """
    try:
        shown = _of_json(given, line, scan)
        return _of_text(given, line, reads, scan) if shown is None and reads is not None else shown
    except Exception:
        # The formatter may have left a record that cannot be formatted again, or a value's `repr` fails.
        return None


def of_message(given: LogRecord, scan: Callable[[str], str] | None) -> LogRecord | None:
    """Like `of_line`, where a plain formatter's line is the message. A JSON object's members join the extras."""
    members = _members(getattr(given, "message", None))
    if members is None:
        return None
    if scan is not None:
        members = _scanned(members, scan)

    record = _formatting.copied(given)
    message = _pop_message(members, None)
    if message is not None:
        record.msg, record.args = message, None

    own = vars(record).get("extra", {})
    vars(record)["extra"] = _kept_as_json(members) | (own if type(own) is dict else {"extra": own})
    return record


def _of_json(given: LogRecord, line: str, scan: Callable[[str], str] | None) -> LogRecord | None:
    """Returns a record that has only the members of a JSON object, or None for any other line."""
    own_message = getattr(given, "message", None) or given.getMessage()
    members = _members(line)
    if members is None:
        members = _members_behind_prefix(line, own_message)
    if members is None:
        return None

    message = _pop_message(members, own_message)
    if scan is not None:
        members, line, message = _scanned(members, scan), scan(line), message and scan(message)

    record = _formatting.copied(given)
    fields = vars(record)
    for name in fields.keys() - _formatting.STANDARD_FIELDS:
        del fields[name]

    fields.update(msg=line if message is None else message, args=None, stack_info=None)
    _take_trace(record, members, line)
    fields["extra"] = _kept_as_json(members)
    return record


def _of_text(given: LogRecord, line: str, reads: Reads, scan: Callable[[str], str] | None) -> LogRecord | None:
    """Returns a record without what the line may mask, or None unless the line has the message unchanged."""
    record = _formatting.copied(_events.unpacked(given))
    own_message = record.getMessage()
    message = _formatting.without_colours(own_message)
    if not message or message not in line:
        return None

    before, _, after = line.partition(message)
    hidden = _keep_shown_exception(record, line, after)
    if not _has_text(line, record.stack_info):
        record.stack_info = None
    _keep_safe_extras(record, _remove_times("", f"{before}\n{after}"), reads, hidden)

    if scan is not None:
        message = scan(message)
        record.exc_text = record.exc_text and scan(record.exc_text)
        fields = vars(record)
        fields.update({name: _scanned(fields[name], scan) for name in fields.keys() - _formatting.STANDARD_FIELDS})
    # Otherwise the record keeps its template.
    if message != own_message:
        record.msg, record.args = message, None
    return record


def _members(line: object) -> dict[str, Any] | None:
    if isinstance(line, str) and line.startswith("{"):
        with contextlib.suppress(ValueError, RecursionError):
            return dict(json.loads(line))
    return None


def _members_behind_prefix(line: str, message: str) -> dict[str, Any] | None:
    """Returns the object that ends a line, as after `@cee: `, unless it is only a part of a line of text."""
    prefix, brace, rest = line.partition("{")
    members = _members(brace + rest)
    if members is None or brace + rest in message:
        return None

    has_masked_message = len(prefix.split()) == 1 and message not in prefix and not members.keys().isdisjoint(_MESSAGE_NAMES)
    return members if has_masked_message or message in members.values() else None


def _kept_as_json(members: dict[str, Any]) -> dict[str, Any]:
    return {name: _JSON_KINDS[type(value)](value) if type(value) in _JSON_KINDS else value for name, value in members.items()}


def _scanned(value: Any, scan: Callable[[str], str]) -> Any:
    """A formatter may have renamed a listed field, or repeated its value."""
    if type(value) is dict:
        return {name: _scanned(member, scan) for name, member in value.items()}
    if type(value) is list:
        return [_scanned(member, scan) for member in value]

    text = scan(str(value))
    return value if text == str(value) else text


def _pop_message(members: dict[str, Any], known: object) -> str | None:
    """Removes and returns the member that is the message. `known` is the record's own."""
    names = [it for it in _MESSAGE_NAMES if type(members.get(it)) is str]
    equal = [it for it in (*names, *members) if known and members[it] == known]
    name = next(iter(equal + names), None)
    return None if name is None else str(members.pop(name))


def _take_trace(record: LogRecord, members: dict[str, Any], line: str) -> None:
    """Makes a member that has the unchanged traceback the record's exception. Otherwise only its type may stay."""
    traces = [it.strip() for it in _traces_of(record)]
    name = next((name for name, value in members.items() if type(value) is str and value.strip() in traces), None)
    record.exc_text = None if name is None else members.pop(name).strip()

    kind = record.exc_info and record.exc_info[0]
    is_named = kind and kind.__name__ in (record.exc_text or line)
    if kind and is_named and name is None:
        members.setdefault("exception.type", f"{kind.__module__}.{kind.__qualname__}")
    if not is_named or name is None:
        record.exc_info = None


def _traces_of(record: LogRecord) -> list[str]:
    """Returns the traceback that a formatter has left in the record, and the standard one."""
    traces = [record.exc_text] if record.exc_text else []
    if record.exc_info and record.exc_info[0]:
        traces.append("".join(traceback.format_exception(*record.exc_info)).rstrip("\n"))
    return traces


def _keep_shown_exception(record: LogRecord, line: str, after: str) -> list[str]:
    """Leaves a record its exception as the line has it, `after` the message. Returns what the line may mask."""
    traces = _traces_of(record)
    if not traces:
        return []

    kind, error, _ = record.exc_info or (None, None, None)
    is_named = kind is not None and kind.__name__ in after
    # If the line has changed the traceback, that usually starts on a line of its own.
    changed = after.partition("\n")[2].strip() or (after.strip() if is_named else "")
    record.exc_text = next((it for it in traces if _has_text(line, it)), changed) or None

    # `_exceptions` takes the message only if the text has it, but the type in any case.
    if kind is None or kind.__name__ not in (record.exc_text or ""):
        record.exc_info = None
    return [_formatting.text(error) if kind else traces[0]]


def _has_text(line: str, text: str | None) -> bool:
    """Ignores white space, because some formatters indent."""
    return bool(text) and " ".join(str(text).split()) in " ".join(line.split())


def _keep_safe_extras(record: LogRecord, rest: str, reads: Reads, hidden: list[str]) -> None:
    """`rest` is the line without its message, and `hidden` has the texts that it may mask."""
    fields = vars(record)
    extras = [(fields, name) for name in fields if name not in _formatting.STANDARD_FIELDS and name not in _INTERNAL_NAMES]
    # The entries of a dictionary named `extra` become attributes too.
    if type(fields.get("extra")) is dict:
        nested = fields["extra"] = fields["extra"].copy()
        extras = [it for it in extras if it[1] != "extra"] + [(nested, name) for name in nested]

    unread = []
    for owner, name in extras:
        is_read = reads.includes(str(name) if owner is fields else "extra")
        if not is_read and f"{name}=" not in rest:
            unread.append((owner, name))
        elif (text := _shown_text(rest, str(name), owner[name])) is None:
            value = owner.pop(name)
            hidden.append(_formatting.text(value))
            if (number := _shown_number(rest, str(name), value, reads)) is not None:
                owner[name] = number
        elif not _is_literal(owner[name]):
            # Its `repr` may mask what its `str` or its members show.
            owner[name] = text

    # Another extra may repeat a masked value.
    secrets = {word for text in hidden for word in _find_words(text) if word not in rest}
    for owner, name in unread if secrets else ():
        text = _formatting.text(owner[name])
        if any(it in text for it in secrets):
            del owner[name]


def _shown_text(rest: str, name: str, value: object) -> str | None:
    """Returns the text with which the line shows a value unchanged, or None. If it has the name, the value must follow."""
    labels = [name + it for it in _SEPARATORS if name + it in rest] or [""]
    text = _formatting.text(value)
    for shown in (text, repr(value), f'"{text}"'):
        if any(_has_whole(rest, label + shown) for label in labels):
            return shown
    return None


def _shown_number(rest: str, name: str, value: object, reads: Reads) -> str | None:
    """Returns a number as the line has it, if a format such as `%(name).2f` has padded or rounded it."""
    if type(value) not in (int, float):
        return None

    formats = "\n".join(reads.formats)
    texts = [f"%{it}" % value for it in re.findall(rf"%\({re.escape(name)}\)([-#0 +.\d]*[a-zA-Z])", formats)]
    texts += [format(value, it) for it in re.findall(rf"{{{re.escape(name)}:([^{{}}]*)}}", formats)]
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
