"""Makes a console wait for its reader, even if its descriptor is non-blocking.

Any process that shares a pipe, terminal or socket can make it non-blocking at any time, as Node.js
does. Python's text streams then discard what does not fit, and unbuffered ones raise no error.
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
        file = stream
        for layer in ("stream", "buffer", "raw"):
            file = getattr(file, layer, file)
        # Any other kind, such as a socket with a timeout, decides itself how long to wait.
        if os.name != "posix" or not isinstance(file, io.FileIO) or file.seekable():
            return None
        pipe = _Pipe(stream)
    except Exception:
        # A stream needs no method but `write`, and the others are the application's code.
        return None

    if pipe.is_plain():
        return pipe.write_to_file
    return None if pipe.is_blocking else pipe.write_to_stream


def write_all(descriptor: int, data: bytes) -> None:
    """Writes as to a blocking descriptor."""
    rest = memoryview(data)
    while rest:
        try:
            rest = rest[os.write(descriptor, rest) :]
        except BlockingIOError:
            _wait_for_room(descriptor)


def _wait_for_room(descriptor: int) -> None:
    # A blocking write would not let another greenlet run in the middle of a line either.
    monkey = sys.modules.get("gevent.monkey")
    wait = monkey.get_original("select", "select") if monkey else select.select
    wait([], [descriptor], [])


class _Pipe:
    """A text stream on a descriptor that can be full."""

    def __init__(self, stream: Any) -> None:
        buffer: Any = getattr(stream, "buffer", None)
        self._file: Any = buffer.raw if type(buffer) is io.BufferedWriter else buffer
        self._stream = stream
        self._attributes = vars(stream)
        self._descriptor: int = stream.fileno()
        # As last seen, because asking for each line would take a system call.
        self.is_blocking = os.get_blocking(self._descriptor)

    def is_plain(self) -> bool:
        """Returns whether the stream only encodes each text, and passes it to its descriptor."""
        if type(self._stream) is not io.TextIOWrapper or type(self._file) is not io.FileIO:
            return False

        has_byte_order_mark = bool("".encode(self._stream.encoding))
        # No attribute shows the argument `newline`.
        translates_newlines = any(isinstance(it, str) and it in ("\r", "\r\n") for it in gc.get_referents(self._stream))
        return not has_byte_order_mark and not translates_newlines

    def write_to_file(self, text: str) -> None:
        """Writes below the stream's buffers, where a short write can be seen."""
        if "write" in self._attributes:
            # The application has patched the stream.
            self.write_to_stream(text)
            return

        self._flush()

        data = text.encode(self._stream.encoding, self._stream.errors)
        count = self._file.write(data)
        if count != len(data):
            self.is_blocking = os.get_blocking(self._descriptor)
            write_all(self._descriptor, data[count:])

    def write_to_stream(self, text: str) -> None:
        """Gives the stream only as much as its descriptor takes at once."""
        size = len(text) if self.is_blocking else _PIECE_CHARS
        self._flush()

        for start in range(0, len(text), size or 1):
            if not self.is_blocking:
                _wait_for_room(self._descriptor)
            self._stream.write(text[start : start + size])
            self._flush()

    def _flush(self) -> None:
        while True:
            # On a full descriptor, a flush can discard what `print` has left in the stream.
            if not self.is_blocking:
                _wait_for_room(self._descriptor)

            try:
                self._stream.flush()
                return
            except BlockingIOError:
                self.is_blocking = False
