"""Observes whether a handler passes its record to loguru, or from loguru to `logging`.

The other side then decides what the log shows. For loguru, its finished lines tell that, because
they follow its levels, `disable`, patchers, filters and formats, none of which may run twice.
"""

from __future__ import annotations

import contextlib
import re
import sys
import traceback
from collections.abc import Callable
from contextvars import ContextVar
from logging import LogRecord
from types import FrameType

from logdrive import _formatting, _libraries, _loguru_format, _loguru_levels, _patches, _roles

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Not by thread, because greenlets share one.
_current: ContextVar[Passage | None] = ContextVar("logdrive_passage", default=None)
# The classes of handlers that have been seen to pass a record on (True), or only to keep theirs (False).
_classes: dict[type, bool] = {}
# The private parts of loguru that this version lacks.
_missing: set[str] = set()


class Passage:
    """Lasts while a handler has a record."""

    def __init__(self, handler: Any, record: LogRecord) -> None:
        self._handler = handler
        self._record = record
        self._is_passed_on = False
        # Whether a sink of loguru has passed the message back to `logging`.
        self._has_returned = False
        # The handler of loguru, the text and loguru's record of each line.
        self._lines: list[tuple[Any, str, dict[str, Any]]] = []
        self._token = _current.set(self)

    def note_call(self, method: FrameType) -> None:
        """Takes the frame of loguru's method. A handler's own diagnostics have a fixed level and another text."""
        texts = (it for it in _arguments_of(method) if isinstance(it, str))
        if method.f_code.co_name == "log" or any(self._record.getMessage() in it for it in texts):
            self._is_passed_on = True

    def note_line(self, text: str, event: dict[str, Any]) -> None:
        """Takes a line that loguru is about to give to a sink."""
        self._lines.append((_loguru_format.calling_object("loguru._handler"), text, event))

    def note_record(self, record: LogRecord) -> None:
        """Takes a record that another handler gets meanwhile. A sink's own diagnostics have another text."""
        if any(event["message"] in record.getMessage() for _, _, event in self._lines):
            self._has_returned = True

    def end(self, is_accepted: bool, is_formatted: bool) -> bool:
        """Returns whether the handler has passed the record on."""
        _current.reset(self._token)
        if "_log" in _missing and not is_formatted:
            self._is_passed_on = True
        is_passed_on = self._is_passed_on or (not is_formatted and _propagates(self._handler))

        kind = type(self._handler)
        if is_accepted and len(_classes) < _roles.CLASSES_MAX:
            _classes[kind] = is_passed_on or _classes.get(kind, False)
        return is_passed_on

    def is_left_to_loguru(self, address: str) -> bool:
        """Returns whether loguru has hidden the record, or a sink takes it to `logging` or to this address."""
        if not self._is_passed_on or self._has_returned:
            return True
        if not self._lines:
            return not _missing
        return any(_leads_to(address, handler) for handler, _, _ in self._lines)

    def has_shown_message(self) -> bool:
        """Returns whether loguru has written the message unchanged, and no sink is meant to send it."""
        sinks = _loguru_levels.sinks()
        if _missing or not sinks or any(map(_libraries.is_followed, sinks)):
            return False

        # A line of JSON has the whole message, but escaped.
        texts = (event["message"] if handler._serialize else text for handler, text, event in self._lines)
        message = self._record.getMessage()
        return any(message in it for it in texts)

    def has_kept_details(self) -> bool:
        """Returns whether loguru has written the record's exception, and has changed neither that nor an extra."""
        _, _, event = self._lines[-1]
        error = (self._record.exc_info or (None, None))[1]
        if error is not None:
            is_same = error is getattr(event["exception"], "value", None)
            is_written = any(_has_exception(*line, error) for line in self._lines)
            if not (is_same and is_written):
                return False

        fields = vars(self._record)
        extras = fields.keys() - _formatting.STANDARD_FIELDS
        return all(fields[name] is value for name, value in event["extra"].items() if name in extras)


