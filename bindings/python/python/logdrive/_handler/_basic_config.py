"""`logdrive.basicConfig`."""

from __future__ import annotations

import logging
import sys
import weakref

from logdrive._base import _environment
from logdrive._errors import ConfigurationError
from logdrive._handler import Handler, _standard_arguments
from logdrive._handler._accelerate import accelerate

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from os import PathLike
    from typing import Any, Literal, TextIO

_CONSOLES = ("stdout:", "stderr:")
_BASIC_FORMATS = {"%": logging.BASIC_FORMAT, "{": "{levelname}:{name}:{message}", "$": "${levelname}:${name}:${message}"}

# The arguments that have made each handler.
_arguments_of: weakref.WeakKeyDictionary[Handler, tuple[object, ...]] = weakref.WeakKeyDictionary()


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
    applies only to the console and to files: a server gets the message and the attributes. The
    console is `stream`, by default `sys.stderr`, and each call writes its line there.

    `url` may be a path. `filename` replaces both `url` and the console, and `handlers` replace the
    console. If one of those is a `Handler` and `url` is not given, no other is created.

    A second call replaces the first one's handler, and warns unless `force` is set. Other handlers of
    the root logger stay unless `force` is set, and logdrive then leaves the console to them.
    """
    if sum(it is not None for it in (stream, filename or None, handlers)) > 1:
        raise ConfigurationError("`stream`, `filename` and `handlers` exclude each other; pass only one")
    is_path = bool(filename) or _standard_arguments.is_path(url)
    if is_path:
        options = {"mode": filemode, "filename": filename or None, **options}
    given = list(handlers or ())
    stream = sys.stderr if stream is None else stream
    arguments = (url, format, datefmt, style, stream, list(map(id, given)), options)

    root = logging.getLogger()
    replaced = [it for it in root.handlers if (force or _is_from_earlier_call(it)) and it not in given]
    address = str(url or filename or _environment.variable("LOGDRIVE_URL"))
    has_console = not address or (not address.startswith(_CONSOLES) and len(replaced) == len(root.handlers))
    has_console = has_console and not filename and handlers is None

    ours = None if url else next((it for it in given if isinstance(it, Handler)), None)
    if ours is not None and options:
        raise ConfigurationError(f"`{next(iter(options))}` cannot change one of `handlers`; pass it to that handler")
    handler = ours or _open(url, bool(address), stream, has_console, options)

    standard_formatter = logging.Formatter(_BASIC_FORMATS.get(style) if format is None else format, datefmt, style)
    # A formatter would change the lines of a `file://` URL too.
    is_redirected = has_console and not _standard_arguments.is_standard_stream(stream) and not address.startswith("file:")
    has_format = format is not None or is_path or is_redirected or ours is not None
    if handler.formatter is None:
        handler._keeps_message = True
        _arguments_of[handler] = arguments
        handler.setFormatter(standard_formatter if has_format else None)

    if level is not None:
        root.setLevel(level)
    for other in given:
        if other.formatter is None:
            other.setFormatter(standard_formatter)
        root.addHandler(other)
    if address or has_console:
        root.addHandler(handler)

    for old in replaced:
        root.removeHandler(old)
        old.close()
    if not force and any(_had_effect(old, arguments) for old in replaced):
        caller = sys._getframe(1)
        handler.target._warn_of_configuration(
            f"basicConfig at {caller.f_code.co_filename}:{caller.f_lineno} has replaced the handler of an "
            "earlier call, unlike logging.basicConfig; remove one call, or pass force=True"
        )

    # Any other handler needs every record.
    if not handler._prints_itself and all(isinstance(it, Handler) for it in given):
        accelerate()
    return handler


def _open(url: Any, has_address: bool, stream: TextIO | None, has_console: bool, options: dict[str, Any]) -> Handler:
    console = _standard_arguments.url_of_console(stream)
    if not has_address:
        return Handler(console, _console=(stream, "main"), **options)
    if not has_console:
        return Handler(url, **options)

    lent = None if "destination_console" in options else (stream, "console")
    options = {"destination_console": console, "destination_console_format": "text", **options}
    return Handler(url, _console=lent, **options)


def _is_from_earlier_call(handler: logging.Handler) -> bool:
    return isinstance(handler, Handler) and handler._keeps_message


def _had_effect(replaced: Any, arguments: tuple[object, ...]) -> bool:
    """Returns False for an unused handler whose outputs all remain."""
    loses_outputs = replaced.target._has_outputs and _arguments_of.get(replaced) != arguments
    return bool(replaced._has_records or loses_outputs)
