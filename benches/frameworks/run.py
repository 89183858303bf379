"""Compares the Java and Python adapters with their frameworks' own file loggers.

    python benches/frameworks/run.py --classpath CLASSPATH [--only REGEX] [--rounds 5] [--check]

This interpreter needs logdrive and loguru. CLASSPATH has the classes and libraries of
bindings/java/bench; without it, only the Python rows are measured.

Each contender is one process with one logging thread, which waits for room instead of dropping.
Contenders take turns, and each figure is the median over the rounds. A ratio is the median of the
rounds' ratios. logdrive writes its peer's line through `layout`, or JSON with the same content.
The contenders that end in `-pattern` have their peer's own encoder or layout instead.
In Java, two of the five fields change every four records, and each call creates its exception.

A worker reads `MODE WORKLOAD COUNT`, logs the orders 0 to COUNT - 1, waits until its file has them,
and prints one number:

    rate    records per second of a loop, until the last one is in the file
    cpu     the process's CPU time per record in ns, in the same loop
    burst   the calling thread's CPU time per call in ns, in bursts that fill no queue
    paced   the time per call in ns at 20,000 calls per second, without the slowest 1%
"""

import argparse
import dataclasses
import os
import pathlib
import re
import statistics
import subprocess
import sys
import tempfile
import urllib.parse

ORDER = re.compile(rb"order (\d+) of")
JAVA_LINE = "{time:%Y-%m-%d %H:%M:%S,%3f} {level} [{thread}] {logger} {message} {fields}"
PYTHON_LINE = "{time:%Y-%m-%d %H:%M:%S,%3f} {level} {logger} {message} {fields}"
# The number of calls of each mode and workload.
JAVA_RUNS = {
    ("rate", "message"): 200_000,
    ("rate", "fields"): 100_000,
    ("cpu", "message"): 400_000,
    ("cpu", "exception"): 8_000,
    ("burst", "message"): 20_000,
    ("burst", "fields"): 20_000,
    ("burst", "exception"): 1_000,
    ("paced", "message"): 1_000,
}
PYTHON_RUNS = {
    ("rate", "message"): 20_000,
    ("rate", "fields"): 15_000,
    ("burst", "message"): 2_000,
    ("burst", "fields"): 2_000,
    ("burst", "exception"): 250,
}


@dataclasses.dataclass(frozen=True)
class Comparison:
    ours: str
    peer: str
    options: dict[str, str]
    is_java: bool
    # The lowest ratio of rates that we accept. See "Limits" in benches/README.md.
    rate_min: float | None = None


COMPARISONS = [
    Comparison("logdrive-logback-pattern", "logback-async", {}, True),
    Comparison("logdrive-log4j-pattern", "log4j-async", {}, True),
    Comparison("logdrive-logback", "logback-async", {"layout": JAVA_LINE}, True),
    Comparison("logdrive-log4j", "log4j-async", {"layout": JAVA_LINE}, True),
    Comparison("logdrive-logback-ecs", "logback-logstash", {"format": "ecs"}, True, rate_min=1.0),
    Comparison("logdrive-log4j-ecs", "log4j-json", {"format": "ecs"}, True, rate_min=0.9),
    Comparison("logdrive-accelerated", "file-handler", {"layout": PYTHON_LINE}, False),
    Comparison("logdrive-handler", "file-handler", {"layout": PYTHON_LINE}, False),
    Comparison("logdrive-loguru", "loguru-file", {"layout": PYTHON_LINE}, False, rate_min=0.8),
]


class Worker:
    def __init__(self, name: str, comparison: Comparison, folder: pathlib.Path, rings: str, classpath: str) -> None:
        self.file = folder / f"{name}.log"
        self.offset = 0
        options = {"name": name, "ring.dir": rings, "spool.full": "block", **comparison.options}
        url = f"file://{self.file}?{urllib.parse.urlencode(options, quote_via=urllib.parse.quote)}"
        if comparison.is_java:
            java = os.path.join(os.environ["JAVA_HOME"], "bin", "java") if "JAVA_HOME" in os.environ else "java"
            flags = ["-Xms512m", "-Xmx512m", "-XX:+UseG1GC", "--enable-native-access=ALL-UNNAMED"]
            command = [java, *flags, "-cp", classpath, "io.logdrive.bench.FileWorker"]
        else:
            command = [sys.executable, str(pathlib.Path(__file__).with_name("worker.py"))]
        self.process = subprocess.Popen([*command, name, self.file, url], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, mode: str, workload: str, count: int) -> float:
        """Returns the worker's figure, after checking that its file has every record in order."""
        assert self.process.stdin and self.process.stdout
        print(mode, workload, count, file=self.process.stdin, flush=True)
        figure = float(self.process.stdout.readline())
        with self.file.open("rb") as file:
            file.seek(self.offset)
            written = file.read()
        self.offset += len(written)
        if list(map(int, ORDER.findall(written))) != list(range(count)):
            sys.exit(f"{self.file.name} has missing, repeated or reordered records")
        return figure

    def close(self) -> None:
        self.process.communicate()
        self.file.unlink(missing_ok=True)


def compare(comparison: Comparison, classpath: str, rounds: int) -> bool:
    """Prints the comparison's rows, and returns whether they keep its limit."""
    runs = JAVA_RUNS if comparison.is_java else PYTHON_RUNS
    # The JIT compiler needs several rounds.
    warm_ups = 4 if comparison.is_java else 1
    figures: dict[tuple[str, str], list[tuple[float, float]]] = {run: [] for run in runs}
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryDirectory(dir="/dev/shm") as rings:
        ours, peer = (Worker(name, comparison, pathlib.Path(folder), rings, classpath) for name in (comparison.ours, comparison.peer))
        try:
            for number in range(warm_ups + rounds):
                for run, count in runs.items():
                    measured = {worker: worker.run(*run, count) for worker in ((ours, peer) if number % 2 else (peer, ours))}
                    figures[run].append((measured[ours], measured[peer]))
        finally:
            ours.close()
            peer.close()

    is_kept = True
    for (mode, workload), pairs in figures.items():
        kept = pairs[warm_ups:]
        own, other = (statistics.median(side) for side in zip(*kept, strict=True))
        ratio = statistics.median(own / other for own, other in kept)
        measured_text = f"{own:,.0f} / {other:,.0f}{'/s' if mode == 'rate' else ' ns'} = {ratio:.2f}"
        what = f"{comparison.ours} / {comparison.peer}, {mode}, {workload}"

        if mode != "rate" or comparison.rate_min is None:
            verdict = "- | -"
        elif ratio >= comparison.rate_min:
            verdict = f">= {comparison.rate_min:g} | kept"
        else:
            verdict = f">= {comparison.rate_min:g} | MISSED"
            is_kept = False

        print(f"| {what} | {measured_text} | {verdict} |", flush=True)

    return is_kept


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--classpath", default="")
    parser.add_argument("--only", default="", help="a regular expression for logdrive's contenders")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--check", action="store_true", help="exit with 1 if a limit is missed")
    arguments = parser.parse_args()

    is_kept = True
    for comparison in COMPARISONS:
        if re.search(arguments.only, comparison.ours) and (arguments.classpath or not comparison.is_java):
            is_kept &= compare(comparison, arguments.classpath, arguments.rounds)

    return int(arguments.check and not is_kept)


sys.exit(main())
