"""The CPU time and the memory of another process."""

import contextlib
import ctypes
import os
import re
import time
from pathlib import Path

LIBC = ctypes.CDLL(None)
JIT_THREADS = ("C1 Compiler", "C2 Compiler")


def cpu_nanos(pid: int) -> int:
    """User and system time, without a JVM's compiler, which is idle in a long-running service."""
    clock = ctypes.c_int()
    error = LIBC.clock_getcpuclockid(pid, ctypes.byref(clock))
    if error:
        raise OSError(error, os.strerror(error))

    # This clock includes the threads that have ended.
    nanos = time.clock_gettime_ns(clock.value)
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if (thread / "comm").read_text().startswith(JIT_THREADS):
                nanos -= int((thread / "schedstat").read_text().split()[0])
    return nanos


def memory_mib(pid: int, without: Path) -> float:
    """Resident anonymous and shared memory, without the mapping of one file on tmpfs.

    The pages of files on a disk do not count, because the kernel can reclaim them.
    """
    status = Path(f"/proc/{pid}/status").read_text()
    resident = re.findall(r"Rss(?:Anon|Shmem):\s+(\d+)", status)

    mappings = Path(f"/proc/{pid}/smaps").read_text()
    excluded = re.findall(rf"(?s){re.escape(str(without))}\n.*?Rss:\s+(\d+)", mappings)
    return (sum(map(int, resident)) - sum(map(int, excluded))) / 1024
