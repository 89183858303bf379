"""Gives the follower the first line that loguru finishes for each call.

That line has passed loguru's levels, `disable`, patchers, filter and format, none of which may run twice.
"""

from __future__ import annotations

import functools
import os
import sys
from collections.abc import Callable
from logging import LogRecord
from types import FrameType

from logdrive._base import (
    _creation,
    _exceptions,
    _formatting,
    _patches,
    _records,
    _requests,
    _trace,
)
from logdrive._follow import _observing, _passing, _sent, _uncaught
from logdrive._follow._passing import Line, current_line, current_passage
from logdrive._follow._shown import Extras
from logdrive._frameworks import _loguru_format, _masking, _roles
from logdrive._levels import _loguru_levels

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    # loguru's record.
    _Event = dict[str, Any]

_VERSION_WARNING = "the records of this version of loguru are not sent; add logdrive.loguru.Sink(url) as a sink"
# With `enqueue=True`, this entry of a queued record tells the sink's thread whether the call has been sent, or what to send.
_QUEUED_KEY = "logdrive"
# This attribute of a worker's handler says that the sink's thread in the parent decides what is sent.
_DEFERS_KEY = "_logdrive_defers"
# The classes of the sinks that run the program's own code, other than a handler of `logging`.
_OWN_SINKS = ("CallableSink", "StreamSink")

# The state of the logger that was called last. A worker that is given a logger has a copy of the global one.
_core: Any = None
# The process that began to observe loguru. It may be a parent of this one.
_first_pid = 0


class _SinkLine(Line):
    """A line of loguru."""

    handler: Any = None
    # Whether `follow` sends this line, unless it is passed on.
    is_to_send = False
    # Whether the sink's thread does that, because only there it shows whether the line is passed on.
    is_deferred = False
    # In that thread, the rest of the arguments for `_send_deferred`.
    deferred: tuple[Any, ...] | None = None


def watch(module: Any, warn: Callable[[str], None]) -> None:
    """Observes each call of loguru, and each line that it finishes. `module` is `loguru._logger`."""
    global _first_pid
    _first_pid = os.getpid()
    try:
        _patches.LOGURU.install(module.Logger, "_log", _passing.Lookup(module.Logger._log, _note_call))
        _patches.LOGURU.install(sys.modules["loguru._handler"].Message, "__setattr__", _note_line)
        _patches.LOGURU.wrap(module.ExceptionFormatter, "format_exception", _note_trace)
        for name in _OWN_SINKS:
            _patches.LOGURU.wrap(getattr(sys.modules["loguru._simple_sinks"], name), "write", _write)
        _patches.LOGURU.wrap(module.Handler, "__getstate__", _state_for_worker)
        _patches.LOGURU.install(module.Handler, "emit", _observed(module.Handler.emit))
    except (AttributeError, KeyError):
        warn(_VERSION_WARNING)


def _note_call(logger: Any, method: FrameType) -> None:
    """Runs also for a call that loguru then hides."""
    global _core
    _core = getattr(logger, "_core", None)
    if passage := current_passage.get():
        passage.note_call(method)


def _note_trace(original: Callable[..., Any], *arguments: Any, **keywords: Any) -> list[str]:
    parts = list(original(*arguments, **keywords))
    if line := current_line.get():
        line.trace = "".join(parts)
    return parts


def _note_line(text: str, name: str, event: Any) -> None:
    """Sets the attribute `record`, as loguru does for a finished line, and pickle for one that leaves a queue."""
    line = current_line.get()
    if name == "record" and _QUEUED_KEY in event:
        _begin_dequeued(text, event)
    elif name == "record" and isinstance(line, _SinkLine) and line.handler is not None:
        line.text = text
        if line.is_deferred:
            event = {**event, _QUEUED_KEY: (False, _guarded(_deferred, event, line))}
        elif line.handler._enqueue and not _is_file(line.handler._sink):
            event = {**event, _QUEUED_KEY: (line.is_sent or line.is_to_send, None)}

    str.__setattr__(text, name, event)


