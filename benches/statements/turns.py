"""Runs the programs of driver.cpp in short turns, so that all meet the same load."""

import array
import collections
import contextlib
import os
import random
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from contenders import CONTENDERS, Contender
from figures import Turn

# The samples per turn of each case, which then takes 15 to 30 ms.
CASES = {"warm": 1000, "cold": 20, "bursts": 12}
# New processes have new addresses, and so other conflicts in the caches. No run has fewer rounds:
# these suffice for an interval, and put twelve warm calls beyond the 99.9th percentile.
ROUNDS_PER_PROCESS = 12

# The turns of each contender and case, in the order of the rounds.
Results = dict[tuple[str, str], list[Turn]]


class Driver:
    """A process that is stopped between its turns, with its background threads."""

    def __init__(self, contender: Contender, program: Path, directory: Path) -> None:
        self.contender = contender
        self.directory = directory
        # Standard error has expected notices, such as the growth of Quill's queue.
        with (directory / "errors").open("w") as errors:
            self.process = subprocess.Popen(
                [program, *contender.arguments(directory)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
            )

    def failure(self) -> SystemExit:
        status = self.process.wait()
        errors = (self.directory / "errors").read_text()
        return SystemExit(f"{self.contender.label}: status {status}: {errors}")

    def pin(self, cpu: int) -> None:
        """Binds only the logging thread."""
        os.sched_setaffinity(self.process.pid, {cpu})

    def take_turn(self, case: str) -> Turn:
        assert self.process.stdin and self.process.stdout
        self.process.send_signal(signal.SIGCONT)
        print(case, CASES[case], file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        if not answer:
            raise self.failure()
        self.process.send_signal(signal.SIGSTOP)
        samples = sorted(map(float, answer.split()), reverse=True)
        return array.array("f", samples)

    def finish(self) -> None:
        """Lets the process flush and end, and exits if it lost a record."""
        self.process.send_signal(signal.SIGCONT)
        calls, _ = self.process.communicate()
        if self.process.returncode:
            raise self.failure()
        self.contender.check_lines(self.directory, int(calls))


@contextlib.contextmanager
def started(contender: Contender, program: Path) -> Iterator[Driver]:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        driver = Driver(contender, program, Path(directory))
        try:
            # This turn waits for the start of the process, and does not count.
            driver.take_turn("warm")
            yield driver
            driver.finish()
        finally:
            # After a failure, a stopped process would stay forever.
            driver.process.kill()
            driver.process.wait()


def run_round(drivers: dict[str, Driver], cases: list[str], cpu: int, results: Results) -> None:
    for driver in drivers.values():
        driver.pin(cpu)
    for case in cases:
        for name in random.sample(list(drivers), len(drivers)):
            results[name, case].append(drivers[name].take_turn(case))


def measure(built: dict[str, Path], cases: list[str], seconds: float) -> Results:
    """Runs sets of rounds until they have taken `seconds`, not counting starts and flushes."""
    results: Results = collections.defaultdict(list)
    cpus = sorted(os.sched_getaffinity(0))
    remaining = seconds
    while remaining > 0:
        with contextlib.ExitStack() as stack:
            drivers = {
                name: stack.enter_context(started(CONTENDERS[name], program))
                for name, program in built.items()
            }
            began = time.monotonic()
            for number in range(ROUNDS_PER_PROCESS):
                run_round(drivers, cases, cpus[number % len(cpus)], results)
            remaining -= time.monotonic() - began
    return results
