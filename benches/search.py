#!/usr/bin/env python3
"""The cost of finding a line, and of keeping it, against zstd and ripgrep on a plain file.

    cargo build --release -p logdrive-cli
    LOGHUB=DIR benches/search.py cpu [--megabytes 1000] [--runs 5]
    LOGHUB=DIR benches/search.py disk [--seconds 300]

`cpu` writes loghub lines as JSON with a time, a level, a service and a trace ID, and has a sidecar
send them to three receivers. The contenders take turns, with their files in the page cache. It
prints the medians of their CPU time, first for segments as received and then for compressed ones.

`disk` feeds loghub lines to `logdrive ship` in real time, each line at most once, and prints the
bytes per line. Both need `zstd`, and `cpu` needs `rg`.
"""

from __future__ import annotations

import argparse
import contextlib
import datetime
import json
import os
import random
import resource
import shlex
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

TARGET = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).resolve().parent.parent / "target"))
BINARY = os.environ.get("BIN", str(TARGET / os.environ.get("PROFILE", "release") / "logdrive"))
LINE_BYTES = 270
LINES_PER_TRACE = 8
ERROR_SHARE = 0.005
# Their syntax and matches are the same for both contenders, although only one of them sees JSON.
PATTERNS = ["status: 4[0-9]+ len", "(?i)timed out|connection refused", r"\d+\.\d+\.\d+\.\d+:50010"]
PATIENCE = 900.0


def loghub() -> dict[str, list[str]]:
    files = sorted(Path(os.environ["LOGHUB"]).glob("*.log"))
    return {file.stem.lower(): file.read_text(errors="replace").splitlines() for file in files}


