#!/usr/bin/env python3
"""What `logdrive run` costs, beside `| cat`, `| logdrive ship`, and the sidecar and the Collector on a file.

    cargo build --release -p logdrive-cli
    tests/peers/setup.sh collector
    benches/entry_point.py [--runs 3] [--lines 500000] [--only run,ship] SAMPLE...

The program is `cat`, which gets the lines of the SAMPLE files. All send OTLP with gzip, take turns, and
are measured without the program. The sidecar parses as `run` does. `run-text` parses as little as `ship`
and the Collector. A short job is `true`, and sends to a receiver.
"""

import argparse
import contextlib
import itertools
import os
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import IO

import otlp

LOGDRIVE = str(Path(otlp.BINARY).resolve())
COLLECTOR = Path(os.environ.get("PEERS_DIR", otlp.TARGET / "peers")) / "collector/collector"
QUIET_RATE = 10
BUSY_RATE = 900
SETTLE_SECONDS = 5
WINDOW_SECONDS = 10
SILENCE_SECONDS = 3
SHORT_JOBS = 40


def command_of(name: str, file: Path, port: int) -> list[str]:
    to = f"--to=otlp://127.0.0.1:{port}/app?name=bench&codec=lz4&ring.dir={file.parent}/rings"
    tail = [f"--tail={file}", f"--spool={file.parent}/spool"]
    return {
        "cat": ["cat"],
        "ship": [LOGDRIVE, "ship", to],
        "run": [LOGDRIVE, "run", to, "--", "cat"],
        "run-text": [LOGDRIVE, "run", to, "--records=lines", "--parse=text", "--", "cat"],
        "sidecar": [LOGDRIVE, "sidecar", to, *tail, "--parse=json", "--set=record.origin=true"],
        "collector": [str(COLLECTOR), *otlp.arguments_of("collector", "plain", file, port)],
    }[name]


@contextlib.contextmanager
def started(name: str, port: int) -> Iterator[tuple[int, IO[bytes]]]:
    """Yields the PID of the shipper, and the program's input."""
    otlp.requests.clear()
    with tempfile.TemporaryDirectory(dir="/dev/shm") as work, open(f"{work}/out.log", "wb") as file:
        command = command_of(name, Path(file.name), port)
        null = subprocess.DEVNULL
        if name.startswith("run"):
            program = shipper = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=null)
        else:
            output = subprocess.PIPE if name in ("cat", "ship") else file.fileno()
            program = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=output)
            shipper = subprocess.Popen(command, stdin=program.stdout or null, stdout=null, stderr=null)

        assert program.stdin
        try:
            yield shipper.pid, program.stdin
        finally:
            program.stdin.close()
            program.wait()
            shipper.terminate()
            shipper.wait()


def cpu_seconds(pid: int) -> float:
    # This is what clock_getcpuclockid(3) returns.
    return time.clock_gettime(~pid << 3 | 2)


def status_sum(paths: list[Path], *names: str) -> int:
    rows = (row.split() for path in paths for row in path.read_text().splitlines())
    return sum(int(row[1]) for row in rows if row[0].rstrip(":") in names)


def wake_ups(pid: int) -> int:
    return status_sum(list(Path(f"/proc/{pid}/task").glob("*/status")), "voluntary_ctxt_switches")


def full_rate(name: str, port: int, lines: list[bytes]) -> list[float]:
    """Returns lines per second, and CPU microseconds per line."""
    text = b"".join(lines)
    with started(name, port) as (pid, program):
        start = time.monotonic()
        program.write(text)
        program.flush()
        written = time.monotonic()
        while time.monotonic() < max([written, *(at for at, _ in otlp.requests)]) + SILENCE_SECONDS:
            time.sleep(0.1)
        cpu = cpu_seconds(pid)

    counts = [otlp.count_records(body) for _, body in otlp.requests]
    # Some lines are joined, and the last one waits for the flush timeout.
    assert name == "cat" or sum(counts) >= 0.99 * len(lines), f"{name} sent {sum(counts)} records"
    totals = zip(otlp.requests, itertools.accumulate(counts), strict=True)
    end = next((at for (at, _), total in totals if total >= 0.99 * len(lines)), written)
    return [len(lines) / (end - start), cpu / len(lines) * 1e6]


