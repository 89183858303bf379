"""The handlers: `logdrive.Handler`, for the module `logging`.

* `_basic_config` has `logdrive.basicConfig`, which sets one up.
* `_standard_arguments` translates the arguments of the standard handlers, and `_pipe` writes to a console.
* `_translation` lets the core apply a formatter, and `_accelerate` lets a call skip its `LogRecord`.
* `_reports` limits the reports of refused records, and `_unsent` warns of records that pass a handler by.
"""

from __future__ import annotations

import codecs
import contextlib
import logging
import os
import sys
from collections.abc import Callable
from types import FrameType

from logdrive import _levels, _native
from logdrive._base import _formatting, _trace, _upcalls, _warnings
from logdrive._client import Client, SharedClient, _exit
from logdrive._errors import Error
from logdrive._frameworks import _events, _loguru_format, _masking, _originals, _presence
from logdrive._handler import _accelerate, _pipe, _standard_arguments, _translation, _unsent
from logdrive._handler._reports import Reports
from logdrive._native import Logger

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, TextIO

# `logging.shutdown` waits for one handler after the other, and blocks all logging meanwhile.
_SHUTDOWN_TIMEOUT_SECONDS_MAX = 0.5


class Handler(_native.RecordHandler, logging.Handler):
    """A handler for the `logging` module.

    `target` is a client, one of its streams or a URL, and defaults to `LOGDRIVE_URL`. For a URL the
    handler opens a client with `options`, which it shares with the handlers that have the same ones.
    An option's name has underscores for dots, also as a key in `dictConfig`. A client that you pass keeps
    its own options, so by default it writes all lines in the background.

    It also takes the arguments of `StreamHandler`, `FileHandler`, `WatchedFileHandler`,
    `RotatingFileHandler` and `TimedRotatingFileHandler`, by name or by position, and then has their
    default format. A string counts as a path if it starts like one, has an existing directory, or has
    a dot and no part of a URL, such as a port; `filename` is always one. The file is created at once,
    even with `delay`. `stream` is ignored beside another destination. Without any destination or
    option, the handler writes to `sys.stderr`. ConfigurationError names an argument that cannot be
    honoured.

    A stream is written and flushed in the call, as by `StreamHandler`. The call waits for a full
    pipe, even for a non-blocking one. The URLs `stdout://` and `stderr://` never wait for a reader, and
    neither do the process's own standard streams with `direct_writes=False`. Lines that belong to no
    call, such as a rate limit's summary, go to the descriptor of standard output if that is the
    stream, and otherwise to that of standard error. pytest's `capsys` sees the lines of a stream, but not
    those of these URLs.

    An ERROR and all lines before it are in the handler's files when its call returns, unless
    `flush_on` or `direct_writes=False` is set.

    The logger name, `extra=` and exception details become attributes; `location=True` adds file,
    line and function, and `thread_name=True` the thread. A custom formatter or an overridden
    `format` may hide data, so extras and exception details are then omitted. Set `extras` to True
    or False to decide explicitly. A formatter appends the traceback to the message, so there is no
    `exception.stacktrace`. The other exception details remain only with the format `%(message)s`.
    `logging.basicConfig(handlers=...)` always sets a formatter, so give it that format.

    A record for a server or a typed format gets the `trace_id` and `span_id` of the current OpenTelemetry
    span, except with RFC 3164. `WARNING` and `CRITICAL` appear as `WARN` and `FATAL`, and in a typed
    format a custom level adds `level_name`.

    With a formatter, a file or stream without a `layout` gets the same bytes as from a
    `logging.FileHandler` with this `encoding` (default: UTF-8), `errors` and `terminator`, except that
    a character which the encoding lacks is escaped. For a server, the formatter's line is the message.

    Oversized records are truncated. Formatting errors and refused records go to `handleError`;
    refusals are reported once a minute per reason.

    `dictConfig` and `fileConfig` close all handlers. Like `logging.FileHandler`, a closed handler
    reopens on its next record.

    With a server, it writes one line to standard error if a later set-up of `logging` takes its place,
    or if a logger writes to the console past it. `warnings=False` turns that off.
    """

    terminator = "\n"
    # Whether a plain formatter makes only the line of a file or stream, and not the message too.
    _keeps_message = False
    _has_warned_of_format = False
    # Whether it is the handler behind `follow`.
    _is_follower = False

    def __init__(
        self,
        target: Client | Logger | str | os.PathLike[str] | TextIO | None = None,
        level: int | str = logging.NOTSET,
        *arguments: Any,
        location: bool = False,
        thread_name: bool = False,
        extras: bool | None = None,
        flush_timeout: float | None = None,
        encoding: str | None = None,
        errors: str | None = None,
        _console: tuple[TextIO | None, str] | None = None,
        **options: Any,
    ) -> None:
        self._own: SharedClient | None = None
        level, named = _standard_arguments.name_positional(target, level, arguments)
        encoding = named.pop("encoding", encoding)
        errors = named.pop("errors", errors)
        if encoding == "locale":
            import locale

            encoding = locale.getpreferredencoding(False)
        translated = _standard_arguments.translate(target, dict(**named, **options))
        if _console is not None:
            translated.lend(*_console)

        target, options = translated.target, translated.options
        self._encoding = (encoding or "utf-8", errors or "backslashreplace") if encoding or errors else None
        is_utf8 = codecs.lookup(encoding or "utf-8").name == "utf-8"
        self._writes_utf8 = is_utf8 and errors in (None, "backslashreplace")
        self._byte_order_mark = "".encode(encoding or "utf-8")
        self._path_to_empty = translated.path_to_empty
        if target is None or isinstance(target, str):
            before_opening = None if translated.is_delayed else self._take_emptying()
            target = self._own = SharedClient(target, _before_opening=before_opening, **options)
        elif not isinstance(target, Logger):
            raise TypeError(f"target must be a client, a stream, a URL or a path, not {type(target).__name__}")
        elif options:
            raise TypeError("client options require a URL as the target")
        logging.Handler.__init__(self, level)

        self._stream = translated.stream
        self._write_to_pipe = _pipe.writer_for(self._stream)
        # With `memory://`, or without the native module, the core renders no lines.
        is_foreign = self._stream is not None and not _standard_arguments.is_standard_stream(self._stream)
        self._prints_itself = is_foreign and not target._has_outputs
        self._only_prints = self._prints_itself and translated.is_only_stream
        is_standard = translated.is_standard or (translated.is_inferred and target._is_console)
        self._has_standard_line = is_standard and target._writes_lines
        self.target = target
        self._addresses = target._addresses() if isinstance(target, Client) else []
        self.flush_timeout = flush_timeout
        location = location or target._shows_location
        thread_name = thread_name or target._shows_thread
        self._location = location
        self._reports = Reports()
        self._extras = extras
        self._redacts = target._redacts
        self._thread_name = thread_name
        self._writes_lines = target._writes_lines
        self._has_begun = False
        self._bind(target, location, self._stream is not None and target._has_lent_console)
        self._announce_formatter()
        self._is_automatic = False
        self._has_records = False
        # Without a formatter, the fast path would write logdrive's line instead of the standard one.
        if not self._has_standard_line:
            self._offer_fast_path()
        if not self._is_follower:
            _presence.expect_our_handlers()
            _unsent.watch(self, _is_called_by("logging.config", "configure", "fileConfig"))
        _levels.register(self)
        if target._sends_trace_ids:
            _trace.capture_at_creation()

        for warning in translated.warnings:
            target._warn_of_configuration(warning)
        if self._own is not None and self._path_to_empty is not None:
            # The first record opens it again, and empties the file.
            self._own.close()

    def _take_emptying(self) -> Callable[[], None] | None:
        """Returns what `mode="w"` must do before a client opens, which writes the lines that a killed run has left."""
        path, self._path_to_empty = self._path_to_empty, None
        if path is None:
            return None

        def empty() -> None:
            with contextlib.suppress(FileNotFoundError):
                os.truncate(path, 0)

        return empty

    def _offer_fast_path(self) -> None:
        if not self._prints_itself and not self._has_late_mixin() and _originals.is_plain(_originals.default_formatter()):
            needs_emit = self._extras is False or self._thread_name
            self._enable_fast_path(self._describe_originals(), needs_emit)

    def _describe_originals(self) -> _originals.Originals:
        return _originals.Originals(self, _HANDLE, _EMIT)

    def _has_late_mixin(self) -> bool:
        """Returns whether a subclass has a base whose `handle` the native one would shadow."""
        bases = type(self).__mro__
        return bases[bases.index(_native.RecordHandler) + 1] is not logging.Handler

    def setFormatter(self, fmt: logging.Formatter | None) -> None:  # noqa: N802
        """Sets the formatter, whose output is the line of a file or stream."""
        super().setFormatter(fmt)
        if hasattr(self, "target"):
            if self._has_standard_line:
                self.formatter = fmt or logging.Formatter()
                self._offer_fast_path()
            self._announce_formatter()

    def _announce_formatter(self) -> None:
        if self.formatter or self._has_standard_line or _originals.has_custom_format(self):
            self.target._expect_lines()

    def _encoded(self, line: str) -> str | bytes:
        """Returns a formatter's line in the handler's encoding. A byte order mark starts each file instead."""
        if self._encoding is None:
            return line
        if self._byte_order_mark and not self._has_begun:
            self._has_begun = True
            # The record waits in the spool while the file cannot be written, and the client warns.
            with contextlib.suppress(OSError):
                self.target._begin_lines(self._byte_order_mark)
        return line.encode(*self._encoding)[len(self._byte_order_mark) :]

    def emit(self, record: logging.LogRecord) -> None:
        """Formats and sends a record."""
        try:
            if self._prints_itself:
                self._print(record, self._redacted_line(record, self.format) + self.terminator)
            if not self._only_prints and not self._send_quickly(record):
                self._send(record)
        except Exception:
            self.handleError(record)

    def _masked(self, record: logging.LogRecord, masking: _masking.Masking) -> logging.LogRecord:
        """Returns the record for the formatter. The core gets the original, and masks its attributes itself."""
        shown = masking.record(record)
        if "extra" in vars(record):
            masking.field("", _loguru_format.listed_arguments(self.target._is_redacted))
        if isinstance(shown.msg, str) and vars(shown).get("extra") is not vars(record).get("extra"):
            shown.msg = _loguru_format.with_values(shown.msg, vars(shown)["extra"])
        return shown

    def _redacted_line(self, record: logging.LogRecord, format: Callable[[logging.LogRecord], str]) -> str:
        """Returns the result of a handler's `format` with `redact` applied, so that it need not pass through the core."""
        if not self._redacts:
            return format(record)
        masking = _masking.Masking(self.target)
        return masking.scan(_masking.format_record(format, self._masked(record, masking)))

    def _print(self, record: logging.LogRecord, line: str) -> None:
        """Writes to the stream without the core, as `logging.StreamHandler` does."""
        is_enabled = record.levelno >= self.target._level * 10 and not hasattr(record, _formatting.OWN_LEVEL_FIELD)
        if self._stream is None or not is_enabled:
            return

        if self._write_to_pipe is not None:
            self._write_to_pipe(line)
        else:
            self._stream.write(line)
            if hasattr(self._stream, "flush"):
                self._stream.flush()

    def _decoded(self, lines: bytes) -> str:
        """Returns the text of the console's lines. Only those of a formatter have the handler's encoding."""
        is_encoded = self._writes_lines and (self.formatter or self._has_standard_line)
        encoding = self._encoding[0] if self._encoding and is_encoded else "utf-8"
        return lines.decode(encoding, "backslashreplace")

    def _print_past_buffer(self, text: str, error: RuntimeError) -> None:
        """Saves the line of a signal handler that has interrupted a write to the same stream."""
        if self._stream is None or not str(error).startswith("reentrant call"):
            raise error
        with open(self._stream.fileno(), "wb", buffering=0, closefd=False) as file:
            _pipe.write_all(file, text.encode(self._stream.encoding, "backslashreplace"))

    def _send(self, given: logging.LogRecord) -> None:
        try:
            arguments = self._formatted(given)
        except Exception:
            self._count_invalid(given)
            raise
        self._write(*arguments)

    def _count_invalid(self, record: logging.LogRecord) -> None:
        """Counts a record that cannot be formatted, unless the application has disabled its call."""
        level = getattr(record, "levelno", None)
        if not hasattr(record, _formatting.OWN_LEVEL_FIELD):
            self.target._count_invalid(level if isinstance(level, int) else logging.INFO)

    def _formatted(self, given: logging.LogRecord) -> tuple[logging.LogRecord, str, bool, bool, str | bytes | None]:
        """Returns the arguments for `_write`."""
        is_custom = _originals.has_custom_format(self)
        record = given if is_custom else _events.unpacked(given)
        masking = _masking.Masking(self.target) if self._redacts else None
        shown = record if masking is None else self._masked(record, masking)
        has_formatter = self.formatter or self._has_standard_line
        is_formatted = has_formatter or is_custom or not _originals.is_plain(_originals.default_formatter())
        if masking is None:
            text = self.format(shown) if is_formatted else shown.getMessage()
        else:
            text = masking.finish(_masking.format_record(self.format, shown) if is_formatted else shown.getMessage())
        sends_extras = not is_custom if self._extras is None else self._extras
        is_line = is_custom or not _originals.is_plain(self.formatter or _originals.default_formatter())
        line = None
        if is_formatted and self._writes_lines:
            # A line has no attributes, so it shows the whole event of structlog, as that of a `FileHandler` does.
            whole = text if record is given else self._redacted_line(given, self.format)
            line = self._encoded(whole + self.terminator)
        if is_formatted and shown is not given:
            _formatting.copy_results(shown, given)
        if self._keeps_message and is_formatted and not is_custom:
            text = shown.message if masking is None else masking.finish(shown.message)
            is_line = False
        if self._extras is None and sends_extras and record is given and "extra" in vars(record):
            record = self._without_hidden_values(record, line is not None)
        if self._thread_name:
            return _with_thread(record, sends_extras), text, True, is_line, line
        return record, text, sends_extras, is_line, line

    def _without_hidden_values(self, record: logging.LogRecord, has_line: bool) -> logging.LogRecord:
        """Returns a copy without the bound values that loguru's format may mask, or else the record itself."""
        extra = vars(record)["extra"]
        if not extra or not isinstance(extra, dict):
            return record
        hidden = _loguru_format.hidden_names()
        omitted = {name for name in extra if (hidden is None or name in hidden) and not self.target._is_redacted(str(name))}
        if not omitted:
            return record

        is_lost = not (has_line and self.target._writes_only_lines)
        if hidden is None and is_lost and not self._has_warned_of_format:
            self._has_warned_of_format = True
            self.target._warn_of_configuration(_loguru_format.OMISSION_WARNING)

        record = _formatting.copied(record)
        vars(record)["extra"] = {name: value for name, value in extra.items() if name not in omitted}
        return record

    def flush(self) -> None:
        """Waits for each destination while it makes progress, but not during a stall or an outage.

        With `flush_timeout`, it waits that many seconds whatever the destination's state. That does
        not apply at exit, nor above 0.5 s in `logging.shutdown`, `dictConfig` and `fileConfig`.
        """
        if not hasattr(self, "target"):
            return
        # uvicorn configures logging, and so flushes, after it is imported.
        _exit.hook_uvicorn()
        timeout = self._timeout()
        if timeout is None:
            self.target._flush_unless_stalled()
        else:
            self.target._flush_unchecked(timeout)

    def close(self) -> None:
        """Flushes and closes the client, if the handler opened it. The next record reopens it.

        During a stall or an outage, the close continues in the background. At exit the client stays
        open, for daemon threads and finalizers.
        """
        is_forced_off = _is_called_by("logging", "basicConfig")
        if is_forced_off or _is_called_by("logging", "shutdown"):
            _unsent.note_use(self, is_closing=True, is_forced_off=is_forced_off)
        else:
            _unsent.forget(self)

        own = getattr(self, "_own", None)
        if own is not None and not own.closed:
            timeout = self._timeout()
            if _native._is_exiting():
                own._flush_unless_stalled()
            elif timeout is None:
                own._close_unless_stalled()
            else:
                own.close(timeout)
            _levels.update()
        super().close()

    def _timeout(self) -> float | None:
        """Returns `flush_timeout` if it applies now."""
        if self.flush_timeout is None or _native._is_exiting():
            return None
        if self.flush_timeout > _SHUTDOWN_TIMEOUT_SECONDS_MAX and _is_called_by("logging", "shutdown"):
            return None
        return self.flush_timeout

    def _open_again(self) -> None:
        """Called for a record where the target is closed."""
        self.acquire()
        try:
            if self._own is not None and self._own.closed:
                empty = self._take_emptying()
                erased = self._own.stats().get("adopted_delivered") if empty else 0
                self.target = self._own = self._own._opened_again(empty)
                self._bind(self.target, self._location, self._stream is not None and self.target._has_lent_console)
                if erased:
                    self.target._warn_of_configuration(
                        f"mode='w' has erased {erased} lines that were recovered from an earlier run; "
                        "remove `delay` to keep such lines"
                    )
                self._has_begun = False
                self._announce_formatter()
                _levels.register(self)
        finally:
            self.release()

    def _follow_levels(self) -> None:
        self._has_records = True
        _unsent.note_use(self)
        _levels.note_first_record()
        _accelerate.warn_if_useless()

    def _report(self, record: logging.LogRecord, kind: str, error: Exception | str) -> None:
        """Of a record that was refused, or that did not travel as it was given."""
        if hasattr(record, _formatting.OWN_LEVEL_FIELD):
            # The application has disabled the call.
            return
        self.acquire()
        try:
            count = self._reports.due(kind)
        finally:
            self.release()
        if count > 1:
            error = f"{error} ({count} records since the last report)"
        if count > 0:
            if logging.raiseExceptions:
                _warnings.copy_if_redirected(f"logdrive: cannot log a record as it was given: {error}")
            self._fail(record, Error(error) if isinstance(error, str) else error)

    def _handle_formatted(self, record: logging.LogRecord) -> Any:
        return super(_native.RecordHandler, self).handle(record)

    def _fail(self, record: logging.LogRecord, error: Exception) -> None:
        try:
            raise error
        except Exception:
            self.handleError(record)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.target!r} ({logging.getLevelName(self.level)})>"


_HANDLE = Handler.handle
_EMIT = Handler.emit
_upcalls.Translation = _translation.Translation


def _is_called_by(module: str, *functions: str) -> bool:
    """Returns whether one of these functions is on the stack. `dictConfig` and `fileConfig` call `shutdown`."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and not (frame.f_code.co_name in functions and frame.f_globals.get("__name__") == module):
        frame = frame.f_back
    return frame is not None


def _with_thread(record: logging.LogRecord, keeps_extras: bool) -> logging.LogRecord:
    """Returns a copy with the thread's name in `extra`, whose entries become attributes."""
    record = _formatting.copied(record)
    fields = vars(record)
    if not keeps_extras:
        for name in fields.keys() - _formatting.STANDARD_FIELDS:
            del fields[name]
        fields.update(args=None, exc_info=None, exc_text=None, stack_info=None)
    extra = fields.get("extra", {})
    fields["extra"] = {"thread": record.threadName, **(extra if isinstance(extra, dict) else {"extra": extra})}
    return record