def wait_until(is_met: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not is_met():
        if time.monotonic() > deadline:
            raise TimeoutError
        time.sleep(0.5)


@contextlib.contextmanager
def receiver(directory: Path, *flags: str) -> Iterator[str]:
    """Runs a receiver, and yields its address."""
    command = [BINARY, "receive", "--listen", "127.0.0.1:0", "--dir", str(directory), *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            assert process.stdout
            yield process.stdout.readline().split()[-1]
        finally:
            process.terminate()


def ship(addresses: str, work: Path) -> list[str]:
    return [BINARY, "ship", "--to", f"receivers://{addresses}/app?ring.dir={work}/rings"]


def segments(directory: Path) -> list[Path]:
    return sorted(directory.glob("app-0/*.log"))


def is_compressed(segment: Path) -> bool:
    with segment.open("rb") as file:
        return file.read(6) == b"LDZBLK"


def compress(directory: Path, work: Path) -> list[Path]:
    """Closes the active segment by sending one more line, and returns the compressed segments."""
    closed = segments(directory)
    with receiver(directory, "--compress", "--segment-age", "1") as address:
        time.sleep(1.5)
        subprocess.run(ship(address, work), input=b"end\n", capture_output=True, check=True)
        wait_until(lambda: all(map(is_compressed, closed)))
    return closed


def write_json(path: Path, size: int) -> str:
    """Writes about `size` bytes of lines that span a day, and returns a trace ID from the middle."""
    texts = loghub()
    services = list(texts)
    chance = random.Random(1)
    count = size // LINE_BYTES
    start = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(days=1)
    trace = wanted = ""
    with path.open("w") as out:
        for number in range(count):
            if number % LINES_PER_TRACE == 0:
                trace = f"{chance.getrandbits(128):032x}"
            if number == count // 2:
                wanted = trace
            service = chance.choice(services)
            line = {
                "time": (start + datetime.timedelta(days=number / count)).isoformat(timespec="milliseconds"),
                "level": "error" if chance.random() < ERROR_SHARE else "info",
                "service": service,
                "trace_id": trace,
                "msg": texts[service][number // len(services) % len(texts[service])],
            }
            out.write(json.dumps(line, separators=(",", ":")) + "\n")
    return wanted


def store(path: Path, directories: list[Path], work: Path) -> None:
    with contextlib.ExitStack() as stack:
        addresses = ",".join(stack.enter_context(receiver(directory)) for directory in directories)
        command = [BINARY, "sidecar", "--to", f"receivers://{addresses}/app?ring.dir={work}/rings&close.deadline=10m"]
        command += ["--spool", str(work / "spool"), "--tail", str(path)]
        with subprocess.Popen([*command, "--parse", "json", "--drain-on-exit"], stderr=subprocess.DEVNULL) as sidecar:
            try:
                wait_until(lambda: any(map(segments, directories)))
            finally:
                sidecar.terminate()
        assert sidecar.returncode == 0


def run(command: str) -> tuple[float, int]:
    """Returns the CPU seconds of a shell command, and the number of lines that it prints."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    out = subprocess.run(command, shell=True, stdout=subprocess.PIPE, check=True).stdout
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime, out.count(b"\n")


def compare(name: str, ours: str, theirs: str, runs: int) -> None:
    rounds = [(run(ours), run(theirs)) for _ in range(runs)]
    (lines,) = {lines for pair in rounds for _, lines in pair}
    own, other = (statistics.median(pair[side][0] for pair in rounds) for side in range(2))
    print(f"{name}: {lines} lines, {own:.2f} s against {other:.2f} s, ratio {own / other:.2f}", flush=True)


def cpu(work: Path, megabytes: int, runs: int) -> None:
    path = work / "lines.json"
    directories = [work / f"r{number}" for number in range(3)]
    trace = write_json(path, megabytes * 1_000_000)
    subprocess.run(["zstd", "-3", "-q", path], check=True)
    store(path, directories, work)
    print(f"{path.stat().st_size} bytes of lines, {Path(f'{path}.zst').stat().st_size} with zstd -3")
    cat = shlex.join([BINARY, "cat", *map(str, directories)])
    search = shlex.join(["zstd", "-dc", f"{path}.zst"]) + " | rg"
    service = next(iter(loghub()))
    errors = shlex.quote(f'"level":"error","service":"{service}"')
    for form in ["as received", "compressed"]:
        if form == "compressed":
            for directory in directories:
                compress(directory, work)
        print(f"{form}: {sum(file.stat().st_size for one in directories for file in segments(one))} bytes")
        compare("one trace ID", f"{cat} --where trace_id={trace}", f"{search} -F {trace}", runs)
        ours = f"{cat} --level error --where service={service}"
        compare("errors of one service", ours, f"{search} -F {errors}", runs)
        for pattern in map(shlex.quote, PATTERNS):
            compare(pattern, f"{cat} --search {pattern}", f"{search} {pattern}", runs)


def disk(work: Path, rate: int, seconds: int) -> str:
    texts = loghub().values()
    lines = [f"{line}\n".encode() for text in texts for line in text[: rate * seconds // len(texts)]]
    work.mkdir(mode=0o700)
    directory = work / "received"
    with receiver(directory) as address:
        command = ship(address, work)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0) as sender:
            assert sender.stdin
            start = time.monotonic()
            for number, line in enumerate(lines):
                time.sleep(max(0, start + number / rate - time.monotonic()))
                sender.stdin.write(line)
        assert sender.returncode == 0
    plain = b"".join(lines)
    zstd = len(subprocess.run(["zstd", "-3"], input=plain, capture_output=True, check=True).stdout)
    received = sum(file.stat().st_size for file in segments(directory))
    compressed = sum(file.stat().st_size for file in compress(directory, work))
    sizes = {"plain": len(plain), "zstd -3": zstd, "as received": received, "compressed": compressed}
    per_line = ", ".join(f"{name} {size / len(lines):.1f}" for name, size in sizes.items())
    return f"{len(lines)} lines at {rate}/s: {per_line}, ratio {compressed / zstd:.2f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("case", choices=["cpu", "disk"])
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=300)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="logdrive-search-") as place, ThreadPoolExecutor() as pool:
        if arguments.case == "cpu":
            cpu(Path(place), arguments.megabytes, arguments.runs)
        else:
            results = pool.map(lambda rate: disk(Path(place, str(rate)), rate, arguments.seconds), [10, 1000])
            print(*results, sep="\n")


if __name__ == "__main__":
    main()
