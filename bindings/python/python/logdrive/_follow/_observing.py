"""Observes `logging.Handler.handle`, and decides which records go to the follower, and in which form.

`_begin` runs before each call and returns what runs after it. Neither raises an `Exception`.
"""

from __future__ import annotations

import contextlib
import logging
import re
import sys
from collections.abc import Callable
from functools import partial
from logging import Formatter, Logger, LogRecord, root

from logdrive import _native
from logdrive._base import _creation, _formatting, _patches, _records
from logdrive._follow import _lines, _passing, _sent, _uncaught
from logdrive._follow._output import Output
from logdrive._follow._shown import Extras
from logdrive._frameworks import _originals, _presence, _roles
from logdrive._frameworks._roles import FORWARDER, OF_LOG, OURS, TOOL, WRITER

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Protocol

    class _Follower(Protocol):
        """What this module needs of a `logdrive.Follower`."""

        _address: str
        _is_inherited: bool
        _output: Output | None

        def _try_open(self) -> Output | None: ...

    # Its arguments are the handler, the record and the result of `handle`. If the native `Observer` has claimed
    # the record for a result of `_begin_writer`, the follower's handler comes after them.
    _Finish = Callable[..., None]

_FORMATTER_ATTRIBUTES = ("_style", "_fmt", "datefmt")
_lacks_methods = frozenset(_originals.FORMATTER_METHODS).isdisjoint
_find_message = re.compile(r"%\(message\)|[{$]message\b").search

follower: _Follower | None = None
# The follower's handler, by each class of usual writers that has had a record.
_outputs: dict[type, object] = {}


class Shortcut:
    """Lets the native `Observer` skip `_begin` for a usual writer, and `_send` too if its formatter is plain."""

    def __init__(self) -> None:
        self.outputs = _outputs
        # While this returns a line, `_begin` must see the records.
        self.current_line = _passing.current_line.get
        # It has `last_value` before Python calls `sys.excepthook`, whose records `_begin` must see.
        self.sys_variables = vars(sys)
        # What must be unchanged in the handler and its formatter.
        self.format = _originals.STANDARD_FORMAT
        self.formatter_class = Formatter
        # While its `__dict__` has this size, a formatter has none of these methods there.
        self.formatter_attribute_count = len(_FORMATTER_ATTRIBUTES)
        self.formatter_methods = [sys.intern(it) for it in _originals.FORMATTER_METHODS]
        # The table of records, and what sends one that has notes of `_sent` there.
        self.records = _records.table
        self.send = _send_plain
        self.watch = _begin_writer


def start(new: _Follower) -> None:
    """Sends to this follower from now on."""
    global follower
    follower = new
    _presence.is_following = True
    _outputs.clear()
    if not _patches.HANDLE.is_installed(logging.Handler, "handle"):
        observer = _native.Observer(logging.Handler.handle, _begin, Shortcut())
        _patches.HANDLE.install(logging.Handler, "handle", observer)


def stop() -> None:
    """Sends nothing more. The hook stays in place if it has been wrapped in turn."""
    global follower
    follower = None
    _presence.is_following = False
    _outputs.clear()
    _patches.HANDLE.remove(logging.Handler, "handle")


def withdraw_shortcut() -> None:
    """Has the next records pass through `_begin`."""
    _outputs.clear()


def current_output() -> Output | None:
    """Returns the follower's handler, which opens if it has not."""
    current = follower
    return None if current is None else current._output or current._try_open()


def _begin(handler: Any, record: LogRecord) -> _Finish | None:
    """Returns None if the handler is to be skipped."""
    try:
        if follower is None:
            return _ignore

        role = _roles.of(handler)
        error = record.exc_info[1] if record.exc_info else None
        if role is not TOOL:
            _uncaught.note_record(error)
        elif error is not None:
            _uncaught.note_logged(error)
        if (line := _passing.current_line.get()) and role in OF_LOG:
            line.note_record(record)

        if role is FORWARDER:
            return _begin_forwarding(handler, record)
        if role is OURS and _is_sent_by(handler, record):
            # It is behind a queue if the record has been sent. Its other destinations still need it.
            return _ignore if _sent.leave(record) or len(handler._addresses) > 1 else None
        if _leaves_to_parent(handler) or (role is not WRITER and not _is_writing(handler, role, record)):
            return _ignore
        if _presence.has_our_handlers and any(_is_sent_by(it, record) for it in _handlers_beside(handler, record)):
            return _ignore
        if role is OURS and (handler._redacts or _originals.has_custom_format(handler)):
            return _begin_ours(handler)

        finish = _begin_writer(handler, record)
        if role is WRITER and _may_pass_on(handler):
            return partial(_finish_unless_passed_on, finish, _passing.Passage(handler, record))
        if role is WRITER and not _presence.has_our_handlers:
            _offer_shortcut(type(handler))
        return finish
    except Exception:
        return _for_unusual(handler)


