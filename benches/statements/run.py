"""The throughput of the installed C library beside Quill's, at 50 C++ call sites.

    benches/compare/quill.sh      installs both and runs all cases

Contenders take turns, and each figure is the median of the rounds. The cases:

    sustained  the usual load to a receiver, then a flush; Quill writes a file on tmpfs
    file       the same into a file on tmpfs, also beside spdlog's asynchronous logger
    layout     one named logger with Quill's line: local time, level, logger, location, message
    flushed    that line with flush_on=trace, so that each call waits until it is written
    burst      a loop of 1,000,000 statements with default options

The usual load has five named loggers, a scope of three fields and padded columns. One line in ten is
not ASCII. Calls wait for room. In a file, all contenders must write the same lines.

timing.py and counts.py measure the cost of a single call, and line_counts.py that of a line.
"""

import argparse
import dataclasses
import json
import os
import statistics
import subprocess
import tempfile
from pathlib import Path

import programs
from loads import BLOCK, NAMED, PLAIN, USUAL, Load

COMPARED_LINES = 1000
TIME_BYTES = len("2026-12-27 05:21:28.987000")
COLUMNS = {
    "time": "Time per line, µs",
    "rate": "Million records/s",
    "cpu": "Client CPU, ns",
    "bytes": "Wire bytes",
    "refused": "Refused, %",
}


@dataclasses.dataclass(frozen=True)
class Case:
    records: int
    columns: tuple[str, ...]
    load: Load
    options: str = ""
    peers: tuple[str, ...] = ("Quill",)
    writes_file: bool = False

    @property
    def formats(self) -> tuple[str, ...]:
        return ("text",) if self.writes_file else ("text", "ecs")


CASES = {
    "sustained": Case(3_000_000, ("rate", "cpu", "bytes"), USUAL, BLOCK),
    "file": Case(3_000_000, ("rate", "cpu"), USUAL, BLOCK, ("Quill", "spdlog"), True),
    "layout": Case(3_000_000, ("rate", "cpu"), NAMED, BLOCK, writes_file=True),
    "flushed": Case(20_000, ("time", "cpu"), NAMED, "&flush_on=trace", (), True),
    # Quill's queue grows instead of refusing.
    "burst": Case(1_000_000, ("refused",), PLAIN, peers=()),
}


@dataclasses.dataclass
class Runner:
    name: str
    program: Path
    # None for a peer.
    format: str | None = None
    # The first lines of the latest file, without their times.
    lines: tuple[bytes, ...] = ()

    def measure(self, case: Case, arguments: argparse.Namespace) -> dict[str, float]:
        def run(target: str) -> dict[str, float]:
            load = [target, case.load.context, str(arguments.sites), str(case.records)]
            # Standard error has expected notices: Quill's queue growth, and refusals in a burst.
            done = subprocess.run([self.program, *load], check=False, capture_output=True)
            if done.returncode:
                raise SystemExit(f"{self.name} exited with {done.returncode}: {done.stderr.decode()}")
            figures: dict[str, float] = json.loads(done.stdout)
            return figures

        with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
            places = f"ring.dir={directory}/ring"
            if self.format is None or case.writes_file:
                file = Path(directory, "log")
                url = f"file://{file}?{places}{case.options}{case.load.layout}"
                figures = run(url if self.format else str(file))
                figures.pop("bytes", None)
                text = file.read_bytes()
                if text.count(b"\n") != case.records:
                    raise SystemExit(f"{self.name} did not write {case.records} lines")
                first_lines = text.split(b"\n", COMPARED_LINES)[:-1]
                self.lines = tuple(line[TIME_BYTES:] for line in first_lines)
                return figures
            receive = [arguments.binary, "receive", "--listen=127.0.0.1:0", f"--dir={directory}/in"]
            with subprocess.Popen(
                receive, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
            ) as receiver:
                try:
                    assert receiver.stdout
                    address = receiver.stdout.readline().split()[-1]
                    url = f"receivers://{address}/bench?{places}&format={self.format}"
                    figures = run(url + case.options)
                finally:
                    receiver.terminate()
        if case.options == BLOCK and figures["refused"]:
            raise SystemExit(f"{self.name} refused records although it may wait")
        return figures


def cell(runs: tuple[dict[str, float], ...], column: str) -> str:
    if column not in runs[0]:
        return ""
    median = statistics.median(run[column] for run in runs)
    return f"{median:.0f}" if median >= 100 else f"{median:.3g}"


def report(name: str, contenders: list[Runner], arguments: argparse.Namespace) -> None:
    case = CASES[name]
    rounds = [[it.measure(case, arguments) for it in contenders] for _ in range(arguments.rounds)]
    if case.writes_file and len({it.lines for it in contenders}) > 1:
        raise SystemExit(f"{name}: the contenders did not write the same lines")
    print(f"\n| {name.capitalize()} |", *(f"{COLUMNS[column]} |" for column in case.columns))
    print("|---" * (1 + len(case.columns)) + "|")
    for contender, runs in zip(contenders, zip(*rounds, strict=True), strict=True):
        cells = (f"{cell(runs, column)} |" for column in case.columns)
        print(f"| {contender.name} |", *cells, flush=True)


def runners(case: Case, arguments: argparse.Namespace) -> list[Runner]:
    def build(name: str, library: programs.Library) -> Path:
        return programs.build("load", case.load.contender(name), library, arguments.work)

    found = []
    for prefix in arguments.prefix:
        source = f" ({prefix.name})" if len(arguments.prefix) > 1 else ""
        program = build("logdrive", programs.logdrive(prefix))
        found += [Runner(f"C++, {output}{source}", program, output) for output in case.formats]
    for peer in case.peers if arguments.quill else ():
        library = programs.quill(arguments.quill) if peer == "Quill" else programs.spdlog()
        found.append(Runner(peer, build(peer.lower(), library)))
    return found


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("cases", nargs="*", help="default: all")
    parser.add_argument("--prefix", type=Path, action="append", required=True, help="repeatable")
    parser.add_argument("--quill", type=Path, help="the prefix of Quill 7.3; without it, no peers")
    parser.add_argument("--binary", default=os.environ.get("BIN", "logdrive"), help="the receiver")
    parser.add_argument("--work", type=Path, default=programs.WORK)
    parser.add_argument("--rounds", type=int, default=31, help="0 only compiles")
    parser.add_argument("--sites", type=int, default=50, help="how many call sites take turns")
    arguments = parser.parse_args()
    if unknown := set(arguments.cases) - set(CASES):
        parser.error(f"unknown cases: {', '.join(sorted(unknown))}")
    built = {name: runners(CASES[name], arguments) for name in arguments.cases or CASES}
    for name in built if arguments.rounds else ():
        report(name, built[name], arguments)


main()
