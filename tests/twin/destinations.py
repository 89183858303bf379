"""The outputs of a plan: how each one behaves during a run, and what it has received."""

import contextlib
import fcntl
import os
import pathlib
import socket
import subprocess
import threading
import time

import builds
from plan import NETWORK_OUTPUTS
from support import Receiver

# A slow reader takes SLOW_BYTES ten times a second, and reads at full speed after SLOW_SECONDS.
SLOW_BYTES = 1024
SLOW_SECONDS = 3


class Output:
    url: str

    def before_run(self) -> int | None:
        """Returns the descriptor that the program gets as its standard output."""
        return None

    def after_run(self) -> None:
        pass

    def repair(self) -> None:
        """Makes the output healthy for the recovery."""

    def text(self) -> str:
        raise NotImplementedError

    def close(self) -> None:
        pass


class File(Output):
    def __init__(self, path: pathlib.Path) -> None:
        self.path = path
        self.url = f"file://{path}"

    def text(self) -> str:
        return self.path.read_text(errors="replace") if self.path.exists() else ""


class Pipe(Output):
    """Each run writes to a new pipe, as in a restarted container."""

    url = "stdout://"

    def __init__(self, kind: str) -> None:
        self.kind = kind
        self.received = bytearray()

    def before_run(self) -> int:
        reading, self.writing = os.pipe()
        if self.kind == "slow_pipe":
            fcntl.fcntl(reading, fcntl.F_SETPIPE_SZ, 4096)
        if self.kind == "closed_pipe":
            os.close(reading)
        else:
            self.reader = threading.Thread(target=self._read, args=(reading,))
            self.reader.start()
        return self.writing

    def _read(self, descriptor: int) -> None:
        slow_reads = 10 * SLOW_SECONDS if self.kind == "slow_pipe" else 0
        while data := os.read(descriptor, SLOW_BYTES if slow_reads else 1 << 16):
            self.received += data
            if slow_reads:
                slow_reads -= 1
                time.sleep(0.1)
        os.close(descriptor)

    def after_run(self) -> None:
        os.close(self.writing)
        if self.kind != "closed_pipe":
            self.reader.join()

    def repair(self) -> None:
        if self.kind == "slow_pipe":
            self.kind = "pipe"

    def text(self) -> str:
        return self.received.decode(errors="replace")


class Network(Output):
    """A receiver. Until it is repaired, one that is down refuses connections, and one that is
    stalled accepts them and never responds.
    """

    def __init__(self, kind: str, directory: pathlib.Path) -> None:
        self.directory = directory
        self.resources = contextlib.ExitStack()
        # Keeps other processes from taking the port. A listener with the same option can share it.
        reserved = self.resources.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{reserved.getsockname()[1]}"
        self.url = f"receivers://{self.address}/twin"
        self.receiver = None
        self.listener = None
        if kind == "stalled":
            self.listener = self.resources.enter_context(socket.create_server(reserved.getsockname()))
        if kind == "receiver":
            self.repair()

    def repair(self) -> None:
        if self.listener:
            # Closing is not enough while a child that another thread has just forked has a copy.
            with contextlib.suppress(OSError):
                self.listener.shutdown(socket.SHUT_RDWR)
            self.listener.close()
        if not self.receiver:
            self.receiver = self.resources.enter_context(Receiver(builds.BINARY, self.directory, listen=self.address))

    def text(self) -> str:
        """With the attributes, which must not show a secret either."""
        command = [builds.BINARY, "cat", "--format", "json", self.directory]
        return subprocess.run(command, capture_output=True, text=True).stdout

    def close(self) -> None:
        self.resources.close()


def create(kind: str, directory: pathlib.Path) -> Output:
    if kind in NETWORK_OUTPUTS:
        return Network(kind, directory / "received")
    return File(directory / "logdrive.log") if kind == "file" else Pipe(kind)
