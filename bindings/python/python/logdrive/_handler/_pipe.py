"""Makes a console wait for its reader, even if its descriptor is non-blocking.

Any process that shares a pipe, terminal or socket can make it non-blocking at any time, as Node.js
does. Python's text streams then discard what does not fit, and unbuffered ones raise no error.

A console that is a wrapper, as from `codecs`, translates newlines or has a byte order mark can still
lose lines on a full non-blocking pipe, as `StreamHandler` does.
"""

from __future__ import annotations

import gc
import io
import os
import select
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

# A writable pipe has room for 4 KiB, and an escaped character has up to 10 bytes.
_PIECE_CHARS = 400


def writer_for(stream: Any) -> Callable[[str], None] | None:
    """Returns a function that writes and flushes a text, or None if the stream's own methods are to be used."""
    try:
        if os.name != "posix" or stream.seekable() or _has_timeout(stream):
            return None
        pipe = _Pipe(stream)
    except Exception:
        # A stream needs no method but `write`, and the others are the application's code.
        return None

    if _is_plain(stream):
        return pipe.write_bytes
    return None if pipe.is_blocking else pipe.write_to_stream


def write_all(file: Any, data: bytes) -> None:
    """Writes to a binary file as if its descriptor were blocking."""
    while True:
        try:
            data = data[file.write(data) :]
        except BlockingIOError as error:
            data = data[error.characters_written :]
        if not data:
            return
        _wait_for_room(file.fileno())


def _has_timeout(stream: Any) -> bool:
    """Returns whether a stream is that of a socket which decides itself how long to wait."""
    for layer in ("stream", "buffer", "raw", "_sock"):
        stream = getattr(stream, layer, stream)
    return hasattr(stream, "gettimeout") and bool(stream.gettimeout())


def _is_plain(stream: Any) -> bool:
    """Returns whether a stream only encodes each text, and passes it to its descriptor."""
    # An encoding that makes bytes of an empty text has a byte order mark.
    if type(stream) is not io.TextIOWrapper or "".encode(stream.encoding):
        return False
    if type(_file_of(stream)) is not io.FileIO:
        return False
    # No attribute shows the argument `newline`.
    return not any(isinstance(it, str) and it in ("\r", "\r\n") for it in gc.get_referents(stream))


def _file_of(stream: Any) -> Any:
    return stream.buffer.raw if type(stream.buffer) is io.BufferedWriter else stream.buffer


def _wait_for_room(descriptor: int) -> None:
    # A blocking write would not let another greenlet run in the middle of a line either.
    monkey = sys.modules.get("gevent.monkey")
    wait = monkey.get_original("select", "select") if monkey else select.select
    wait([], [descriptor], [])


class _Pipe:
    """A text stream on a descriptor that can be full."""

    def __init__(self, stream: Any) -> None:
        self._stream = stream
        # As last seen, because asking for each line would take a system call.
        self.is_blocking = os.get_blocking(stream.fileno())

    def write_bytes(self, text: str) -> None:
        """Unlike the text stream, the layers below it report a short write."""
        if "write" in vars(self._stream):
            # The application has patched the stream.
            return self.write_to_stream(text)

        self._flush()
        data = text.encode(self._stream.encoding, self._stream.errors)
        if len(data) <= select.PIPE_BUF:
            # A pipe keeps it whole. The buffer's lock would stop a forked child or a signal handler.
            return write_all(_file_of(self._stream), data)

        # Only that lock keeps another thread's line out of a longer one.
        write_all(self._stream.buffer, data)
        self._flush()

    def write_to_stream(self, text: str) -> None:
        """Gives the stream only as much as its descriptor takes at once."""
        size = len(text) if self.is_blocking else _PIECE_CHARS
        self._flush()

        for start in range(0, len(text), size or 1):
            if not self.is_blocking:
                _wait_for_room(self._stream.fileno())
            self._stream.write(text[start : start + size])
            self._flush()

    def _flush(self) -> None:
        while True:
            # On a full descriptor, a flush can discard what `print` has left in the stream.
            if not self.is_blocking:
                _wait_for_room(self._stream.fileno())

            try:
                self._stream.flush()
                return
            except BlockingIOError:
                self.is_blocking = False
