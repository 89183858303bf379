"""Counts the instructions of a `tracing` event on its way into a file, and fails above a limit.

Needs Valgrind, and the program of events.rs, which .ci/tracing-counts builds. A figure is the
difference between a long run and a short one, which leaves out opening and closing. It excludes the
kernel. `fmt` is tracing-subscriber's layer with tracing-appender's `non_blocking`.
"""

import argparse
import os
import re
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

SHORT_EVENTS = 2_000
LONG_EVENTS = 22_000
# Valgrind runs one thread at a time. A call may then wait long, and a chance backlog be compressed.
STEADY = "ring.full=block&ring.full_deadline=1m&codec=none"
# Valgrind would count each byte of a `rep movsb` as an instruction.
VECTOR_COPIES = {"GLIBC_TUNABLES": "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff"}


class Count(NamedTuple):
    caller: int
    total: int

    def __str__(self) -> str:
        return f"{self.caller:,} / {self.total:,}"


class Case(NamedTuple):
    label: str
    load: str
    is_json: bool
    limit: Count


CASES = [
    Case("Text", "plain", False, Count(2_200, 5_600)),
    Case("Text, in two spans", "in-spans", False, Count(3_800, 9_300)),
    Case("The same, creating the spans too", "new-spans", False, Count(11_000, 16_500)),
    Case("JSON, in two spans", "in-spans", True, Count(3_800, 9_000)),
]


def instructions(program: Path, back_end: str, case: Case, events: int) -> Count:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name:
        directory = Path(name)
        place = f"{directory}/log"
        if back_end == "logdrive":
            options = "&format=json" if case.is_json else ""
            place = f"file://{place}?name=counts&ring.dir={directory}/ring&{STEADY}{options}"
        valgrind = ["valgrind", "-q", "--tool=callgrind", "--separate-threads=yes"]
        output = f"--callgrind-out-file={directory}/out"
        command = [*valgrind, output, str(program), back_end, place, case.load, str(events)]
        subprocess.run(command, env=os.environ | VECTOR_COPIES, check=True)
        lines = (directory / "log").read_text().count("request served")
        if lines != events:
            raise SystemExit(f"{case.label}: {back_end} wrote {lines} of {events} lines")
        profiles = [path.read_text() for path in sorted(directory.glob("out-*"))]
        threads = [int(re.findall(r"(?m)^totals: (\d+)$", profile)[0]) for profile in profiles]
        return Count(threads[0], sum(threads))


def per_event(program: Path, back_end: str, case: Case) -> Count:
    short = instructions(program, back_end, case, SHORT_EVENTS)
    long = instructions(program, back_end, case, LONG_EVENTS)
    events = LONG_EVENTS - SHORT_EVENTS
    return Count((long.caller - short.caller) // events, (long.total - short.total) // events)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the program of events.rs")
    program = parser.parse_args().program
    print("| Event (caller / all threads) | logdrive | `fmt` | Limit |\n|---|---|---|---|")
    excesses = []
    for case in CASES:
        ours = per_event(program, "logdrive", case)
        theirs = per_event(program, "fmt-json" if case.is_json else "fmt", case)
        print(f"| {case.label} | {ours} | {theirs} | {case.limit} |", flush=True)
        if ours.caller > case.limit.caller or ours.total > min(case.limit.total, theirs.total):
            excesses.append(f"{case.label}: the instructions exceed the limit or those of fmt")
    if excesses:
        raise SystemExit("\n".join(excesses))


main()
