#!/usr/bin/env python3
"""Lines of a file into the same receiver: logdrive's sidecar, rsyslog's imfile, Flume's TAILDIR.

    cargo build --release -p logdrive-cli
    benches/files.py [--runs 3] [--lines 2000000] [--only logdrive,json,rsyslog,flume]
    benches/files.py --idle 10000

They take turns. Each begins with a file that is there, sends with lz4 to a receiver of logdrive's
own by Kafka's protocol, and is stopped when that has everything. Then each is killed (SIGKILL) in
the middle of it and started again, and what arrived twice or not at all is counted. Needs rsyslog,
Java and Maven; tests/peers/setup.sh fetches the rest.

`json` is the sidecar with --parse json, on JSON lines of about the same length. --idle measures
its memory and CPU use while it follows that many unchanging files.
"""

from __future__ import annotations

import argparse
import os
import pathlib
import resource
import signal
import socket
import statistics
import subprocess
import tempfile
import time
from collections import Counter

HERE = pathlib.Path(__file__).resolve().parent
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", HERE.parent / "target"))
PROFILE = os.environ.get("PROFILE", "release")
BINARY = pathlib.Path(os.environ.get("BIN", TARGET / PROFILE / "logdrive")).resolve()
PEERS = pathlib.Path(os.environ.get("PEERS_DIR", TARGET / "peers"))
with socket.create_server(("127.0.0.1", 0)) as unused:
    ADDRESS = f"127.0.0.1:{unused.getsockname()[1]}"
TEXT = "10.0.3.7 - - [23/Dec/2026:10:00:00 +0000] GET /cart/{} HTTP/1.1 200 5316 curl/8.5.0 0.013"
JSON = '{{"time":"2026-12-23T10:00:00Z","level":"info","msg":"GET /cart/{}","status":200,"ms":13}}'
IDLE_SECONDS = 60
PATIENCE = 300.0

RSYSLOG = """
global(workDirectory="{work}" maxMessageSize="64k")
module(load="imfile")
module(load="{module}")
template(name="raw" type="string" string="%msg%")
input(type="imfile" File="{file}" Tag="t" ruleset="out")
ruleset(name="out" queue.type="LinkedList" queue.size="200000" queue.dequeueBatchSize="4096") {{
  action(type="omkafka" broker=["{address}"] topic="app" template="raw"
         confParam=["compression.codec=lz4", "queue.buffering.max.messages=500000"])
}}
"""

FLUME = """
a.sources = s
a.channels = c
a.sinks = k
a.sources.s.type = TAILDIR
a.sources.s.channels = c
a.sources.s.positionFile = {work}/positions.json
a.sources.s.filegroups = f
a.sources.s.filegroups.f = {file}
a.sources.s.batchSize = 5000
a.channels.c.type = memory
a.channels.c.capacity = 100000
a.channels.c.transactionCapacity = 10000
a.sinks.k.type = org.apache.flume.sink.kafka.KafkaSink
a.sinks.k.channel = c
a.sinks.k.kafka.topic = app
a.sinks.k.kafka.bootstrap.servers = {address}
a.sinks.k.kafka.flumeBatchSize = 5000
a.sinks.k.kafka.producer.acks = all
a.sinks.k.kafka.producer.compression.type = lz4
"""


def command(name: str, file: pathlib.Path, work: pathlib.Path) -> tuple[list[str], dict[str, str]]:
    """What starts it, and what its environment has more."""
    if name in ("logdrive", "json"):
        url = f"kafka://{ADDRESS}/app"
        return [str(BINARY), "sidecar", "--to", url, "--tail", str(file),
                "--spool", str(work / "spool"), "--parse", "json" if name == "json" else "text"], {}  # fmt: skip
    if name == "rsyslog":
        root = PEERS / "rsyslog-kafka/usr/lib/x86_64-linux-gnu"
        config = RSYSLOG.format(work=work, file=file, address=ADDRESS, module=root / "rsyslog/omkafka.so")
        (work / "rsyslog.conf").write_text(config)
        arguments = ["-n", "-f", str(work / "rsyslog.conf"), "-i", str(work / "pid")]
        return ["rsyslogd", *arguments], {"LD_LIBRARY_PATH": str(root)}
    (work / "flume.conf").write_text(FLUME.format(work=work, file=file, address=ADDRESS))
    java = ["java", "-Xmx1g", "-cp", f"{PEERS}/flume-tail/libs/*", "org.apache.flume.node.Application"]
    return [*java, "-n", "a", "-f", str(work / "flume.conf"), "--no-reload-conf"], {}


def start(name: str, file: pathlib.Path, work: pathlib.Path) -> subprocess.Popen[bytes]:
    arguments, more = command(name, file, work)
    with (work / "log").open("ab") as log:
        return subprocess.Popen(arguments, env=os.environ | more, stdout=log, stderr=log, cwd=work)