def _begin_dequeued(text: str, event: _Event) -> None:
    """Runs in the sink's own thread, where a line lasts until the next."""
    is_sent, deferred = event.pop(_QUEUED_KEY)
    line = _SinkLine(event["message"], is_sent)
    line.text = text
    line.deferred = deferred

    current_line.set(line)
    _passing.watch_loggers()


def _write(original: Callable[..., None], sink: Any, text: Any) -> None:
    """Wraps the method in which the program's function or stream gets a line."""
    try:
        original(sink, text)
    finally:
        line = current_line.get()
        if isinstance(line, _SinkLine) and line.deferred and not (line.is_passed_on or line.is_handled):
            _guarded(_send_deferred, text.record, *line.deferred)


def _state_for_worker(original: Callable[..., Any], handler: Any) -> Any:
    """A worker that is not forked lacks a queued sink, so it cannot tell whether that may lead to `logging`."""
    state = original(handler)
    if _observing.follower is not None and (_is_own_code(handler) or _is_handler_of_log(handler._sink)):
        state[_DEFERS_KEY] = True
    return state


def _observed(original: Callable[..., None]) -> Callable[..., None]:
    """Wraps the method that gives a call to one of loguru's handlers."""

    @functools.wraps(original)
    def emit(handler: Any, event: _Event, *arguments: Any, **keywords: Any) -> None:
        line = _guarded(_begin, handler, event)
        if line is None:
            return original(handler, event, *arguments, **keywords)

        with line:
            original(handler, event, *arguments, **keywords)
        _guarded(_finish, handler, event, line)

    return emit


def _guarded(step: Callable[..., Any], *arguments: Any) -> Any:
    """A patcher may have made the record unusual, or another version may lack a private attribute."""
    try:
        return step(*arguments)
    except Exception:
        if output := _observing.current_output():
            output.fail(_formatting.BLANK_RECORD)
        return None


def _begin(handler: Any, event: _Event) -> _SinkLine | None:
    """Returns None if the handler need not be observed."""
    follower = _observing.follower
    level = event["level"].no
    if follower is None or handler._levelno > level:
        return None

    handlers = _core.handlers
    senders = _senders_among(follower._address, *handlers.values()) if handlers.get(handler._id) is handler else []
    if handler in senders:
        _note_written(event)
        return None
    if senders and _is_file(handler._sink):
        return None

    line = _SinkLine(event["message"], _is_sent(event) or any(it._levelno <= level for it in senders))
    line.handler = handler
    # A sink that is a handler of `logging` is left to `_observing`.
    is_handler = hasattr(handler._sink, "_handler")
    line.is_to_send = not (line.is_sent or senders or is_handler)

    is_own_code = _is_own_code(handler)
    if is_own_code or is_handler:
        _passing.watch_loggers()
    if line.is_to_send and handler._enqueue:
        is_observed = is_own_code and handler._owner_process_pid in (os.getpid(), _first_pid)
        line.is_deferred = is_observed or hasattr(handler, _DEFERS_KEY)
    return line


def _finish(handler: Any, event: _Event, line: _SinkLine) -> None:
    if line.is_sent or not line.text:
        return

    is_queued_for_log = handler._enqueue and _is_handler_of_log(handler._sink)
    if line.is_handled or line.is_deferred or is_queued_for_log:
        _note_sent(event)
    elif line.is_to_send and not line.is_passed_on:
        _note_sent(event)
        _send(handler, event, line)


def _is_file(sink: Any) -> bool:
    """Returns whether a sink is sure not to lead to `logging`."""
    return _passing.is_file(getattr(sink, "_stream", None)) or type(sink).__name__ == "FileSink"


def _is_handler_of_log(sink: Any) -> bool:
    return hasattr(sink, "_handler") and _roles.of(sink._handler) in _roles.OF_LOG


def _is_own_code(handler: Any) -> bool:
    """Returns whether a handler's sink is a function or a stream of the program."""
    sink = handler._sink
    return type(sink).__name__ in _OWN_SINKS and not _is_file(sink) and _loguru_levels.target_of(handler) is None


