"""`logdrive.basicConfig`.

It logs to the console, unless the root logger already has other handlers. The console is standard
error by default. logdrive writes to its descriptor, so lines are ordered with `print` only while
calls write them directly. If the stream is redirected, as under `redirect_stdout`, it gets a
`StreamHandler` instead, with the returned handler's formatter and filters. That turns off the fast
path.
"""

from __future__ import annotations

import logging
import sys

from logdrive import _environment, _standard_arguments
from logdrive._accelerate import accelerate
from logdrive._errors import ConfigurationError
from logdrive._handler import Handler

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from os import PathLike
    from typing import Any, Literal, TextIO

_CONSOLES = ("stdout:", "stderr:")
_BASIC_FORMATS = {"%": logging.BASIC_FORMAT, "{": "{levelname}:{name}:{message}", "$": "${levelname}:${name}:${message}"}


class _Console(logging.StreamHandler):  # type: ignore[type-arg]
    """Writes to a stream that logdrive's threads cannot.

    It has the formatter, the filters and the `level` and `redact` options of `handler`.
    """

    def __init__(self, stream: TextIO, handler: Handler, is_only_output: bool) -> None:
        super().__init__(stream)
        self.setLevel(handler.target._level * 10)
        self._initial_formatter = handler.formatter or logging.Formatter(logging.BASIC_FORMAT)
        self.setFormatter(self._initial_formatter)
        self._handler = handler
        if is_only_output:
            self.filters = handler.filters
        else:
            handler._show_filtered = self._show

    def handle(self, record: logging.LogRecord) -> Any:
        # A filter may have state, so it must see each record only once.
        if self._handler._show_filtered is not None and self._handler.filters:
            return False
        return super().handle(record)

    def _show(self, record: logging.LogRecord) -> None:
        if record.levelno >= self.level and self in logging.root.handlers:
            super().handle(record)

    def format(self, record: logging.LogRecord) -> str:
        if self.formatter is self._initial_formatter and self._handler.formatter is not None:
            return self._handler._redacted_line(record, self._handler.format)
        return self._handler._redacted_line(record, super().format)

    def close(self) -> None:
        self._handler.close()
        super().close()


def basicConfig(  # noqa: N802
    url: str | PathLike[str] | None = None,
    *,
    filename: str | PathLike[str] | None = None,
    filemode: str = "a",
    handlers: Iterable[logging.Handler] | None = None,
    level: int | str | None = None,
    format: str | None = None,
    datefmt: str | None = None,
    style: Literal["%", "{", "$"] = "%",
    stream: TextIO | None = None,
    force: bool = False,
    **options: Any,
) -> Handler:
    """Sends the records of `logging` to `url` and to the console, and calls `accelerate`.

    `url` defaults to `LOGDRIVE_URL`, and without that there is only the console. `options` are those
    of `Handler`, which it returns. The other arguments are as in `logging.basicConfig`, but `format`
    applies only to the console and to files: a server gets the message and the attributes. A
    `stream` other than the process's own standard error or output gets a `StreamHandler`.

    `url` may be a path. `filename` replaces both `url` and the console, and `handlers` replace the
    console. If one of those is a `Handler` and `url` is not given, no other is created.

    A second call replaces the first one's handler. Other handlers of the root logger stay unless
    `force` is set, and logdrive then leaves the console to them.
    """
    if sum(it is not None for it in (stream, filename or None, handlers)) > 1:
        raise ConfigurationError("`stream`, `filename` and `handlers` exclude each other; pass only one")
    is_path = bool(filename) or _standard_arguments.is_path(url)
    if is_path:
        options = {"mode": filemode, "filename": filename or None, **options}
    given = list(handlers or ())
    stream = sys.stderr if stream is None else stream
    is_redirected = all(stream is not it for it in (None, sys.__stderr__, sys.__stdout__))
    console = "stdout://" if stream is sys.__stdout__ and stream is not None else "stderr://"
    root = logging.getLogger()
    standard_formatter = logging.Formatter(_BASIC_FORMATS.get(style) if format is None else format, datefmt, style)
    formatter = standard_formatter if format is not None or is_path else None
    replaced = [it for it in root.handlers if (force or _is_from_earlier_call(it)) and it not in given]
    address = str(url or filename or _environment.variable("LOGDRIVE_URL"))
    has_console = not address or (not address.startswith(_CONSOLES) and len(replaced) == len(root.handlers))
    has_console = has_console and not filename and handlers is None
    ours = None if url else next((it for it in given if isinstance(it, Handler)), None)
    if ours is not None and options:
        raise ConfigurationError(f"`{next(iter(options))}` cannot change one of `handlers`; pass it to that handler")
    if not address:
        url = console
    elif has_console and not is_redirected:
        options = {"destination_console": console, "destination_console_format": "text", **options}
    handler = ours or Handler(url, **options)
    if handler.formatter is None:
        handler._keeps_message = True
        handler.setFormatter(formatter if ours is None else standard_formatter)
    if level is not None:
        root.setLevel(level)
    for other in given:
        if other.formatter is None:
            other.setFormatter(standard_formatter)
        root.addHandler(other)
    if address or (has_console and not is_redirected):
        root.addHandler(handler)
    if has_console and is_redirected:
        root.addHandler(_Console(stream, handler, is_only_output=not address))
    for old in replaced:
        root.removeHandler(old)
        old.close()
    # A `StreamHandler` needs every record.
    if not (has_console and is_redirected) and all(isinstance(it, Handler) for it in given):
        accelerate()
    return handler


def _is_from_earlier_call(handler: logging.Handler) -> bool:
    return isinstance(handler, _Console) or (isinstance(handler, Handler) and handler._keeps_message)
