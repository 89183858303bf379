"""What the tests share: a receiver of our own in a process, programs of the users' kind, and
waiting for conditions.

BINARY names the `logdrive` command (LOGDRIVE_... would be an option). Every test has rings and
spools in a directory of its own.
"""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
from collections.abc import Callable, Iterator

import pytest

import logdrive

BINARY = os.environ["BINARY"]
# The machine that runs this may be busy.
PATIENCE_SECONDS = 60.0


def wait_until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.02)


def assert_limit(is_met: bool, measured: str) -> None:
    """Checks a limit on time, rate or share, which holds only on an idle machine. `.ci/timing` runs
    the `test_timed_` tests one at a time with TEST_TIMING=1, which enforces their limits.
    """
    assert "::test_timed_" in os.environ["PYTEST_CURRENT_TEST"], "start the test's name with test_timed_"
    if os.environ.get("TEST_TIMING") == "1":
        assert is_met, f"a limit is not met: {measured}"


def without_invalid_reports(lines: list[bytes]) -> tuple[list[bytes], int]:
    """Returns a file's other lines, and how many invalid calls its loss reports admit in the end.

    The number and the places of those reports depend on timing.
    """
    reports = [re.search(rb"has refused (\d+) records? in total \(invalid\)", line) for line in lines]
    others = [line for line, report in zip(lines, reports, strict=True) if report is None]
    return others, max((int(report[1]) for report in reports if report), default=0)


def closing_threads() -> set[str]:
    """The IDs of the threads that deliver what closed handlers have left."""
    found = set()
    own_name = pathlib.Path("/proc/thread-self/comm").read_text()
    python_threads = {thread.native_id for thread in threading.enumerate()} | {threading.get_native_id()}
    for task in pathlib.Path("/proc/self/task").iterdir():
        # A thread can end after the listing.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            # A new thread has its creator's name until it has run, and does not sleep before that.
            sleeps = "State:\tS" in (task / "status").read_text()
            name = (task / "comm").read_text()
            may_be_new = not sleeps and name == own_name and int(task.name) not in python_threads
            if may_be_new or name == "logdrive-close\n":
                found.add(task.name)
    return found


class Receiver:
    """`logdrive receive` with its directory."""

    def __init__(self, folder: pathlib.Path, port: int) -> None:
        self.folder = folder
        self.address = f"127.0.0.1:{port}"
        self.earlier_closing_threads = closing_threads()
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(
            [BINARY, "receive", "--listen", self.address, "--dir", str(self.folder)],
            stdout=subprocess.PIPE,
            text=True,
        )
        line = self.process.stdout.readline()
        assert line.startswith("listening on "), line

    def kill(self) -> None:
        self.process.send_signal(signal.SIGKILL)
        self.process.wait(PATIENCE_SECONDS)
        self.process.stdout.close()

    def url(self, topic: str = "app-logs", **options: object) -> str:
        """A close or an exit gets enough time for a busy machine. None selects an option's default."""
        options = {"close.deadline": "50s", **options}
        parameters = "".join(f"&{name}={value}" for name, value in options.items() if value is not None)
        return f"receivers://{self.address}/{topic}?linger=1ms{parameters}"

    def lines(self, topic: str = "app-logs") -> list[str]:
        """The records as `logdrive cat` writes them, without reports of refused calls."""
        # Closing a handler waits only half a second for an acknowledgement.
        wait_until(lambda: closing_threads() <= self.earlier_closing_threads, "closed handlers have delivered")
        output = subprocess.run(
            [BINARY, "cat", "--format", "json", "--topic", topic, str(self.folder)],
            capture_output=True,
            text=True,
            timeout=PATIENCE_SECONDS,
        )
        assert output.returncode == 0, output.stderr
        return [line for line in output.stdout.splitlines() if '"logdrive.refused"' not in line]

    def records(self, topic: str = "app-logs") -> list[dict]:
        """The origin is left out of the attributes where it repeats the members `name` and `host`."""
        records = [json.loads(line) for line in self.lines(topic)]
        for record in records:
            for attribute, member in ("service.name", "name"), ("host.name", "host"):
                if attribute in record["attributes"] and record["attributes"][attribute] == record.get(member):
                    del record["attributes"][attribute]
        return records

    def messages(self, topic: str = "app-logs") -> list[str]:
        return [record["value"] for record in self.records(topic)]

    def drained(self, topic: str = "app-logs", **options: object) -> list[str]:
        """The messages, when what dead processes left has been delivered, as the next process of
        the name does.
        """
        environment = dict(os.environ)
        folder = environment.pop("LOGDRIVE_RING_DIR")
        subprocess.run(
            [BINARY, "drain", folder, "--to", self.url(**options)],
            env=environment,
            capture_output=True,
            timeout=2 * PATIENCE_SECONDS,
        )
        return self.messages(topic)

    def verified(self, *arguments: str) -> dict:
        """The verdict of `logdrive verify`: nothing damaged, nothing missing."""
        output = subprocess.run(
            [BINARY, "verify", "--json", *arguments, str(self.folder)],
            capture_output=True,
            text=True,
            timeout=PATIENCE_SECONDS,
        )
        assert output.stdout, output.stderr
        verdict = json.loads(output.stdout)
        # pytest would shorten a message that is no string.
        assert verdict["verdict"] in ("complete", "lost", "unknown") and verdict["missing"] == 0, output.stdout
        return verdict


