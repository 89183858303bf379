#!/usr/bin/env python3
"""Counts the instructions and wake-ups of a line in `logdrive run` and the sidecar, and fails above a limit.

    benches/entry_point_counts.py target/release/logdrive SAMPLE...

Needs Valgrind, but no idle machine. The limits hold for the loghub samples. A figure is the difference
between a long run and a short one, in all threads and without the kernel. The records go to a receiver.
"""

import argparse
import contextlib
import enum
import itertools
import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

# Valgrind runs one thread at a time, and slowly. These options keep the batches of the full rate.
STEADY = "linger=10s&poll.busy=20ms&workers=1&ring.full=block&ring.full_deadline=5m&close.deadline=5m"
# Valgrind would count each byte of a `rep movsb` or `rep stosb` as an instruction.
VECTOR_COPIES = "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:glibc.cpu.x86_rep_stosb_threshold=0x7fffffff"
# The samples take turns in blocks of this size, so that both runs have the same mix.
BLOCK_LINES = 20
PACED_LINES = 2_000
PACED_PAUSE_SECONDS = 0.001
# At a line per millisecond, the parser wakes for every tenth. A busy machine has longer gaps.
WAKE_UPS_MAX = 0.4


def fields_of(number: int, text: str) -> dict[str, object]:
    when = f"2027-01-04T10:00:{number // 1000:02}.{number % 1000:03}Z"
    request = {"request_id": f"{number * 0x9E3779B97F4A7C15 % 2**64:016x}", "user": f"user-{number % 997}"}
    result = {"route": "/orders", "status": 200 + number % 5, "took_ms": number % 977 / 8}
    return {"time": when, "level": "INFO", "msg": text, "logger": "shop.orders", **request, **result}


def as_json(number: int, text: str) -> str:
    return json.dumps(fields_of(number, text), separators=(",", ":"))


def as_logfmt(number: int, text: str) -> str:
    fields = fields_of(number, json.dumps(text))
    return " ".join(f"{name}={value}" for name, value in fields.items())


def as_cri(number: int, text: str) -> str:
    return f"2027-01-04T10:00:00.{number:09}Z stdout F {text}"


class Source(enum.Enum):
    PIPE = enum.auto()
    PIPE_LINE_BY_LINE = enum.auto()
    FILE = enum.auto()


class Case(NamedTuple):
    label: str
    line: Callable[[int, str], str]
    instructions_max: int
    source: Source = Source.PIPE


CASES = [
    Case("Text", lambda _, text: text, 6_250),
    Case("Text in colour", lambda _, text: f"\x1b[2m{text[:20]}\x1b[0m{text[20:]}", 9_500),
    Case("JSON", as_json, 11_900),
    Case("logfmt", as_logfmt, 13_700),
    Case("JSON, one line per write", as_json, 14_500, Source.PIPE_LINE_BY_LINE),
    Case("Text in the sidecar", lambda _, text: text, 5_850, Source.FILE),
    Case("JSON in the sidecar", as_json, 8_300, Source.FILE),
    Case("Text in a container's log", as_cri, 6_450, Source.FILE),
]


