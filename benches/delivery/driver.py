"""Drives one contender's service, and collects what it logged and what arrived.

A service maps the file in the variable CALLS, which has three 64-bit times for each call of a run:
when it is due, when it began and when it returned. They are ns of the monotonic clock. The driver
writes the first and the service the others, so they are exact even after `kill -9`.

The service logs that it has started, since some senders begin their work only with a record. It
prints `ready` and reads `FIRST COUNT DEADLINE`. It logs COUNT records, numbered from FIRST, but none
after the deadline. Then it prints `ready` again.
"""

import array
import dataclasses
import random
import select
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from contenders import NULL_SINK, Contender
from destinations import Destination, Readable
from process import cpu_nanos, memory_mib
from programs import Programs
from workload import NANOS_PER_SECOND, Load

CALLS_MAX = 4_000_000
TIMES_PER_CALL = 3
TIME_BYTES = 8
# Services that start together are up to this far apart, so that they do not wake together.
STAGGER_NANOS = 100_000_000
# Writing a long schedule takes time, and a service that starts late would log a burst.
SCHEDULING_NANOS_PER_CALL = 500
# How far a service may be behind its schedule at the end.
GRACE_SECONDS = 0.2
ANSWER_SECONDS_MAX = 130
# Longer than a linger.
PAUSE_SECONDS = 0.25
SENDING_SECONDS_MAX = 30
# Longer than any sender's default interval.
PATIENCE_SECONDS = 6


@dataclasses.dataclass(frozen=True)
class Usage:
    cpu_nanos: int
    wire_bytes: int


@dataclasses.dataclass(frozen=True)
class Run:
    planned: int
    # The times of the calls that have returned.
    began: list[int]
    returned: list[int]
    # The time of each record's first arrival, by the index of its call.
    arrivals: dict[int, int]
    # The totals when the last record had arrived.
    usage: Usage

    @property
    def lost(self) -> int:
        return len(self.returned) - len(self.arrivals)


class Driver:
    def __init__(
        self, contender: Contender, programs: Programs, destination: Destination, errors: Path
    ) -> None:
        self.contender = contender
        self.destination = destination
        self.commands = programs.commands(contender, destination.address)
        self.errors = errors
        self.service: subprocess.Popen[str] | None = None
        self.agent: subprocess.Popen[str] | None = None
        # The numbers of the current run's records.
        self.numbers = range(0)

        self.calls = programs.memory / f"{contender.name}.calls"
        with self.calls.open("wb") as file:
            file.truncate(CALLS_MAX * TIMES_PER_CALL * TIME_BYTES)

    def spawn(self, command: list[str], **variables: str) -> subprocess.Popen[str]:
        environment = {**self.commands.environment, **variables, "CALLS": str(self.calls)}
        pipe = subprocess.PIPE
        with self.errors.open("a") as errors:
            return subprocess.Popen(
                command, env=environment, stdin=pipe, stdout=pipe, stderr=errors, text=True
            )

    def processes(self) -> Iterator[subprocess.Popen[str]]:
        return filter(None, [self.service, self.agent])

    def start(self, **variables: str) -> None:
        self.service = self.spawn(self.commands.service, **variables)
        self.wait_until_ready()
        if self.commands.agent and not self.agent:
            self.agent = self.spawn(self.commands.agent)

    def kill_service(self) -> None:
        assert self.service
        self.service.kill()
        self.service.wait()

    def close(self) -> None:
        for process in self.processes():
            process.kill()
            process.wait()

    def wait_until_ready(self, run_seconds: float = 0) -> None:
        assert self.service and self.service.stdout
        seconds_max = run_seconds + ANSWER_SECONDS_MAX
        readable, _, _ = select.select([self.service.stdout], [], [], seconds_max)
        answer = self.service.stdout.readline() if readable else None
        if answer != "ready\n":
            raise RuntimeError(f"the service answered {answer!r}")

    def usage(self) -> Usage:
        if any(process.poll() is not None for process in self.processes()):
            raise RuntimeError("the service or its agent has exited")

        nanos = sum(cpu_nanos(process.pid) for process in self.processes())
        return Usage(nanos, self.destination.wire_bytes())

    def memory_mib(self) -> float:
        return sum(memory_mib(process.pid, self.calls) for process in self.processes())

    def begin(self, load: Load, seed: int = 0) -> int:
        """Returns the time from which the calls are due."""
        assert self.service
        schedule = load.schedule(seed)
        count = len(schedule)
        if count > CALLS_MAX:
            raise ValueError(f"a run has at most {CALLS_MAX} calls; make it shorter")
        self.numbers = range(self.numbers.stop, self.numbers.stop + count)

        start = time.monotonic_ns() + STAGGER_NANOS + random.randrange(STAGGER_NANOS)
        start += count * SCHEDULING_NANOS_PER_CALL
        times = array.array("q", [0]) * (count * TIMES_PER_CALL)
        times[::TIMES_PER_CALL] = array.array("q", [start + due for due in schedule])
        with self.calls.open("r+b") as file:
            times.tofile(file)

        deadline = start + round((load.seconds + GRACE_SECONDS) * NANOS_PER_SECOND)
        print(self.numbers.start, count, deadline, file=self.service.stdin, flush=True)
        return start

    def log(self, load: Load, seed: int = 0) -> None:
        self.begin(load, seed)
        self.wait_until_ready(load.seconds)

    def wait_for_pause(self) -> None:
        """Reading records while they are being sent would slow their sender."""
        deadline = time.monotonic() + SENDING_SECONDS_MAX
        while time.monotonic() < deadline:
            before = self.destination.wire_bytes()
            time.sleep(PAUSE_SECONDS)
            if self.destination.wire_bytes() == before:
                return

    def call_times(self) -> tuple[list[int], list[int]]:
        """When each finished call of the run began, and when it returned."""
        times = array.array("q")
        with self.calls.open("rb") as file:
            times.fromfile(file, len(self.numbers) * TIMES_PER_CALL)
        returned = [nanos for nanos in times[2::TIMES_PER_CALL] if nanos]
        began = times[1::TIMES_PER_CALL][: len(returned)].tolist()
        return began, returned

    def collect(self, patience_seconds: float = PATIENCE_SECONDS) -> Run:
        """Waits until all records of the run have arrived, or none has for that long."""
        began, returned = self.call_times()
        if self.contender.sender == NULL_SINK:
            return Run(len(self.numbers), began, returned, dict(enumerate(returned)), self.usage())

        assert isinstance(self.destination, Readable)
        logged = self.numbers[: len(returned)]

        arrivals: dict[int, int] = {}
        usage = self.usage()
        deadline = time.monotonic() + patience_seconds
        while len(arrivals) < len(logged) and time.monotonic() < deadline:
            self.wait_for_pause()
            usage_now = self.usage()
            known = len(arrivals)
            for number, arrival in self.destination.new_arrivals():
                if number in logged:
                    arrivals.setdefault(number - logged.start, arrival)

            if len(arrivals) > known:
                usage = usage_now
                deadline = time.monotonic() + patience_seconds

        return Run(len(self.numbers), began, returned, arrivals, usage)
