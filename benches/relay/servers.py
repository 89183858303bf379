"""The measured servers, on a disk whose syncs are slow."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import time
from pathlib import Path

from rig import PEERS, Rig

SYNC_CALLS = "msync,fsync,fdatasync"
SECONDS_MAX = 60
# The next hop would have another machine, so it must delay neither the server nor the pods.
NEXT_HOP_NICENESS = 19
UNDO_NICENESS = ["nice", f"--adjustment=-{NEXT_HOP_NICENESS}"]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port: int = listener.getsockname()[1]
        return port


class Server(contextlib.AbstractContextManager["Server"]):
    """Runs under strace, which delays and lists its syncs. Go does not make them through libc."""

    def __init__(self, command: list[str], port: int, home: Path, sync_us: int) -> None:
        self.port = port
        self.trace = home / "syncs"
        delay = ["-e", f"inject={SYNC_CALLS}:delay_exit={sync_us}"]
        strace = ["strace", "-f", "--seccomp-bpf", "-e", f"trace={SYNC_CALLS}", "-e", "signal=none"]
        self.tracer = subprocess.Popen(
            [*UNDO_NICENESS, *strace, *delay, "-o", str(self.trace), *command], stdout=subprocess.DEVNULL
        )

        self.await_listening()
        tracer = self.tracer.pid
        self.pid = int(Path(f"/proc/{tracer}/task/{tracer}/children").read_text())

    def await_listening(self) -> None:
        deadline = time.monotonic() + SECONDS_MAX
        while self.tracer.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port)):
                return
            time.sleep(0.05)
        raise SystemExit(f"{self.tracer.args!r} does not listen")

    def __exit__(self, *_: object) -> None:
        os.kill(self.pid, signal.SIGKILL)
        self.tracer.wait()

    def field(self, file: str, name: str) -> int:
        [value] = re.findall(rf"(?m)^{name}:\s+(\d+)", Path(f"/proc/{self.pid}/{file}").read_text())
        return int(value)

    def memory_mib(self) -> float:
        """Without mapped files, which the kernel can reclaim."""
        return self.field("status", "RssAnon") / 1024

    def totals(self) -> dict[str, float]:
        ticks = Path(f"/proc/{self.pid}/stat").read_text().rsplit(")")[1].split()[11:13]
        return {
            "cores": sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK"),
            "syncs": self.trace.read_text().count("DELAYED"),
            "written_mb": self.field("io", "write_bytes") / 1e6,
        }


def logdrive(binary: str, flags: list[str], home: Path, sync_us: int) -> Server:
    port = free_port()
    place = [f"--listen=127.0.0.1:{port}", f"--dir={home}/data"]
    return Server([binary, "receive", *place, *flags], port, home, sync_us)


def relay_flags(next_hop: str) -> list[str]:
    """As the Helm chart sets them. The URL `next_hop` has a query."""
    return [f"--forward={next_hop}&spool.sync=batch&spool.bytes_max=40GiB", "--forward-ack=stored"]


def tls_flags(rig: Rig) -> list[str]:
    return [f"--tls-certificate={rig.certificate}", f"--tls-key={rig.key}"]


def collector(next_hop: str, home: Path, sync_us: int) -> Server:
    """It acknowledges a request once its persistent queue has synced that."""
    port = free_port()
    receiver = {"protocols": {"http": {"endpoint": f"127.0.0.1:{port}"}}}
    batch = {"flush_timeout": "100ms", "min_size": 8192, "sizer": "items"}
    queue = {"storage": "file_storage", "queue_size": 1_000_000, "batch": batch}
    exporter = {"endpoint": next_hop, "sending_queue": queue}
    storage = {"directory": str(home), "fsync": True}

    settings = map(json.dumps, [receiver, exporter, storage])
    return Server([str(PEERS / "collector/collector"), "gateway", *settings], port, home, sync_us)
