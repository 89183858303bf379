"""A running program, which may continue as a daemon."""

import contextlib
import ctypes
import os
import pathlib
import re
import select
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable

from support import wait_until

# A program that takes longer hangs.
TIMEOUT_SECONDS = 120
POLL_SECONDS = 0.01
_PR_SET_CHILD_SUBREAPER = 36


def _pidfd_open(pid: int) -> int:
    """A Python that was built for old kernels lacks `os.pidfd_open`."""
    descriptor = ctypes.CDLL(None, use_errno=True).pidfd_open(pid, 0)
    assert descriptor >= 0, f"cannot watch process {pid}: {os.strerror(ctypes.get_errno())}"
    return descriptor


class Process:
    def __init__(self, command: list, directory: pathlib.Path, environment: dict[str, str], stdout: int) -> None:
        # A daemon becomes our child, so that we get its status.
        assert ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0, "cannot adopt daemons"
        self.errors = tempfile.TemporaryFile()
        self.first = subprocess.Popen(
            command,
            bufsize=0,
            cwd=directory,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=stdout,
            stderr=self.errors,
            start_new_session=True,
        )
        self.pid = self.first.pid
        self.status: int | None = None
        self.deadline = time.monotonic() + TIMEOUT_SECONDS

    def __enter__(self) -> "Process":
        return self

    def __exit__(self, *_raised: object) -> None:
        if self.status is None:
            # The group includes a forked child.
            os.killpg(self.pid, signal.SIGKILL)
            self._reap()
        self.first.stdin.close()
        self.errors.close()

    def stderr(self) -> str:
        descriptor = self.errors.fileno()
        return os.pread(descriptor, os.fstat(descriptor).st_size, 0).decode(errors="replace")

    def resume(self) -> None:
        # If it has ended meanwhile, its status tells why.
        with contextlib.suppress(BrokenPipeError):
            self.first.stdin.write(b".")

    def follow_daemon(self, find_pid: Callable[[], re.Match | None]) -> None:
        self.pid = int(wait_until("the daemon's start", find_pid)[1])
        self.status = None

    def runs_until(self, condition: Callable[[], object]) -> bool:
        """Returns false if the process ends first."""
        while not condition():
            if self._ends_within(POLL_SECONDS):
                return False
        return True

    def wait(self) -> int:
        """Returns the exit status, or the negated signal."""
        self.runs_until(lambda: False)
        return self.status

    def _ends_within(self, seconds: float) -> bool:
        if self.status is None:
            assert time.monotonic() < self.deadline, f"it has not ended after {TIMEOUT_SECONDS} s:\n{self.stderr()}"
            with open(_pidfd_open(self.pid)) as handle:
                if select.select([handle], [], [], seconds)[0]:
                    self._reap()
        return self.status is not None

    def _reap(self) -> None:
        is_first = self.pid == self.first.pid
        self.status = self.first.wait() if is_first else os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
