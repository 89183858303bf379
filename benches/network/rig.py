"""The programs, servers and delay proxies of the network benchmark."""

import contextlib
import importlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PEERS = Path(os.environ.get("PEERS_DIR", ROOT / "target/peers"))
# As in load.c.
RECORD_BYTES = 200


def with_accents(text: bytes) -> bytes:
    """Puts a character that is not ASCII into every tenth record."""
    corpus, accent = bytearray(text), "é".encode()
    for start in range(50, len(corpus) - RECORD_BYTES, 10 * RECORD_BYTES):
        corpus[start : start + len(accent)] = accent
    return bytes(corpus)


@contextlib.contextmanager
def own_name(name: str) -> Iterator[str]:
    """A client's `name`, whose files in the default directories are removed before and after."""

    def remove_files() -> None:
        for parent in ("/dev/shm", "/var/tmp"):
            shutil.rmtree(f"{parent}/logdrive-{os.geteuid()}/{name}", ignore_errors=True)

    remove_files()
    try:
        yield name
    finally:
        remove_files()


class Child:
    """A process that speaks lines on its standard streams."""

    def __init__(self, *command: object) -> None:
        arguments, pipe = [str(part) for part in command], subprocess.PIPE
        self.process = subprocess.Popen(arguments, stdin=pipe, stdout=pipe, text=True)

    def read(self) -> str:
        assert self.process.stdout
        line: str = self.process.stdout.readline()
        if not line:
            raise RuntimeError(f"{self.process.args!r} exited with {self.process.wait()}")
        return line.strip()

    def ask(self, line: object) -> str:
        print(line, file=self.process.stdin, flush=True)
        return self.read()

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


class Rig(contextlib.ExitStack):
    """Builds the load generators, and owns all processes and files."""

    def __init__(self, prefixes: list[Path], loghub: Path) -> None:
        super().__init__()
        self.dir = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.corpus, self.peer = self.dir / "corpus", self.dir / "network"
        logs = b"".join(path.read_bytes() for path in sorted(loghub.glob("*.log")))
        self.corpus.write_bytes(with_accents(logs.replace(b"\n", b"")))
        go = ["go", "build", "-buildvcs=false", "-o", str(self.peer), "."]
        subprocess.run(go, cwd=ROOT / "benches/network/peer", check=True)
        self.loads = {str(prefix): self.dir / f"load{n}" for n, prefix in enumerate(prefixes)}
        for prefix, load in self.loads.items():
            source, lib = ROOT / "benches/network/load.c", Path(prefix).resolve() / "lib"
            flags = [f"-I{prefix}/include", f"-L{lib}", f"-Wl,-rpath,{lib}", "-llogdrive"]
            subprocess.run(["cc", "-O2", "-Wall", source, "-o", load, *flags], check=True)
        self.key, self.certificate = self.dir / "key.pem", self.dir / "certificate.pem"
        request = (
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=bench"
            " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        )
        files = ["-keyout", str(self.key), "-out", str(self.certificate)]
        subprocess.run(request.split() + files, check=True, capture_output=True)
        self.keystore = self.dir / "keystore.pem"
        self.keystore.write_bytes(self.key.read_bytes() + self.certificate.read_bytes())

    def start(self, *command: object) -> Child:
        return self.enter_context(contextlib.closing(Child(*command)))

    def link(self, ports: list[int]) -> tuple[Child, list[str]]:
        """A delay proxy in front of local ports, and its address for each."""
        link = self.start(self.peer, "link", *ports)
        return link, [f"127.0.0.1:{link.read()}" for _ in ports]


class Kafka:
    """Apache Kafka with a listener behind a delay proxy. Replication is not delayed."""

    def __init__(self, rig: Rig, brokers: int, tls: bool) -> None:
        sys.path.insert(0, str(ROOT / "tests/peers"))
        clusters = importlib.import_module("kafka_cluster")
        protocols = f"CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,FAR:{'SSL' if tls else 'PLAINTEXT'}"
        settings = [
            "test.listeners=FAR",
            f"listener.security.protocol.map={protocols}",
            "ssl.keystore.type=PEM",
            f"ssl.keystore.location={rig.keystore}",
        ]
        self.cluster = clusters.Cluster(str(PEERS / "kafka-4/libs"), brokers, settings)
        rig.callback(self.cluster.stop)
        # The tests trade throughput for startup time; these are Kafka's own heap and compiler.
        self.cluster.options = ["-Xms1g", "-Xmx1g", "-XX:TieredStopAtLevel=4"]
        ports = self.cluster.further["FAR"]
        self.link, self.addresses = rig.link(ports)
        self.cluster.advertised = dict(zip(ports, self.addresses, strict=True))
        self.cluster.start_all()

    def cpu_seconds(self) -> float:
        ticks = 0
        for process in self.cluster.processes.values():
            ticks += sum(map(int, Path(f"/proc/{process.pid}/stat").read_text().split()[13:15]))
        return ticks / os.sysconf("SC_CLK_TCK")
