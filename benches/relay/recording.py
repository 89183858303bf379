"""Records the requests of a real client, for `network pods` to replay."""

import queue
import random
import socket
import subprocess
import threading
from pathlib import Path
from typing import BinaryIO, Literal

from rig import RECORD_BYTES, Rig

Protocol = Literal["kafka", "http"]

BATCHES = 1000
# A client with 100 records/s and the default linger.
BATCH_RECORDS = 10
SECONDS_MAX = 60
PRODUCE, ENDS = 0, 27748


def read_kafka_request(stream: BinaryIO) -> bytes:
    size = stream.read(4)
    return size + stream.read(int.from_bytes(size, "big"))


def read_http_request(stream: BinaryIO) -> bytes:
    head, body_bytes = b"", 0
    while (line := stream.readline()).strip():
        head += line
        if line.lower().startswith(b"content-length:"):
            body_bytes = int(line.split(b":")[1])
    return head + line + stream.read(body_bytes)


class Recorder:
    """A proxy in front of the local port `upstream`."""

    def __init__(self, protocol: Protocol, upstream: int) -> None:
        self.protocol = protocol
        self.upstream = upstream
        self.batches: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self.watermarks: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client, _ = self.listener.accept()
            server = socket.create_connection(("127.0.0.1", self.upstream))
            for copy in self.copy_requests, self.copy_responses:
                threading.Thread(target=copy, args=(client, server), daemon=True).start()

    def copy_requests(self, client: socket.socket, server: socket.socket) -> None:
        read = read_kafka_request if self.protocol == "kafka" else read_http_request
        stream = client.makefile("rb")
        while request := read(stream):
            server.sendall(request)
            key = int.from_bytes(request[4:6], "big")
            if self.protocol == "http" or key == PRODUCE:
                self.batches.put(request)
            elif key == ENDS:
                self.watermarks.put(request)

    def copy_responses(self, client: socket.socket, server: socket.socket) -> None:
        while response := server.recv(1 << 16):
            client.sendall(response)


def record(rig: Rig, binary: str, protocol: Protocol, upstream: int) -> Path:
    """Returns the directory of the recording. `upstream` is a receiver's port, or an HTTP sink's."""
    recorder = Recorder(protocol, upstream)
    directory = rig.dir / protocol
    directory.mkdir()
    scheme = "receivers" if protocol == "kafka" else "otlp"
    options = f"name=pod&state.dir={rig.dir}/{scheme}&linger=5ms"
    url = f"{scheme}://127.0.0.1:{recorder.port}/logs?{options}"

    corpus = rig.corpus.read_bytes().replace(b"\r", b" ")
    starts = range(0, len(corpus) - RECORD_BYTES, RECORD_BYTES)
    lines = [corpus[start : start + RECORD_BYTES].strip() + b"\n" for start in starts]
    generator = random.Random(1)

    command = [binary, "run", "--to", url, "--records=lines", "--", "cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as client:
        assert client.stdin
        for number in range(BATCHES):
            first = generator.randrange(len(lines) - BATCH_RECORDS)
            # One write of less than PIPE_BUF, so that its lines become one batch.
            client.stdin.write(b"".join(lines[first : first + BATCH_RECORDS]))
            client.stdin.flush()
            (directory / f"batch-{number}").write_bytes(recorder.batches.get(timeout=SECONDS_MAX))

        if protocol == "kafka":
            (directory / "watermark").write_bytes(recorder.watermarks.get(timeout=SECONDS_MAX))
    return directory