def _find_senders(address: str, *handlers: Any) -> list[Any]:
    return [it for it in handlers if _sends_to(address, it)]


_senders_among: Callable[..., list[Any]] = functools.lru_cache(1)(_find_senders)


def _sends_to(address: str, handler: Any) -> bool:
    """Returns whether a handler has a sink of logdrive for this address."""
    if handler._sink is None:
        # A worker has only the name of a sink that stays in its parent. That of `Sink` lists its addresses.
        return address in str(handler._name).split()

    ours = _loguru_levels.target_of(handler)
    return _roles.of(ours) is _roles.OURS and address in ours._addresses


def _is_sent(event: _Event) -> bool:
    """Returns whether the call has had a writer: an earlier sink, or an earlier handler of the record that it passes on."""
    passage = current_passage.get()
    if passage is not None and passage.is_sent and passage.is_passing:
        return True
    return _records.find(event["elapsed"], "writer") is not None


def _note_sent(event: _Event) -> None:
    _records.notes_of(event["elapsed"])["writer"] = True
    _note_written(event)


def _note_written(event: _Event) -> None:
    passage = current_passage.get()
    if passage is not None and passage.is_passing:
        _sent.claim(None, passage.record)

    _uncaught.note_record(event["exception"] and event["exception"].value)


def _send(handler: Any, event: _Event, line: Line) -> None:
    output = _observing.current_output()
    if output is None:
        return

    record = _record_of(event)
    text = _text_of(handler, record, line)

    # A sink of logdrive for another destination has its own `redact`.
    ours = _loguru_levels.target_of(handler)
    if _roles.of(ours) is _roles.OURS and ours._redacts:
        masking = _masking.Masking(ours.target)
        record = masking.record(record)
        record.msg = masking.scan(record.msg)
        text = masking.scan(text)

    output.send_line(record, text, *_format_of(handler))


def _deferred(event: _Event, line: _SinkLine) -> tuple[Any, ...]:
    """Returns what the sink's thread lacks. The queue drops the traceback, and that thread has another context."""
    record = _record_of(event)
    text = _text_of(line.handler, record, line)
    context = {"span": _trace.current(), "request": _requests.current()}
    return text, record.exc_text, context, _format_of(line.handler)


def _send_deferred(event: _Event, text: str, trace: str | None, context: dict[str, Any], layout: tuple[str, Extras]) -> None:
    output = _observing.current_output()
    if output is None:
        return

    record = _record_of(event)
    record.exc_text = trace
    _records.notes_of(record.relativeCreated).update(context)
    output.send_line(record, text, *layout)


def _format_of(handler: Any) -> tuple[str, Extras]:
    """Returns the string of a handler's format, and the bound values that its line allows."""
    if handler._serialize:
        return "", Extras.ALL

    template, hidden = _loguru_format.described(handler._formatter)
    return template, Extras.SHOWN if hidden is None else Extras.ON_REQUEST


def _record_of(event: _Event) -> LogRecord:
    record = _formatting.copied(_formatting.BLANK_RECORD)
    vars(record).update(_loguru_format.fields_of(event))
    record.msg = event["message"]
    record.threadName = event["thread"].name
    record.exc_info = event["exception"] and tuple(event["exception"])

    record.relativeCreated = event["elapsed"].total_seconds() * 1000
    _creation.remember_late(record)
    return record


def _text_of(handler: Any, record: LogRecord, line: Line) -> str:
    """Returns the line with the standard traceback, because loguru's has the values of variables by default."""
    text = str(line.text)
    if handler._serialize:
        import json

        # Beside its text, such a line has the message and all bound values.
        shows_trace = line.trace and line.trace in json.loads(text)["text"]
        text = record.msg + "\n" + (line.trace if shows_trace else "")

    if record.exc_info and line.trace:
        record.exc_text = _exceptions.of_info(record.exc_info).get("exception.stacktrace")
        text = text.replace(line.trace, record.exc_text or "")
    return text.removesuffix("\n")
