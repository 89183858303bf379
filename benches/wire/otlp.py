"""Measures the gzipped bytes per line in the plain case of benches/otlp.py."""

import contextlib
import gzip
import http.server
import queue
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

from cases import Otlp
from counts import Counts

# Each line has it once.
AGENT = "curl/8.5.0"
SILENCE_SECONDS_MAX = 60

# The default codec. Setting it keeps gzip on a loopback address, as for a remote server.
GZIP = "codec=lz4"


class Collector(http.server.ThreadingHTTPServer):
    """Accepts every request, and queues its body."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.bodies: queue.Queue[bytes] = queue.Queue()

    def await_lines(self, lines: int, marker: str) -> int:
        """Returns the size of the requests that have brought them. Each line has `marker` once."""
        received = 0
        wire_bytes = 0
        while received < lines:
            try:
                body = self.bodies.get(timeout=SILENCE_SECONDS_MAX)
            except queue.Empty:
                break
            received += gzip.decompress(body).count(marker.encode())
            wire_bytes += len(body)
        if received != lines:
            raise SystemExit(f"{received} of {lines} lines arrived over OTLP")
        return wire_bytes


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Collector

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        # Unlike `send_response`, this does not log the request.
        self.send_response_only(http.HTTPStatus.OK)
        self.send_header("Content-Type", "application/x-protobuf")
        self.send_header("Content-Length", "0")
        self.end_headers()
        self.server.bodies.put(body)


@contextlib.contextmanager
def serving() -> Iterator[Collector]:
    with Collector() as collector:
        threading.Thread(target=collector.serve_forever, daemon=True).start()
        try:
            yield collector
        finally:
            collector.shutdown()


def access_line(number: int) -> str:
    size = number * 7919 % 100_000
    request = f"GET /cart/{number} HTTP/1.1"
    return f"10.0.3.{size % 251} - - [23/Dec/2026:10:00:00 +0000] {request} 200 {size} {AGENT}\n"


def ship(lines: int, binary: str, collector: Collector) -> int:
    """Returns the size of all requests."""
    with tempfile.TemporaryDirectory() as work:
        file = Path(work) / "access.log"
        file.write_text("".join(map(access_line, range(lines))))
        url = f"otlp://127.0.0.1:{collector.server_port}/app?name=wire&ring.dir={work}/ring&{GZIP}"
        source = ["--tail", str(file), "--parse", "text"]
        command = [binary, "sidecar", "--to", url, "--spool", f"{work}/spool", *source]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as sidecar:
            try:
                return collector.await_lines(lines, AGENT)
            finally:
                sidecar.terminate()


def measure(case: Otlp, binary: str) -> Counts:
    with serving() as collector:
        wire_bytes = ship(case.lines, binary, collector)
    return Counts(wire_bytes=wire_bytes / case.lines)