def start_receiver(work: pathlib.Path) -> subprocess.Popen[bytes]:
    receive = [str(BINARY), "receive", "--listen", ADDRESS, "--dir", str(work / "received"), "--validate", "header"]
    receiver = subprocess.Popen(receive, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    time.sleep(0.3)
    return receiver


def received(directory: pathlib.Path) -> tuple[int, float]:
    """Bytes that the receiver has stored, and when it stored the last ones."""
    found = [path.stat() for path in directory.glob("*/*.log")]
    return sum(one.st_size for one in found), max((one.st_mtime for one in found), default=0.0)


def wait_for_silence(directory: pathlib.Path) -> float:
    """When the last bytes came, once none have for a while."""
    began = time.time()
    while time.time() - began < PATIENCE:
        count, last = received(directory)
        if count and time.time() - last > 3:
            return last
        time.sleep(0.05)
    raise SystemExit(f"nothing new within {PATIENCE} s")


def cpu_seconds() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def lines_of(directory: pathlib.Path) -> Counter[bytes]:
    out = subprocess.run([BINARY, "cat", directory], capture_output=True, check=True).stdout
    return Counter(line for line in out.split(b"\n") if line)


def run(name: str, file: pathlib.Path, lines: int, kills: bool) -> tuple[float, float, int, int]:
    """Lines per second, CPU seconds per million lines, lines that are missing and that are there
    twice.
    """
    with tempfile.TemporaryDirectory(dir=TARGET) as place:
        work = pathlib.Path(place)
        receiver = start_receiver(work)
        before, began = cpu_seconds(), time.time()
        process = start(name, file, work)
        if kills:
            while received(work / "received")[0] == 0:
                time.sleep(0.01)
            time.sleep(0.3)
            process.kill()
            process.wait()
            process = start(name, file, work)
        ended = wait_for_silence(work / "received")
        process.send_signal(signal.SIGTERM)
        process.wait()
        used = cpu_seconds() - before
        receiver.terminate()
        receiver.wait()
        found = lines_of(work / "received")
        return lines / (ended - began), used / lines * 1e6, lines - len(found), found.total() - len(found)


def idle(count: int) -> None:
    """Prints the sidecar's resident memory and CPU use once it has read `count` files."""
    with tempfile.TemporaryDirectory(dir=TARGET) as place:
        work = pathlib.Path(place)
        (work / "logs").mkdir()
        for number in range(count):
            (work / f"logs/service{number}.log").write_text(f"{TEXT.format(number)}\n")
        receiver, process = start_receiver(work), start("logdrive", work / "logs/*.log", work)
        proc = pathlib.Path(f"/proc/{process.pid}")

        def used_seconds() -> float:
            return sum(map(int, (proc / "stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")

        try:
            wait_for_silence(work / "received")
            before = used_seconds()
            time.sleep(IDLE_SECONDS)
            share = (used_seconds() - before) / IDLE_SECONDS
            mebibytes = int((proc / "statm").read_text().split()[1]) * resource.getpagesize() / 2**20
        finally:
            for child in (process, receiver):
                child.terminate()
                child.wait()
        print(f"{len(lines_of(work / 'received')):,} files: {mebibytes:.1f} MiB resident, {share:.2%} of a core")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--lines", type=int, default=2_000_000)
    parser.add_argument("--only", default="logdrive,json,rsyslog,flume")
    parser.add_argument("--idle", type=int, metavar="FILES")
    arguments = parser.parse_args()
    if arguments.idle:
        idle(arguments.idle)
        return
    names = arguments.only.split(",")
    for name, part in [("rsyslog", "rsyslog-kafka"), ("flume", "flume-tail")]:
        if name in names:
            setup = HERE.parent / "tests/peers/setup.sh"
            subprocess.run([setup, part], env=os.environ | {"PEERS_DIR": str(PEERS)}, check=True)
    with tempfile.TemporaryDirectory(dir=TARGET) as place:
        files = {name: pathlib.Path(place) / ("app.json" if name == "json" else "access.log") for name in names}
        for file in set(files.values()):
            template = JSON if file.suffix == ".json" else TEXT
            with file.open("w") as out:
                out.writelines(f"{template.format(number)}\n" for number in range(arguments.lines))
        figures: dict[str, list[tuple[float, float, int, int]]] = {name: [] for name in names}
        for _ in range(arguments.runs):
            for name in names:
                figures[name].append(run(name, files[name], arguments.lines, kills=False))
        print(f"{'':10}{'lines/s':>12}{'CPU s per million':>20}{'killed: missing':>18}{'twice':>10}")
        for name in names:
            rate, used = (statistics.median(one[at] for one in figures[name]) for at in (0, 1))
            *_, missing, twice = run(name, files[name], arguments.lines, kills=True)
            print(f"{name:10}{rate:12,.0f}{used:20.2f}{missing:18,}{twice:10,}")


if __name__ == "__main__":
    main()
