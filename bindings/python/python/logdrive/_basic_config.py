"""`logdrive.basicConfig`."""

from __future__ import annotations

import logging
import os
import sys

from logdrive._accelerate import accelerate
from logdrive._handler import Handler

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Literal, TextIO

_CONSOLES = ("stdout:", "stderr:")


def basicConfig(  # noqa: N802
    url: str | None = None,
    *,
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
    console's `stream` is `sys.stderr` or `sys.stdout`.

    A second call replaces the first one's handler. Other handlers of the root logger stay unless
    `force` is set, and logdrive then leaves the console to them.
    """
    if stream not in (None, sys.stderr, sys.stdout):
        raise ValueError("stream must be sys.stderr or sys.stdout; for a file, use a file:// URL")
    console = "stdout://" if stream is sys.stdout and stream is not None else "stderr://"
    root = logging.getLogger()
    formatter = None if format is None else logging.Formatter(format, datefmt, style)
    replaced = [it for it in root.handlers if force or (isinstance(it, Handler) and it._keeps_message)]
    address = url or os.environ.get("LOGDRIVE_URL")
    if not address:
        url = console
    elif not address.startswith(_CONSOLES) and len(replaced) == len(root.handlers):
        options = {"destination_console": console, "destination_console_format": "text", **options}
    handler = Handler(url, **options)
    handler._keeps_message = True
    handler.setFormatter(formatter)
    if level is not None:
        root.setLevel(level)
    root.addHandler(handler)
    for old in replaced:
        root.removeHandler(old)
        old.close()
    accelerate()
    return handler