@contextlib.contextmanager
def destination(binary: str, work: Path, records: int) -> Iterator[str]:
    """Yields the option for a new receiver, and checks afterwards that so many `records` have arrived."""
    receive = [binary, "receive", "--listen=127.0.0.1:0", f"--dir={work}/received"]
    with subprocess.Popen(receive, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as receiver:
        try:
            assert receiver.stdout
            address = receiver.stdout.readline().split()[-1]
            yield f"--to=receivers://{address}/app?name=counts&ring.dir={work}/rings&{STEADY}"
        finally:
            receiver.terminate()

    arrived = subprocess.check_output([binary, "cat", f"{work}/received", "--format=json"]).count(b"\n")
    if arrived != records:
        raise SystemExit(f"{arrived} records have arrived instead of {records}")


@contextlib.contextmanager
def run_command(binary: str, work: Path, lines: int) -> Iterator[list[str]]:
    """Yields a command that runs `cat`, and checks afterwards that its `lines` have arrived."""
    # The last record says how the program has ended.
    with destination(binary, work, lines + 1) as to:
        yield [binary, "run", to, "--flush-timeout=1m", "--", "cat"]


@contextlib.contextmanager
def printed_singly(command: list[str], lines: list[bytes], pause_seconds: float) -> Iterator[int]:
    """Has each line printed once the console has the one before, and then yields the command's PID."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as run:
        assert run.stdin and run.stdout
        for line in lines:
            os.write(run.stdin.fileno(), line)
            assert run.stdout.readline() == line
            time.sleep(pause_seconds)
        yield run.pid
        run.stdin.close()


def ship_file(valgrind: list[str], binary: str, work: Path, lines: int) -> None:
    """Has a sidecar send the file `input`, which has so many `lines`."""
    tail = [f"--spool={work}/spool", f"--tail={work}/input", "--start=beginning", "--drain-on-exit"]
    with (
        destination(binary, work, lines) as to,
        subprocess.Popen([*valgrind, binary, "sidecar", to, *tail], stderr=subprocess.DEVNULL) as sidecar,
    ):
        # By then it handles the signal, and reads the file to its end first.
        while sidecar.poll() is None and not has_open(sidecar.pid, work / "input"):
            time.sleep(0.1)
        sidecar.terminate()


def has_open(pid: int, path: Path) -> bool:
    try:
        return any(link.readlink() == path for link in Path(f"/proc/{pid}/fd").iterdir())
    except FileNotFoundError:
        return False


def instructions(binary: str, case: Case, lines: list[bytes]) -> int:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name:
        work = Path(name)
        valgrind = ["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={work}/out.%p"]
        (work / "input").write_bytes(b"".join(lines))

        if case.source is Source.FILE:
            ship_file(valgrind, binary, work, len(lines))
        elif case.source is Source.PIPE:
            with run_command(binary, work, len(lines)) as run:
                subprocess.run([*valgrind, *run, work / "input"], stdout=subprocess.DEVNULL, check=True)
        else:
            with run_command(binary, work, len(lines)) as run, printed_singly([*valgrind, *run], lines, 0):
                pass

        profiles = "".join(path.read_text() for path in work.glob("out.*"))
        return sum(map(int, re.findall(r"(?m)^totals: (\d+)$", profiles)))


def parser_wake_ups(binary: str, lines: list[bytes]) -> int:
    with (
        tempfile.TemporaryDirectory(dir="/dev/shm") as name,
        run_command(binary, Path(name), len(lines)) as command,
        printed_singly(command, lines, PACED_PAUSE_SECONDS) as pid,
    ):
        threads = (path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/status"))
        (status,) = (status for status in threads if status.startswith("Name:\tlogdrive-log\n"))
        return int(re.findall(r"(?m)^voluntary_ctxt_switches:\s(\d+)", status)[0])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("samples", type=Path, nargs="+")
    options = parser.parse_args()
    os.environ["GLIBC_TUNABLES"] = VECTOR_COPIES

    samples = [path.read_text().splitlines() for path in sorted(options.samples)]
    starts = range(0, min(map(len, samples)), BLOCK_LINES)
    texts = [line.strip() for at in starts for sample in samples for line in sample[at : at + BLOCK_LINES]]
    round_lines = BLOCK_LINES * len(samples)

    def lines_of(line: Callable[[int, str], str], count: int) -> list[bytes]:
        numbered = enumerate(itertools.islice(itertools.cycle(texts), count))
        return [line(number, text).encode() + b"\n" for number, text in numbered]

    print("| Per line | Count | Limit |\n|---|---|---|")
    is_within_limits = True
    for case in CASES:
        few, many = (rounds * round_lines for rounds in ((2, 12) if case.source is Source.PIPE_LINE_BY_LINE else (10, 40)))
        short, long = (instructions(options.binary, case, lines_of(case.line, count)) for count in (few, many))
        count = (long - short) // (many - few)
        print(f"| {case.label}: instructions | {count:,} | {case.instructions_max:,} |", flush=True)
        is_within_limits &= count <= case.instructions_max

    wake_ups = parser_wake_ups(options.binary, lines_of(as_json, PACED_LINES)) / PACED_LINES
    print(f"| The parser's wake-ups, at up to 1,000 lines/s | {wake_ups:.2f} | {WAKE_UPS_MAX} |")
    if not is_within_limits or wake_ups > WAKE_UPS_MAX:
        raise SystemExit("a count exceeds its limit")


if __name__ == "__main__":
    main()