def low_rates(name: str, port: int, lines: list[bytes]) -> list[float]:
    """Returns CPU ms/s, wake-ups/s and MiB at 10 lines/s, and then wake-ups/s without any."""
    source = iter(lines)
    with started(name, port) as (pid, program):

        def print_for(seconds: int) -> None:
            for line in itertools.islice(source, seconds * QUIET_RATE):
                program.write(line)
                program.flush()
                time.sleep(1 / QUIET_RATE)

        print_for(SETTLE_SECONDS)
        cpu, wakes = cpu_seconds(pid), wake_ups(pid)
        print_for(WINDOW_SECONDS)
        quiet = [(cpu_seconds(pid) - cpu) * 1e3 / WINDOW_SECONDS, (wake_ups(pid) - wakes) / WINDOW_SECONDS]
        memory = status_sum([Path(f"/proc/{pid}/status")], "RssAnon", "RssShmem") / 1024

        time.sleep(SETTLE_SECONDS)
        wakes = wake_ups(pid)
        time.sleep(WINDOW_SECONDS)
        return [*quiet, memory, (wake_ups(pid) - wakes) / WINDOW_SECONDS]


def busy_rate(name: str, port: int, lines: list[bytes]) -> float:
    """Returns the CPU microseconds per line at 900 lines/s, with one write for each."""
    source = itertools.cycle(lines)
    with started(name, port) as (pid, program):

        def print_for(seconds: int) -> None:
            start = time.monotonic()
            for number, line in enumerate(itertools.islice(source, seconds * BUSY_RATE)):
                time.sleep(max(0, start + number / BUSY_RATE - time.monotonic()))
                program.write(line)
                program.flush()

        print_for(SETTLE_SECONDS)
        cpu = cpu_seconds(pid)
        print_for(WINDOW_SECONDS)
        return (cpu_seconds(pid) - cpu) * 1e6 / (WINDOW_SECONDS * BUSY_RATE)


def time_job(command: list[str]) -> tuple[float, float]:
    """Returns the elapsed and the CPU milliseconds."""
    start = time.monotonic()
    _, status, usage = os.wait4(os.posix_spawnp(command[0], command, os.environ), 0)
    assert status == 0
    return (time.monotonic() - start) * 1e3, (usage.ru_utime + usage.ru_stime) * 1e3


def short_jobs() -> None:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as work:
        receive = [LOGDRIVE, "receive", "--listen=127.0.0.1:0", f"--dir={work}/received"]
        receiver = subprocess.Popen(receive, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        assert receiver.stdout
        to = f"--to=receivers://{receiver.stdout.readline().split()[-1]}/app?ring.dir={work}/rings"
        pairs = [(time_job(["true"]), time_job([LOGDRIVE, "run", to, "--", "true"])) for _ in range(SHORT_JOBS)]
        receiver.terminate()
        receiver.wait()

    elapsed, cpu = (statistics.median(ours[at] - bare[at] for bare, ours in pairs) for at in range(2))
    print(f"A short job takes {elapsed:.1f} ms longer, and {cpu:.1f} ms more CPU time.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--lines", type=int, default=500_000)
    parser.add_argument("--only", default="cat,ship,run,run-text,sidecar,collector")
    parser.add_argument("samples", type=Path, nargs="+")
    options = parser.parse_args()

    sample = [line + b"\n" for path in options.samples for line in path.read_bytes().splitlines()]
    lines = list(itertools.islice(itertools.cycle(sample), options.lines))
    server = otlp.Server(("127.0.0.1", 0), otlp.Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()

    results: dict[str, list[list[float]]] = {name: [] for name in options.only.split(",")}
    for name in list(results) * options.runs:
        port = server.server_port
        results[name].append([*full_rate(name, port, lines), busy_rate(name, port, lines)])

    titles = ["lines/s", "CPU us/line", "at 900/s", "quiet CPU ms/s", "quiet wakes/s", "quiet MiB", "idle wakes/s"]
    print(f"{'':10}" + "".join(f"{title:>16}" for title in titles))
    for name, runs in results.items():
        figures = [*map(statistics.median, zip(*runs, strict=True)), *low_rates(name, server.server_port, lines)]
        print(f"{name:10}" + "".join(f"{figure:16,.2f}" for figure in figures), flush=True)
    short_jobs()


if __name__ == "__main__":
    main()
