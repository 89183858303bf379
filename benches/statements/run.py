"""The throughput of the installed C library beside Quill's, at 50 C++ call sites.

    benches/compare/quill.sh      installs both and runs all cases

Contenders take turns, and each figure is the median of the rounds. The cases:

    sustained  a loop that waits for room, then a flush; Quill writes a file on tmpfs
    file       the same into a file on tmpfs, also beside spdlog's asynchronous logger
    layout     the same with Quill's line: local time, level, logger, location and message
    flushed    that line with flush_on=trace, so that each call waits until it is written
    burst      a loop of 1,000,000 statements with default options

timing.py and counts.py measure the cost of a single call.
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
from contenders import CONTENDERS, SPDLOG

BLOCK = "&ring.full=block&spool.full=block&ring.full_deadline=1m"
LAYOUT = "&time_zone=local&layout={time:%F %T%.6f} {level:<5} {logger} {file}:{line} {message}"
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
    # Pairs of a context of library.hpp and a format.
    variants: tuple[tuple[str, str], ...]
    options: str = ""
    peers: tuple[str, ...] = ("Quill",)
    writes_file: bool = False


FORMATS = (("plain", "text"), ("plain", "ecs"))
NAMED = (("named", "text"),)
CASES = {
    "sustained": Case(3_000_000, ("rate", "cpu", "bytes"), FORMATS, BLOCK),
    "file": Case(3_000_000, ("rate", "cpu"), FORMATS[:1], BLOCK, ("Quill", "spdlog"), True),
    "layout": Case(3_000_000, ("rate", "cpu"), NAMED, BLOCK + LAYOUT, writes_file=True),
    "flushed": Case(20_000, ("time", "cpu"), NAMED, f"{LAYOUT}&flush_on=trace", (), True),
    # Quill's queue grows instead of refusing.
    "burst": Case(1_000_000, ("refused",), FORMATS, peers=()),
}


@dataclasses.dataclass(frozen=True)
class Runner:
    name: str
    program: Path
    context: str = "plain"
    # None for a peer.
    format: str | None = None

    def measure(self, case: Case, arguments: argparse.Namespace) -> dict[str, float]:
        def run(target: str) -> dict[str, float]:
            context = "named" if case.variants == NAMED else self.context
            load = [target, context, str(arguments.sites), str(case.records)]
            # Standard error has expected notices: Quill's queue growth, and refusals in a burst.
            done = subprocess.run([self.program, *load], check=False, capture_output=True)
            if done.returncode:
                raise SystemExit(f"{self.name} exited with {done.returncode}: {done.stderr.decode()}")
            figures: dict[str, float] = json.loads(done.stdout)
            return figures

        with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
            places = f"ring.dir={directory}/ring&spool.dir={directory}/spool"
            if self.format is None or case.writes_file:
                file = Path(directory, "log")
                figures = run(f"file://{file}?{places}{case.options}" if self.format else str(file))
                figures.pop("bytes", None)
                if file.read_bytes().count(b"\n") != case.records:
                    raise SystemExit(f"{self.name} did not write {case.records} lines")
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
    print(f"\n| {name.capitalize()} |", *(f"{COLUMNS[column]} |" for column in case.columns))
    print("|---" * (1 + len(case.columns)) + "|")
    for contender, runs in zip(contenders, zip(*rounds, strict=True), strict=True):
        cells = (f"{cell(runs, column)} |" for column in case.columns)
        print(f"| {contender.name} |", *cells, flush=True)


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
    peers = []
    if arguments.quill:
        quill = programs.quill(arguments.quill)
        for peer, library in (CONTENDERS["quill"], quill), (SPDLOG, programs.spdlog()):
            peers.append(Runner(peer.label, programs.build("load", peer, library, arguments.work)))
    built = {
        prefix: programs.build("load", CONTENDERS["cpp"], programs.logdrive(prefix), arguments.work)
        for prefix in arguments.prefix
    }
    for name in (arguments.cases or CASES) if arguments.rounds else ():
        contenders = []
        for prefix, program in built.items():
            source = f" ({prefix.name})" if len(built) > 1 else ""
            for context, output in CASES[name].variants:
                contenders.append(Runner(f"C++, {output}{source}", program, context, output))
        report(name, contenders + [it for it in peers if it.name in CASES[name].peers], arguments)


main()
