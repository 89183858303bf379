#!/usr/bin/env python3
"""Files to OTLP/HTTP with gzip: the sidecar against the Collector's filelog and otlphttp.

    cargo build --release -p logdrive-cli
    go build -C benches/collector -o ../../target/collector
    benches/otlp.py [--runs 3] [--lines 1000000] [--cases plain,cri,json] [--sample FILE]

The two take turns on an existing file. The clock runs from the start of the process to its last
request; records are counted afterwards. The sidecar has its default options. The Collector batches,
polls every 10 ms, and has neither checkpoints nor a persistent queue. The case `unparsed` ships the
lines of `json` as text.
"""

from __future__ import annotations

import argparse
import gzip
import json
import os
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

TARGET = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).resolve().parent.parent / "target"))
BINARY = os.environ.get("BIN", TARGET / os.environ.get("PROFILE", "release") / "logdrive")
SILENCE_SECONDS = 0.7
OPERATORS = {
    "cri": [{"type": "container"}],
    "json": [
        {
            "type": "json_parser",
            "timestamp": {"parse_from": "attributes.time", "layout": "%Y-%m-%dT%H:%M:%S.%sZ"},
            "severity": {"parse_from": "attributes.level"},
        },
        {"type": "move", "from": "attributes.msg", "to": "body"},
    ],
}
# The arrival time and body of each request of the current run.
requests: list[tuple[float, bytes]] = []


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        requests.append((time.monotonic(), body))
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: application/x-protobuf\r\nContent-Length: 0\r\n\r\n")


class Server(ThreadingHTTPServer):
    request_queue_size = 128


def line(case: str, number: int, sample: list[str]) -> str:
    nanos, size = number * 10_007, number * 7919 % 100_000
    stamp = f"2026-12-23T10:00:{nanos // 10**9 % 60:02}.{nanos % 10**9:09}Z"
    text = f"10.0.3.{size % 251} - - [23/Dec/2026:10:00:00 +0000] GET /cart/{number} HTTP/1.1 200 {size} curl/8.5.0"
    if sample:
        text = sample[number % len(sample)]
    if case in ("json", "unparsed"):
        fields = f'"path":"/cart/{number}","status":200,"bytes":{size},"seconds":{size % 997 / 1000},"cached":false'
        return f'{{"time":"{stamp}","level":"info","msg":"request completed",{fields}}}\n'
    return f"{stamp} stdout F {text}\n" if case == "cri" else f"{text}\n"


def children(message: bytes, number: int) -> Iterator[bytes]:
    """The values of one field of a protobuf message whose fields are all length-delimited."""
    at = 0
    while at < len(message):
        tag, length, shift = message[at], 0, 0
        while shift == 0 or message[at] & 0x80:
            at += 1
            length |= (message[at] & 0x7F) << shift
            shift += 7
        at += 1 + length
        if tag >> 3 == number:
            yield message[at - length : at]


def count_records(body: bytes) -> int:
    resources = children(gzip.decompress(body), 1)
    return sum(1 for resource in resources for scope in children(resource, 2) for _ in children(scope, 2))


def arguments_of(name: str, case: str, file: Path, port: int) -> list[str]:
    if name == "logdrive":
        source = ["--tail", str(file), "--parse", "json" if case == "json" else "text"]
        # The codec is the default one. Setting it keeps gzip on a loopback address.
        return ["sidecar", "--to", f"otlp://127.0.0.1:{port}/app?codec=lz4", "--spool", "spool", *source]
    receiver = {
        "include": [str(file)],
        "include_file_name": False,
        "include_file_path": True,
        "start_at": "beginning",
        "poll_interval": "10ms",
        "operators": OPERATORS.get(case, []),
    }
    queue = {"block_on_overflow": True, "batch": {"flush_timeout": "50ms", "min_size": 8192, "sizer": "items"}}
    exporter = {"endpoint": f"http://127.0.0.1:{port}", "compression": "gzip", "sending_queue": queue}
    return ["filelog", json.dumps(receiver), json.dumps(exporter)]


def run(command: list[str], lines: int) -> tuple[float, float, float]:
    """Returns lines per second, and the CPU microseconds and sent bytes per line."""
    requests.clear()
    with tempfile.TemporaryDirectory(dir=TARGET) as work:
        start = time.monotonic()
        process = subprocess.Popen(command, cwd=work, stderr=subprocess.DEVNULL)
        while time.monotonic() < (requests[-1][0] + SILENCE_SECONDS if requests else start + 10):
            time.sleep(0.1)
        if process.poll() is not None:
            raise SystemExit(f"{command} exited with status {process.returncode}")
        process.terminate()
        usage = os.wait4(process.pid, 0)[2]
    received = sum(count_records(body) for _, body in requests)
    if received != lines:
        raise SystemExit(f"{command[0]} delivered {received} of {lines} lines")
    sent = sum(len(body) for _, body in requests)
    return lines / (requests[-1][0] - start), (usage.ru_utime + usage.ru_stime) / lines * 1e6, sent / lines


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--lines", type=int, default=1_000_000)
    parser.add_argument("--cases", default="plain,cri,json,unparsed")
    parser.add_argument("--only", default="logdrive,collector")
    parser.add_argument("--sample", type=Path, help="a log file whose lines replace those of plain and cri")
    parser.add_argument("--logdrive", type=Path, default=BINARY)
    parser.add_argument("--collector", type=Path, default=TARGET / "collector")
    options = parser.parse_args()
    sample = options.sample.read_text(errors="replace").splitlines() if options.sample else []
    server = Server(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(f"{'':20}{'lines/s':>12}{'CPU us/line':>14}{'bytes/line':>12}")
    for case in options.cases.split(","):
        results: dict[str, list[tuple[float, float, float]]] = {name: [] for name in options.only.split(",")}
        with tempfile.TemporaryDirectory(dir=TARGET) as directory:
            pod = "pods/shop_web-0_0a1b2c3d-0a1b-0a1b-0a1b-0a1b2c3d4e5f/nginx/0.log"
            file = Path(directory).resolve() / (pod if case == "cri" else "access.log")
            file.parent.mkdir(parents=True, exist_ok=True)
            with file.open("w") as out:
                out.writelines(line(case, number, sample) for number in range(options.lines))
            for name in list(results) * options.runs:
                program = str(getattr(options, name).resolve())
                results[name].append(run([program, *arguments_of(name, case, file, server.server_port)], options.lines))
        for name, runs in results.items():
            rate, cpu, sent = (statistics.median(one[at] for one in runs) for at in range(3))
            print(f"{case:10}{name:10}{rate:12,.0f}{cpu:14.2f}{sent:12.1f}", flush=True)


if __name__ == "__main__":
    main()
