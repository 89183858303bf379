"""loguru integration: a sink that keeps an event's time, thread and traceback with `enqueue=True`.

    from logdrive.loguru import Sink
    from loguru import logger

    logger.add(Sink("receivers://127.0.0.1:9092/app-logs?name=shop"), format="{message}", diagnose=False)

`logdrive.follow` needs no sink, and leaves loguru's calls to one that has its address.

`logdrive level` also lowers the sink's `level`. A loguru sink has a single level, so while a rule
enables DEBUG for one module, loguru formats the DEBUG calls of all modules.

`logdrive.Handler` also works as a sink, but with `enqueue=True` it loses an event's time, thread
and stack frames. Unless it has `extras=True`, it omits a bound value that the format shows only in
part, as `{extra[card]:.4}` does. It omits them all, and warns, if the format is a function or shows
`{extra[...]}` in place of the message.
"""

from __future__ import annotations

import logging
from os import PathLike
from typing import Any, TextIO

from logdrive import _levels
from logdrive._base import _exceptions
from logdrive._base._formatting import OWN_LEVEL_FIELD
from logdrive._frameworks import _loguru_format
from logdrive._frameworks._masking import Masking
from logdrive._handler import Handler
from logdrive._levels import _loguru_levels
from logdrive._levels._wanted import OFF
from logdrive._native import Logger

# What loguru makes of `format="{message}"`, for a stream and for a function.
_PLAIN_FORMATS = ("{message}\n{exception}", "{message}{exception}")


class Sink:
    """A loguru sink. It takes the arguments of `logdrive.Handler`.

    A file or stream without a `layout` gets exactly loguru's output. For other destinations, bound
    values and exception details become attributes with `format="{message}"`. Any other format may
    hide data, so only its output is sent. With `{message}`, a patcher must mask `record["extra"]` too.

    `diagnose=False` keeps local variables out of tracebacks. To pass `logger` to a worker that is not
    forked, add the sink with `enqueue=True` and loguru's `context`.
    """

    def __init__(self, target: Logger | str | PathLike[str] | TextIO | None = None, **options: Any) -> None:
        self._handler = Handler(target, **options)
        self._handler.target._expect_lines()
        # loguru reads this. Without it, a traceback has only ASCII, unlike one in loguru's own files.
        self.encoding = (options.get("encoding") or "utf8") if self._handler._writes_lines else None
        # loguru keeps this in the copies that workers get, which lack the sink itself. `follow` reads it there.
        self.name = " ".join(["logdrive", *self._handler._addresses])
        # loguru's wrapper of this sink that called last, and whether its handler has a custom format.
        self._known_format: tuple[object, bool] = (None, False)
        # The level that the application has given the sink, once that has been lowered.
        self._own_level: int | None = None
        self._has_written = False

    def isatty(self) -> bool:
        """Tells loguru whether to add its colours."""
        return self._handler.target._shows_colour

    def write(self, message: Any) -> None:
        """Sends a message, which is the formatted text with loguru's record as an attribute."""
        event, handler = message.record, self._handler
        formatted = str(message)
        text, extra = self._content(formatted, event)
        if handler._redacts:
            text, formatted = self._redacted(text, formatted, event["extra"])
        if handler._extras is False:
            extra = {}
        if handler._thread_name:
            extra = {"thread": event["thread"].name, **extra}
        fields = _loguru_format.fields_of(event)
        if self._own_level is not None and fields["levelno"] < self._own_level:
            fields[OWN_LEVEL_FIELD] = OFF
        if not self._has_written:
            # loguru has only now shown that it has added the sink.
            self._has_written = True
            _levels.update()
        if handler._only_prints:
            handler._print(logging.makeLogRecord(fields), formatted)
            return
        try:
            line = handler._encoded(formatted) if handler._writes_lines else None
            problem = handler._write_event(fields, text, extra, line)
        except Exception:
            if OWN_LEVEL_FIELD not in fields:
                handler.handleError(logging.makeLogRecord({**fields, "msg": text}))
            return
        if problem is not None:
            handler._report(logging.makeLogRecord({**fields, "msg": text}), *problem)

    def _redacted(self, text: str, formatted: str, extra: dict[str, Any]) -> tuple[str, str]:
        """Returns the message and the line without the bound values that `redact` lists."""
        masking = Masking(self._handler.target)
        masked = masking.field("", extra)
        arguments = _loguru_format.listed_arguments(self._handler.target._is_redacted)
        masking.field("", arguments)
        if masked is extra and not arguments and not self._handler._only_prints:
            return text, formatted

        line = masking.scan(_loguru_format.with_values(formatted, masked))
        is_line = text == formatted.removesuffix("\n")
        return line.removesuffix("\n") if is_line else masking.scan(text), line

    def _content(self, formatted: str, event: dict[str, Any]) -> tuple[str, dict[str, Any]]:
        """Returns the message and the attributes."""
        text, extra, exception = event["message"], event["extra"], event["exception"]
        is_plain = not (extra or exception) or not self._has_custom_format()
        if is_plain and formatted in (text, text + "\n"):
            return text, extra
        if is_plain and exception and formatted.startswith(text + "\n"):
            # Only the formatted text has the frames: loguru's queue drops the traceback object.
            trace = formatted[len(text) :].strip("\n")
            return text, {**_exceptions.described(exception.type, exception.value, trace), **extra}
        return formatted.removesuffix("\n"), _loguru_format.only_redacted(extra, self._handler.target._is_redacted)

    def _has_custom_format(self) -> bool:
        """Returns whether the loguru handler that is calling has a format other than `{message}`.

        The output of a masking format can equal the message.
        """
        # Each handler has its own wrapper, whose frame has far fewer variables to copy.
        wrapper = _loguru_format.calling_object("loguru._simple_sinks")
        known, is_custom = self._known_format
        if wrapper is None or wrapper is not known:
            found = _loguru_format.current()
            is_custom = found is not None and found not in _PLAIN_FORMATS
            self._known_format = (wrapper, is_custom)
        return is_custom

    def stop(self) -> None:
        """Flushes, and closes the client if this sink opened it."""
        self._handler.flush()
        self._handler.close()


_loguru_levels.expects_sinks = True
