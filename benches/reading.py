#!/usr/bin/env python3
"""How long a receiver takes to acknowledge a batch while another client reads all that it has.

A receiver stores and compresses generated lines. A producer then sends one small batch per
millisecond, first alone, and then while a second process fetches the lines again and again. That
reader decodes no record, so it is faster than any real one and leaves the cores to the receiver.
"""

import argparse
import multiprocessing
import random
import socket
import struct
import subprocess
import tempfile
import time
from multiprocessing.connection import Connection
from pathlib import Path

PRODUCE = 0
FETCH = 1
FETCH_BYTES = 1 << 20
COMPRESSION_SECONDS_MAX = 300


def call(link: socket.socket, api: int, body: bytes) -> bytes:
    """Makes a request of version 4, and returns the body of its response."""
    request = struct.pack(">hhih", api, 4, 0, -1) + body
    link.sendall(struct.pack(">i", len(request)) + request)
    size, _correlation_id = struct.unpack(">ii", link.recv(8, socket.MSG_WAITALL))
    return link.recv(size - 4, socket.MSG_WAITALL)


def partition_of(topic: str) -> bytes:
    """Encodes the start of a list that has only partition 0 of `topic`."""
    return struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">ii", 1, 0)


def read(port: int, seconds: float, result: Connection) -> None:
    """Fetches the lines for `seconds`, and sends their number to `result`."""
    link = socket.create_connection(("127.0.0.1", port))
    partition = partition_of("lines")
    head = struct.pack(">iiiib", -1, 0, 1, FETCH_BYTES, 0) + partition
    offset = 0
    total = 0
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        response = call(link, FETCH, head + struct.pack(">qi", offset, FETCH_BYTES))
        error, end, size = struct.unpack_from(">hq12xi", response, 4 + len(partition))
        assert error == 0

        position = len(response) - size
        while position < len(response):
            base, length, last = struct.unpack_from(">qi11xi", response, position)
            position += 12 + length
            total += last + 1
            offset = (base + last + 1) % end
    result.send(total)


def measure(port: int, batch: bytes, seconds: float) -> str:
    """Returns the median, p99 and p99.9 of the time to an acknowledgement, as cells of a table."""
    link = socket.create_connection(("127.0.0.1", port))
    partition = partition_of("probe")
    body = struct.pack(">hhi", -1, 1, 1000) + partition + struct.pack(">i", len(batch)) + batch
    times = []
    until = time.monotonic() + seconds
    while (start := time.monotonic()) < until:
        response = call(link, PRODUCE, body)
        times.append(time.monotonic() - start)
        assert response.startswith(partition + b"\0\0")
        time.sleep(0.001)

    times.sort()
    shares = (0.5, 0.99, 0.999)
    return " | ".join(f"{times[int(share * len(times))] * 1000:.2f} ms" for share in shares)


def ship(binary: str, port: int, root: Path, topic: str, count: int) -> None:
    lines = (f"GET /orders/{n} 200 trace={random.getrandbits(128):x}\n" for n in range(count))
    options = f"name=bench&idempotence=false&ring.dir={root}/rings&spool.dir={root}/spool"
    url = f"receivers://127.0.0.1:{port}/{topic}?{options}"
    subprocess.run([binary, "ship", "--to", url], input="".join(lines).encode(), check=True)


def await_compression(partition: Path) -> None:
    until = time.monotonic() + COMPRESSION_SECONDS_MAX
    for segment in sorted(partition.glob("*.log"))[:-1]:
        while segment.read_bytes().startswith(struct.pack(">q", int(segment.stem))):
            assert time.monotonic() < until, f"{segment} was not compressed"
            time.sleep(0.5)


def compare(port: int, batch: bytes, seconds: float) -> None:
    print("| Records read per second | Median | p99 | p99.9 |\n|---|---|---|---|")
    print(f"| 0 | {measure(port, batch, seconds)} |", flush=True)

    total, result = multiprocessing.Pipe(duplex=False)
    reader = multiprocessing.Process(target=read, args=(port, seconds, result))
    reader.start()
    cells = measure(port, batch, seconds)
    reader.join()
    assert reader.exitcode == 0
    print(f"| {total.recv() / seconds:,.0f} | {cells} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="a release build of the logdrive command")
    parser.add_argument("--lines", type=int, default=2_000_000)
    parser.add_argument("--seconds", type=float, default=10)
    arguments = parser.parse_args()

    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        command = [arguments.binary, "receive", "--listen", "127.0.0.1:0", "--dir", root / "logs"]
        command += ["--consumers", "--compress", "--segment-bytes", "8MiB"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as receiver:
            try:
                assert receiver.stdout
                port = int(receiver.stdout.readline().rpartition(":")[2])
                ship(arguments.binary, port, root, "probe", 1)
                ship(arguments.binary, port, root, "lines", arguments.lines)
                await_compression(root / "logs/lines-0")

                batch = next(root.glob("logs/probe-0/*.log")).read_bytes()
                compare(port, batch, arguments.seconds)
            finally:
                receiver.terminate()


if __name__ == "__main__":
    main()
