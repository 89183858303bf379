"""Runs a plan's program, with logdrive or as the twin, and recovers what it has left."""

import contextlib
import dataclasses
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
import time

import builds
import destinations
from plan import ROUND, Plan
from support import clean_environment

# A program that takes longer hangs.
TIMEOUT_SECONDS = 120
_LINE = re.compile(r"@@(\w+\.\w+) (\d+) (.*?) @@")

# A line's source, such as `first.main`, and its number within that source.
Identity = tuple[str, int]


@dataclasses.dataclass
class Result:
    status: int
    # From the start of the ending until the process was gone; None if the ending never started.
    exit_seconds: float | None
    # The calls that returned before the ending started, and after that.
    returned_before: list[Identity]
    returned_after: list[Identity]
    stderr: str


def parse_lines(text: str) -> list[tuple[Identity, str]]:
    return [((source, int(number)), line) for source, number, line in _LINE.findall(text)]


def _identities(entries: str) -> list[Identity]:
    return [(source, int(number)) for source, number in re.findall(r"^(\w+\.\w+) (\d+)\n", entries, re.MULTILINE)]


class Site:
    """A directory in which programs run, with the outputs and the state that they share."""

    def __init__(self, kinds: tuple[str, ...] = ()) -> None:
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="logdrive-twin-"))
        self.rings = pathlib.Path(tempfile.mkdtemp(prefix="logdrive-twin-", dir="/dev/shm"))
        self.outputs = [destinations.create(kind, self.directory) for kind in kinds]

    def __enter__(self) -> "Site":
        return self

    def __exit__(self, *_raised: object) -> None:
        for output in self.outputs:
            output.close()
        shutil.rmtree(self.directory)
        shutil.rmtree(self.rings)

    def own_text(self) -> str:
        """What the twin has written."""
        return "".join(path.read_text(errors="replace") for path in self.directory.glob("own.log*"))

    def url(self, plan: Plan) -> str:
        options = ["name=twin", f"ring.dir={self.rings}", f"spool.dir={self.directory}/spool"]
        options += [f"destination.second={output.url}" for output in self.outputs[1:]]
        if plan.close_deadline_ms:
            options.append(f"close.deadline={plan.close_deadline_ms}ms")
        if plan.flush_on_signal:
            options.append("flush_on_signal=true")
        return f"{self.outputs[0].url}?{'&'.join(options)}"

    def run(self, plan: Plan, role: str = "first", lines: list[str] = ROUND) -> Result:
        """Runs the twin if the site has no outputs."""
        (self.directory / "lines").write_text("".join(f"{line}\n" for line in lines))
        journal = self.directory / "journal"
        journal.write_text("")
        environment = plan.environment(role)
        if self.outputs:
            environment["TWIN_URL"] = self.url(plan)
        status, stderr, end_time = self._execute(builds.command(plan), self.outputs, environment)
        entries = journal.read_text()
        ending = re.search(r"^ending (\d+)\n", entries, re.MULTILINE)
        if not ending:
            return Result(status, None, _identities(entries), [], stderr)
        before = _identities(entries[: ending.start()])
        after = _identities(entries[ending.end() :])
        return Result(status, end_time - int(ending[1]) / 1000, before, after, stderr)

    def drain(self, output: destinations.Output) -> None:
        name = "twin" if output is self.outputs[0] else "twin-second"
        spool = self.directory / "spool"
        spool.mkdir(mode=0o700, exist_ok=True)
        command = [builds.BINARY, "drain", spool, "--to", output.url, "--name", name, "--set", f"ring.dir={self.rings}"]
        status, stderr, _ = self._execute(command, [output], {})
        assert status == 0, f"drain to {output.url} ended with {status}:\n{stderr}"

    def _execute(self, command: list, used: list[destinations.Output], variables: dict[str, str]) -> tuple[int, str, float]:
        """Returns the status, the standard error and the time at which the process had ended."""
        with contextlib.ExitStack() as resources:
            stdout = subprocess.DEVNULL
            for output in used:
                stdout = output.before_run() or stdout
                resources.callback(output.after_run)
            stderr = resources.enter_context(tempfile.TemporaryFile("w+", errors="replace"))
            process = subprocess.Popen(
                command,
                cwd=self.directory,
                env=clean_environment(**variables),
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                start_new_session=True,
            )
            try:
                status = process.wait(TIMEOUT_SECONDS)
            except subprocess.TimeoutExpired:
                # The group includes a forked child.
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
                raise AssertionError(f"{command[0]} hangs: it has not ended after {TIMEOUT_SECONDS} s") from None
            end_time = time.time()
            stderr.seek(0)
            return status, stderr.read(), end_time