def _begin_writer(handler: Any, record: LogRecord) -> _Finish:
    try:
        if _shows_message(handler):
            return _send_plain
        return partial(_send_watched, _lines.Watch(handler, record))
    except Exception:
        return _for_unusual(handler)


def _for_unusual(handler: Any) -> _Finish:
    """If the handler or the record is unusual, only its own line is known to be safe."""
    return partial(_send, lambda it: handler.format(_formatting.copied(it)), Extras.SHOWN)


def _begin_ours(handler: Any) -> _Finish:
    """A `logdrive.Handler` for another address may mask a record too."""
    # An extra that its `redact` lists need not be in its line.
    extras = Extras.SHOWN if handler._redacts else Extras.ON_REQUEST
    return partial(_send, lambda it: handler._redacted_line(_formatting.copied(it), handler.format), extras)


def _leaves_to_parent(handler: Any) -> bool:
    """The socket of a worker usually leads to its parent, whose handlers may mask the record, and which follows."""
    current = follower
    return current is not None and current._is_inherited and _roles.pickles(handler)


def _shows_message(handler: Any) -> bool:
    """Returns whether a handler's line has the message and the exception as they are."""
    # The follower's handler notices a patch of the class `Formatter` itself.
    formatter = handler.formatter
    is_plain = formatter is None or (type(formatter) is Formatter and _lacks_methods(vars(formatter)) and _find_message(formatter._fmt or ""))
    return bool(is_plain) and getattr(_lines.format_of(handler), "__func__", None) is _originals.STANDARD_FORMAT


def _may_pass_on(handler: Any) -> bool:
    """Returns whether the program has loguru, and a handler's `emit` or stream is its own."""
    if "loguru" not in sys.modules:
        return False

    stream = getattr(handler, "stream", None)
    is_standard = getattr(handler.emit, "__module__", None) in ("logging", "logging.handlers")
    return not is_standard or not (stream is None or _passing.is_file(stream))


def _is_sure_to_write(handler: Any) -> bool:
    return _roles.of(handler) is WRITER and not (handler.filters or _leaves_to_parent(handler) or _may_pass_on(handler))


def _offer_shortcut(kind: type) -> None:
    current = follower
    if current is not None and current._output is not None and len(_outputs) < _roles.CLASSES_MAX:
        _outputs[kind] = current._output

    # Another thread may have cleared the table meanwhile.
    if follower is not current or _presence.has_our_handlers or _uncaught.in_own_hook:
        _outputs.clear()


def _ignore(handler: Any, record: LogRecord, accepted: Any) -> None:
    pass


def _finish_unless_passed_on(finish: _Finish, passage: _passing.Passage, handler: Any, record: LogRecord, accepted: Any) -> None:
    passage.end()
    is_writer = passage.has_written or not passage.is_passed_on
    finish(handler, record, is_writer and accepted)


def _send_watched(watch: _lines.Watch, handler: Any, record: LogRecord, accepted: Any, claimed_for: Output | None = None) -> None:
    watch.end()
    _send(watch.line_of, Extras.ON_REQUEST, handler, record, accepted, claimed_for)


def _send_plain(handler: Any, record: LogRecord, accepted: Any, claimed_for: Output | None = None) -> None:
    # A formatter sets this attribute. A handler that has made no line leaves the record to a later one, which may mask it.
    if claimed_for or hasattr(record, "message") or not _has_later_writer(handler, record):
        _send(None, Extras.ON_REQUEST, handler, record, accepted, claimed_for)