def is_under_way() -> bool:
    """Returns whether the current call of loguru is for a record of `logging`."""
    passage = _current.get()
    return passage is not None and passage._is_passed_on


def note_record(record: LogRecord) -> None:
    """Notes that a handler of `logging` has a record."""
    passage = _current.get()
    if passage is not None:
        # The record's arguments may not match its template.
        with contextlib.suppress(Exception):
            passage.note_record(record)


def is_possible() -> bool:
    """Returns whether the program has imported loguru."""
    return "loguru" in sys.modules


def is_unlikely(handler: Any) -> bool:
    """Returns whether handlers of this class have kept all their records so far."""
    return not is_possible() or _classes.get(type(handler)) is False


def watch(logger_class: type, observe_all: Callable[[], None]) -> None:
    """Notices each call of loguru, also one that it then filters, and each line that it writes.

    After `observe_all`, the next record must reach `note_record`.
    """
    if "_log" in vars(logger_class):
        _patches.LOGURU_LOG.install(logger_class, "_log", _Lookup(vars(logger_class)["_log"]))
    else:
        _missing.add("_log")

    # loguru sets the attribute `record` of each finished line.
    def set_attribute(line: str, name: str, value: Any) -> None:
        str.__setattr__(line, name, value)
        passage = _current.get()
        if name == "record" and passage is not None and passage._is_passed_on:
            passage.note_line(line, value)
            observe_all()

    line_class = getattr(sys.modules.get("loguru._handler"), "Message", None)
    if hasattr(line_class, "record"):
        _patches.LOGURU_LINE.install(line_class, "__setattr__", set_attribute)
    else:
        _missing.add("Message")


class _Lookup:
    """Notices that a method is looked up. A wrapper would add a frame, which loguru would take for its caller."""

    def __init__(self, function: Any) -> None:
        self._function = function

    def __get__(self, logger: object, kind: type | None = None) -> Any:
        passage = _current.get()
        if passage is not None:
            # The record's arguments may not match its template.
            with contextlib.suppress(Exception):
                passage.note_call(sys._getframe(1))
        return self._function.__get__(logger, kind)

    def __call__(self, *arguments: Any, **keywords: Any) -> Any:
        """`unittest.mock` takes this object from the class, and imitates only a callable one as a method."""
        return self._function(*arguments, **keywords)


def _arguments_of(frame: FrameType) -> list[object]:
    values = list(frame.f_locals.values())
    return values + [member for it in values if type(it) is tuple for member in it]


def _has_exception(handler: Any, text: str, event: dict[str, Any], error: BaseException) -> bool:
    """Returns whether a line of loguru shows the exception and its causes unmasked."""
    # loguru itself appends the exception to a format that is no function.
    if not handler._is_formatter_dynamic:
        return True

    beside_message = text.replace(event["message"], "", 1)
    without_frames = "".join(traceback.format_exception(error, limit=0))
    # Colours, indentation and JSON's escapes come between the words.
    return _has_in_order(beside_message, re.findall(r"\w+", without_frames))


def _has_in_order(text: str, words: list[str]) -> bool:
    position = 0
    for word in words:
        start = text.find(word, position)
        if start < 0:
            return False
        position = start + len(word)
    return True


def _leads_to(address: str, handler: Any) -> bool:
    """Returns whether a handler of loguru visibly writes to `logging`, or to logdrive without naming only other addresses."""
    addresses = getattr(_loguru_levels.target_of(handler), "_addresses", None)
    return address in addresses if addresses else _libraries.is_followed(handler._sink)


def _propagates(handler: Any) -> bool:
    """Returns whether a sink of loguru calls a logger. No patch sees that if the logger's handlers all decline."""
    names = set(getattr(getattr(handler.emit, "__code__", None), "co_names", ()))
    if "handle" not in names and not names.issuperset(("getLogger", "log")):
        return False
    return any(getattr(sink, "_handler", None) is handler for sink in _loguru_levels.sinks())