@pytest.fixture(autouse=True)
def rings(monkeypatch: pytest.MonkeyPatch) -> Iterator[pathlib.Path]:
    """Rings and spools of this test alone, in memory as in life, for its children too."""
    folder = pathlib.Path(tempfile.mkdtemp(prefix="logdrive-python-", dir="/dev/shm"))
    monkeypatch.setenv("LOGDRIVE_RING_DIR", str(folder))
    yield folder
    shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture
def receiver(tmp_path: pathlib.Path) -> Iterator[Receiver]:
    # Keeps the port from parallel tests while the receiver is down.
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        receiver = Receiver(tmp_path / "received", reserved.getsockname()[1])
        yield receiver
        receiver.kill()


@pytest.fixture
def down() -> Iterator[str]:
    """The URL of a port that refuses connections."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield f"receivers://127.0.0.1:{closed.getsockname()[1]}/down"


@pytest.fixture
def client(receiver: Receiver) -> Iterator[logdrive.Client]:
    client = logdrive.Client(receiver.url())
    yield client
    client.close()


class Programs:
    """Programs as users write them, each run by an interpreter of its own."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder

    def write(self, source: str, name: str = "program.py") -> pathlib.Path:
        path = self.folder / name
        path.write_text(textwrap.dedent(source))
        return path

    def start(self, source: str, *arguments: str, **keywords: object) -> subprocess.Popen:
        command = [sys.executable, str(self.write(source)), *arguments]
        return subprocess.Popen(command, text=True, **{"stdout": subprocess.PIPE, **keywords})

    def run(self, source: str, *arguments: str, flags: tuple[str, ...] = ()) -> str:
        """What it printed; it must end by itself, with status 0 and nothing on standard error."""
        command = [sys.executable, *flags, str(self.write(source)), *arguments]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE_SECONDS)
        assert ended.returncode == 0, f"status {ended.returncode}: {ended.stderr}"
        assert not ended.stderr, ended.stderr
        return ended.stdout


@pytest.fixture
def programs(tmp_path: pathlib.Path) -> Programs:
    return Programs(tmp_path)


def pytest_terminal_summary(terminalreporter) -> None:
    """The sums as cargo prints them, for .ci/run."""
    count = {name: len(terminalreporter.stats.get(name, [])) for name in ("passed", "failed", "error", "skipped")}
    failed = count["failed"] + count["error"]
    print(
        f"test result: {'FAILED' if failed else 'ok'}. {count['passed']} passed; {failed} failed; "
        f"{count['skipped']} ignored; 0 measured; 0 filtered out"
    )
