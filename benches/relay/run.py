"""How many pods a relay, a receiver and the OpenTelemetry Collector serve, and at what cost.

    for peer in python kafka-4 collector; do tests/peers/setup.sh $peer; done
    LOGHUB=DIR target/peers/python/bin/python benches/relay/run.py --binary LOGDRIVE [CASE...]

It also needs root, Go and strace, and TMPDIR must be on a disk. A pod is a connection that replays a real
client's requests: ten batches a second, each with ten records of 200 bytes, and a watermark every
15 s. Each sync takes `--sync-us` longer than the disk needs. Figures are per second, after a warm-up
of the same length. A server that cannot keep up shows fewer records, and latencies of seconds.

`backlog` gives a relay's memory while its next hop is down.
"""

import argparse
import functools
import json
import os
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "network"))

import servers
from recording import BATCH_RECORDS, Protocol, record
from rig import Child, Kafka, Rig
from servers import SECONDS_MAX, Server

CASES = ["relay", "relay-tls", "relay-otlp", "receiver", "collector", "backlog"]
INTERVAL_MS = 100
BACKLOG_STEP_BATCHES = 100_000
BACKLOG_STEPS = 10
UNLIMITED = 1 << 30


class Bench:
    def __init__(self, rig: Rig, options: argparse.Namespace) -> None:
        self.rig = rig
        self.options = options

    @functools.cached_property
    def sink(self) -> int:
        """The port of an HTTP server that discards its input."""
        return int(self.rig.start(self.rig.peer, "sink").read())

    @functools.cached_property
    def kafka(self) -> Kafka:
        kafka = Kafka(self.rig, brokers=1, tls=False)
        kafka.link.ask(1)
        kafka.cluster.create("logs", 6, 1)
        kafka.cluster.create("watermarks", 1, 1)
        return kafka

    @functools.cached_property
    def kafka_recording(self) -> Path:
        home = Path(tempfile.mkdtemp(dir=self.rig.dir))
        with servers.logdrive(self.options.binary, [], home, 1) as receiver:
            return record(self.rig, self.options.binary, "kafka", receiver.port)

    @functools.cached_property
    def http_recording(self) -> Path:
        return record(self.rig, self.options.binary, "http", self.sink)

    def start_server(self, case: str, home: Path) -> Server:
        if case == "collector":
            return servers.collector(f"http://127.0.0.1:{self.sink}", home, self.options.sync_us)

        if case == "receiver":
            flags = ["--sync=batch"]
        elif case == "relay-otlp":
            flags = servers.relay_flags(f"otlp://127.0.0.1:{self.sink}/logs?name=relay&codec=lz4")
        elif case == "backlog":
            flags = servers.relay_flags(f"kafka://127.0.0.1:{servers.free_port()}?name=relay")
        else:
            broker = self.kafka.addresses[0]
            flags = servers.relay_flags(f"kafka://{broker}?name=relay&watermarks.topic=watermarks")

        if case == "relay-tls":
            flags += servers.tls_flags(self.rig)
        return servers.logdrive(self.options.binary, flags, home, self.options.sync_us)

    def start_pods(self, case: str, server: Server, *load: int) -> Child:
        """`load` has the arguments of `network pods` from PODS to BATCHES."""
        protocol: Protocol = "http" if case == "collector" else "kafka"
        recording = self.http_recording if protocol == "http" else self.kafka_recording
        authorities = [self.rig.certificate] if case == "relay-tls" else []
        address = f"127.0.0.1:{server.port}"
        command = [*servers.UNDO_NICENESS, self.rig.peer, "pods", protocol, address, recording]
        return self.rig.start(*command, *load, *authorities)

    def kafka_records(self, topic: str) -> int:
        cluster = self.kafka.cluster
        return int(sum(cluster.wait(lambda: cluster.end_offsets(topic), "no end offsets")))

    def await_kafka_records(self, count: int) -> None:
        deadline = time.monotonic() + SECONDS_MAX
        while (stored := self.kafka_records("logs")) != count:
            if time.monotonic() > deadline:
                raise SystemExit(f"Kafka has {stored} of {count} records")
            time.sleep(0.1)

    def measure_load(self, case: str, server: Server, pod_count: int) -> None:
        uses_kafka = case in ("relay", "relay-tls")
        earlier_records = self.kafka_records("logs") if uses_kafka else 0
        pods = self.start_pods(case, server, pod_count, INTERVAL_MS, self.options.seconds, UNLIMITED)
        warm_up = json.loads(pods.ask("run"))

        before = server.totals()
        run = json.loads(pods.ask("run"))
        rates = {name: (total - before[name]) / run["seconds"] for name, total in server.totals().items()}
        pods.close()

        records = run["batches"] * BATCH_RECORDS
        print(
            f"| {case} | {pod_count:,} | {records / run['seconds']:,.0f} | {rates['cores']:.2f}",
            f"| {run['p50_ms']:,.1f} | {run['p99_ms']:,.1f} | {rates['syncs']:,.0f}",
            f"| {rates['written_mb']:.0f} | {server.memory_mib():.0f} |",
            flush=True,
        )

        if uses_kafka:
            self.await_kafka_records(earlier_records + warm_up["batches"] * BATCH_RECORDS + records)
            if self.kafka_records("watermarks") == 0:
                raise SystemExit("Kafka has no watermarks")

    def measure_backlog(self, server: Server, pod_count: int) -> None:
        batches = BACKLOG_STEP_BATCHES // pod_count
        pods = self.start_pods("backlog", server, pod_count, 0, UNLIMITED, batches)
        total = 0
        for _ in range(BACKLOG_STEPS):
            total += json.loads(pods.ask("run"))["batches"]
            print(f"{pod_count:,} pods, {total:,} batches: {server.memory_mib():.1f} MiB", flush=True)
        pods.close()


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("cases", nargs="*", default=CASES, help=" ".join(CASES))
    parser.add_argument("--binary", default=os.environ.get("BIN", "logdrive"))
    parser.add_argument("--pods", default="1000", help="numbers, separated by commas")
    parser.add_argument("--seconds", type=int, default=15)
    parser.add_argument("--sync-us", type=int, default=1000)
    options = parser.parse_args()
    for case in set(options.cases) - set(CASES):
        parser.error(f"there is no case {case}")
    return options


def main() -> None:
    options = arguments()
    os.nice(servers.NEXT_HOP_NICENESS)
    print("| Server | Pods | Records/s | Cores | Median, ms | p99, ms | Syncs/s | MB/s written | MiB |")
    with Rig([], Path(os.environ["LOGHUB"])) as rig:
        bench = Bench(rig, options)
        for pod_count in map(int, options.pods.split(",")):
            for case in options.cases:
                with (
                    tempfile.TemporaryDirectory(dir=rig.dir) as home,
                    bench.start_server(case, Path(home)) as server,
                ):
                    if case == "backlog":
                        bench.measure_backlog(server, pod_count)
                    else:
                        bench.measure_load(case, server, pod_count)


if __name__ == "__main__":
    main()
