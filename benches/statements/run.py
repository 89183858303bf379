"""Log statements of the installed C library beside Quill's, at 50 call sites. Needs x86-64.

    benches/compare/quill.sh      installs both and runs all cases

Contenders take turns, and each figure is the median of the rounds. The cases:

    sustained  a loop that waits for room, then a flush; Quill writes a file on tmpfs
    file       the same into a file on tmpfs, also beside spdlog's asynchronous logger
    layout     the same with Quill's line: local time, level, logger, location and message
    flushed    that line with flush_on=trace, so that each call waits until it is written
    burst      a loop of 1,000,000 statements with default options
    warm       100,000 calls per second, each timed
    features   the warm case with context, three destinations, the recorder or a rate limit
    cold       2,000 calls per second, with 4 MiB of other memory read before each
"""

import argparse
import dataclasses
import hashlib
import json
import os
import statistics
import subprocess
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
BLOCK = "&ring.full=block&spool.full=block&ring.full_deadline=1m"
LAYOUT = "&time_zone=local&layout={time:%F %T%.6f} {level:<5} {logger} {file}:{line} {message}"
COLUMNS = {
    "time": "Time per line, µs",
    "rate": "Million records/s",
    "cpu": "Client CPU, ns",
    "bytes": "Wire bytes",
    "refused": "Refused, %",
    "typical": "Typical, ns",
    "p99.9": "p99.9, ns",
    "slow": "Above 500 ns, %",
}


@dataclasses.dataclass(frozen=True)
class Case:
    mode: str
    records: int
    columns: tuple[str, ...]
    # Pairs of language and format. Further options may follow the format.
    variants: tuple[tuple[str, str], ...]
    options: str = ""
    peers: tuple[str, ...] = ("Quill",)
    writes_file: bool = False


FORMATS = (("c++", "text"), ("c++", "ecs"))
LANGUAGES = (("c", "text"), ("c++", "text"), ("rust", "text"))
NAMED = (("named", "text"),)
FEATURES = (
    ("c++", "text"),
    ("scoped", "text"),
    ("named", "text"),
    ("c++", "text&destination.a=receivers://ADDRESS/a&destination.b=receivers://ADDRESS/b"),
    ("c++", "text&level=warn&recorder=info"),
    ("c++", "text&site.rate_max=1/s"),
)
CASES = {
    "sustained": Case("loop", 3_000_000, ("rate", "cpu", "bytes"), FORMATS, BLOCK),
    "file": Case("loop", 3_000_000, ("rate", "cpu"), FORMATS[:1], BLOCK, ("Quill", "spdlog"), True),
    "layout": Case("loop", 3_000_000, ("rate", "cpu"), NAMED, BLOCK + LAYOUT, writes_file=True),
    "flushed": Case("loop", 20_000, ("time", "cpu"), NAMED, f"{LAYOUT}&flush_on=trace", (), True),
    # Quill's queue grows instead of refusing.
    "burst": Case("loop", 1_000_000, ("refused",), FORMATS, peers=()),
    "warm": Case("warm", 15_000, ("typical", "p99.9", "slow"), LANGUAGES),
    "features": Case("warm", 15_000, ("typical",), FEATURES, peers=()),
    "cold": Case("cold", 300, ("typical",), LANGUAGES),
}


def build(prefix: Path, library: str, work: Path) -> Path:
    """Returns the program for a prefix, and compiles it unless its inputs are unchanged."""
    headers = [*prefix.glob(f"include/{library}/*.h"), *prefix.glob(f"include/{library}*.h*")]
    sources = [*HERE.glob("sites.*"), HERE / "load.cpp", HERE.parent / "compare/timing.hpp"]
    inputs = b"".join(path.read_bytes() for path in sorted([*headers, *sources]))
    program = work / f"{library}-{hashlib.sha256(bytes(prefix) + inputs).hexdigest()[:16]}"
    if not program.exists():
        work.mkdir(parents=True, exist_ok=True)
        flags = ["-O2", "-DNDEBUG", "-pthread", f"-I{prefix}/include"]
        rest = [f"-D{library.upper()}"]
        if library == "spdlog":
            rest += subprocess.check_output(["pkg-config", "--cflags", "--libs", library], text=True).split()
        elif library == "logdrive":
            rest = [f"{program}.o", f"-L{prefix}/lib", f"-Wl,-rpath,{prefix}/lib", "-llogdrive"]
            subprocess.run(["gcc", *flags, "-c", f"{HERE}/sites.c", "-o", rest[0]], check=True)
        command = ["g++", "-std=c++17", *flags, f"{HERE}/load.cpp", *rest, "-o", str(program)]
        subprocess.run(command, check=True)
    return program


def build_rust(archive: Path, work: Path) -> Path:
    """Returns the program whose call sites are in `archive`, the build of sites.rs."""
    program = work / "rust"
    flags = ["-std=c++17", "-O2", "-DNDEBUG", "-DRUST", "-pthread", "-Wl,--gc-sections"]
    subprocess.run(["g++", *flags, f"{HERE}/load.cpp", str(archive), "-o", str(program)], check=True)
    return program


@dataclasses.dataclass(frozen=True)
class Contender:
    name: str
    program: Path
    language: str = "c++"
    # None for a peer.
    format: str | None = None

    def measure(self, case: Case, arguments: argparse.Namespace) -> dict[str, float]:
        def run(target: str) -> dict[str, float]:
            language = "named" if case.variants == NAMED else self.language
            load = [case.mode, target, language, str(arguments.sites), str(case.records)]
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
                if case.mode == "loop" and file.read_bytes().count(b"\n") != case.records:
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
                    figures = run(url.replace("ADDRESS", address) + case.options)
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


def report(name: str, contenders: list[Contender], arguments: argparse.Namespace) -> None:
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
    parser.add_argument("--rust", type=Path, help="the archive of the example `statements`")
    parser.add_argument("--binary", default=os.environ.get("BIN", "logdrive"), help="the receiver")
    parser.add_argument("--work", type=Path, default=HERE / "../../target/bench-statements")
    parser.add_argument("--rounds", type=int, default=31, help="0 only compiles")
    parser.add_argument("--sites", type=int, default=50, help="how many call sites take turns")
    arguments = parser.parse_args()
    if unknown := set(arguments.cases) - set(CASES):
        parser.error(f"unknown cases: {', '.join(sorted(unknown))}")
    peers = []
    if arguments.quill:
        for name, prefix in ("Quill", arguments.quill.resolve()), ("spdlog", Path("/usr")):
            peers.append(Contender(name, build(prefix, name.lower(), arguments.work)))
    programs = {it: build(it.resolve(), "logdrive", arguments.work) for it in arguments.prefix}
    rust = arguments.rust and build_rust(arguments.rust, arguments.work)
    for name in (arguments.cases or CASES) if arguments.rounds else ():
        contenders = []
        for prefix, program in programs.items():
            source = f" ({prefix.name})" if len(programs) > 1 else ""
            for language, output in CASES[name].variants:
                label = f"{language.upper()}, {output}{source}"
                if language != "rust":
                    contenders.append(Contender(label, program, language, output))
                elif rust and prefix == arguments.prefix[-1]:
                    contenders.append(Contender(label, rust, language, output))
        report(name, contenders + [it for it in peers if it.name in CASES[name].peers], arguments)


main()