def _has_later_writer(handler: Any, record: LogRecord) -> bool:
    # The handlers or the record may be unusual.
    with contextlib.suppress(Exception):
        handlers = _handlers_beside(handler, record)
        return any(it is not handler and _is_sure_to_write(it) for it in handlers[handlers.index(handler) :])
    return False


def _send(
    line_of: Callable[[LogRecord], object] | None,
    extras: Extras,
    handler: Any,
    record: LogRecord,
    accepted: Any,
    claimed_for: Output | None = None,
) -> None:
    """Sends a record that a handler has accepted, unless an earlier handler has written it.

    `line_of` is None for a plain formatter.
    """
    output = claimed_for or (_output_for(record) if accepted else None)
    if output is None:
        return

    # A filter may return another record.
    written = accepted if isinstance(accepted, LogRecord) else record
    try:
        if not claimed_for and not _sent.claim(handler, record):
            return
        if not claimed_for and _sent.is_masked(record):
            line_of = line_of or _default_line
            extras = Extras.SHOWN

        if line_of is None:
            output.send_plain(written, handler)
        else:
            output.send_line(written, line_of(written), getattr(handler.formatter, "_fmt", ""), extras)
    except Exception:
        output.fail(record)


def _default_line(record: LogRecord) -> str:
    return _originals.default_formatter().format(_formatting.copied(record))


def _output_for(record: LogRecord) -> Output | None:
    """Returns the follower's handler. If that opens only now, the record still gets its span."""
    output = current_output()
    created = getattr(record, "created", None)
    if output is not None and type(created) is float and created <= output.opened_at:
        # Any object can be passed as a record.
        with contextlib.suppress(AttributeError):
            _creation.remember_late(record)
    return output


def _is_writing(handler: Any, role: str, record: LogRecord) -> bool:
    """Returns whether a handler that is no plain writer makes the program's log of this record."""
    if role is OURS:
        return _is_enabled(handler, record)

    # At any level, because the console's own level is meant to hide the record.
    handlers = _handlers_beside(handler, record, logging.CRITICAL)
    return role is TOOL and bool(handlers) and not any(_roles.of(it) in OF_LOG for it in handlers)


def _is_sent_by(handler: Any, record: LogRecord) -> bool:
    """Returns whether this is a `logdrive.Handler` that takes the record to the follower's address."""
    current = follower
    is_ours = isinstance(handler, _native.RecordHandler)
    return is_ours and current is not None and current._address in handler._addresses and _is_enabled(handler, record)


def _is_enabled(ours: Any, record: LogRecord) -> bool:
    return bool(ours.target.is_enabled(record.levelno))


def _handlers_beside(handler: Any, record: LogRecord, level: int | None = None) -> list[Any]:
    """Returns the handlers of the record's logger, or none if `handler` has got the record in another way."""
    logger = root if record.name == root.name else root.manager.loggerDict.get(record.name)
    if not isinstance(logger, Logger):
        return []

    handlers = _roles.handlers_of(logger, record.levelno if level is None else level)
    return handlers if handler in handlers else []


def _begin_forwarding(handler: Any, record: LogRecord) -> _Finish:
    """Tells the follower behind a queue if this process sends the record, or if the formatter may mask it."""
    # Behind the queue, the record's span is no longer the current one.
    _output_for(record)

    time = record.relativeCreated
    may_mask = hasattr(handler, "prepare") and not _shows_message(handler)
    if may_mask:
        _sent.note_masked(time)

    # Only there is the other process sure to have logdrive, which unpickles the mark.
    if not type(getattr(handler, "queue", None)).__module__.startswith("multiprocessing."):
        return _ignore

    others = _handlers_beside(handler, record)
    is_certain = any(_is_sure_to_write(it) or _is_sent_by(it, record) for it in others)
    if is_certain or _sent.has(record):
        record.relativeCreated = _sent.for_queue(_sent.MarkedTime, time, handler.queue)
    elif may_mask:
        record.relativeCreated = _sent.for_queue(_sent.MaskedTime, time, handler.queue)
    return lambda *_: setattr(record, "relativeCreated", time)


_presence.on_new_handler.append(withdraw_shortcut)
