"""Throughput and lag of the installed C library over a link with latency, beside franz-go.

    tests/peers/setup.sh python && tests/peers/setup.sh kafka-4
    bindings/c/install.sh PREFIX
    LOGHUB=DIR target/peers/python/bin/python benches/network/run.py --prefix PREFIX CASE...

A case is a list such as rtt=30,keys=10007,partitions=64; `Case` has the names and defaults.
"""

import argparse
import dataclasses
import json
import os
import statistics
import subprocess
import time
from pathlib import Path

from rig import Child, Kafka, Rig, own_name

# Without a rate limit the caller waits for room, as it does in franz-go. This is the recipe of
# docs/guarantees.md.
BLOCK = "spool.full=block&ring.full=block"
FRANZ = "franz-go"
NAME = "network-bench"
# logdrive's default for a busy client, in milliseconds.
LINGER = 100
# Follows the prefix in the name of a client with `codec=zstd`.
ZSTD = " zstd"
# The count of a run that ends after a time. Its numbers must fit in ten digits.
UNLIMITED = 4_000_000_000


@dataclasses.dataclass
class Case:
    # A URL scheme, or `relay` for a relay in front of Kafka.
    output: str = "kafka"
    # Milliseconds.
    rtt: int = 30
    keys: int = 0
    topics: int = 1
    partitions: int = 6
    records: int = 3_000_000
    # Records per second; 0 is unlimited.
    rate: int = 0
    # Milliseconds, for both clients.
    linger: int = LINGER
    # `stall`: the link is stalled until the last record is logged.
    # `backlog`: a killed process has left the records in batches of 20.
    # `kills`: the application and a broker are killed once, and the topic is verified.
    fault: str = ""
    # How long `fault=kills` logs. It ignores `records`.
    seconds: int = 60
    rounds: int = 3
    # Rounds that are not measured. A new broker spends more CPU time compiling than serving.
    warm_up: int = 0
    # 1: franz-go also sends `severity`, the origin and `logdrive.id`, as it reads them from the round
    # before its own. With keys, the same records have a `logdrive.id`.
    header: int = 1
    # 1: logdrive also runs with `codec=zstd`. franz-go keeps LZ4.
    zstd: int = 0
    # 1: a named logger writes the records, in a scope. The peer sends the same two attributes.
    context: int = 1
    # Records have five attributes, with this many different sets of names. The peer uses zerolog.
    shapes: int = 0
    format: str = "text"
    # Further URL options.
    options: str = ""

    @classmethod
    def parse(cls, text: str) -> "Case":
        case = cls()
        for name, value in (pair.split("=", 1) for pair in text.split(",")):
            setattr(case, name, type(getattr(case, name))(value))
        if "linger=" in case.options:
            raise SystemExit(f"{text}: franz-go does not get `options`; use the field `linger`")
        return case


class Bench:
    """One case with its destination."""

    def __init__(self, rig: Rig, kafka: Kafka | None, case: Case, topic: str) -> None:
        self.rig, self.case, self.topic = rig, case, topic
        self.kafka = kafka if case.output in ("kafka", "relay") else None
        self.scheme, self.tls = case.output, ARGUMENTS.tls and case.output == "kafka"
        # When logdrive was last started, in Unix milliseconds.
        self.started_ms = 0
        if self.kafka:
            self.link, self.addresses = self.kafka.link, self.kafka.addresses
            for number in range(case.topics):
                self.kafka.cluster.create(f"{topic}{number}", case.partitions, ARGUMENTS.brokers)
        elif case.output == "receivers":
            self.link, self.addresses = rig.link([self.receiver()])
        else:
            sink = rig.start(rig.peer, "sink")
            http, syslog = int(sink.read()), int(sink.read())
            self.link, self.addresses = rig.link([syslog if case.output == "syslog" else http])
        if case.output == "relay":
            port = self.receiver("--forward", f"kafka://{self.addresses[0]}/{topic}0")
            self.scheme, self.addresses = "receivers", [f"127.0.0.1:{port}"]

    def receiver(self, *options: str) -> int:
        place = ["--listen", "127.0.0.1:0", "--dir", self.rig.dir / self.topic]
        child = self.rig.start(ARGUMENTS.binary, "receive", "--validate=header", *place, *options)
        return int(child.read().split("127.0.0.1:")[1].split()[0])

    def start(
        self, client: str, options: str, records: int, *more: object, seconds: int = 0
    ) -> Child:
        case, rig, hosts = self.case, self.rig, ",".join(self.addresses)
        load = [rig.corpus, self.topic, case.topics, case.keys, records, case.rate, *more]
        env = ["env", f"SHAPES={case.shapes}", f"FORMAT={case.format}", f"DURATION={seconds}"]
        env.append(f"CONTEXT={case.context}")
        if client == FRANZ:
            env.append(f"LINGER_MS={case.linger}")
            if case.header:
                env.append(f"HEADERS_SINCE_MS={self.started_ms}")
            command = [*env, rig.peer, "produce", hosts]
            child = rig.start(*command, *load, *[rig.certificate] * self.tls)
        else:
            if case.linger != LINGER:
                options += f"&linger={case.linger}ms"
            if client.endswith(ZSTD):
                options += "&codec=zstd"
            trust = f"tls.ca_file={rig.certificate}" * self.tls
            query = "&".join(filter(None, [options, trust, BLOCK * (not case.rate), case.options]))
            url = f"{self.scheme}{'+tls' * self.tls}://{hosts}/{self.topic}0?{query}"
            program = rig.loads[client.removesuffix(ZSTD)]
            self.started_ms = time.time_ns() // 1_000_000
            child = rig.start(*env, program, f"{url}&format={case.format}", *load)
        child.read()
        return child

    def after_a_backlog(self, client: str, options: str) -> Child:
        """Runs a process that is killed with a backlog, and returns its successor."""
        options += "&spool.bytes_max=4GiB"
        records = self.case.records
        self.link.ask("stall")
        self.start(client, f"{options}&batch.records_max=20", records, 0, "kill").process.wait()
        self.link.ask("resume")
        return self.start(client, options, 1, records)

    def verify_kills(self, client: str) -> None:
        """Kills the application after a third of the time, and a broker after half of it."""
        assert self.kafka, "fault=kills needs Kafka"
        third = self.case.seconds // 3
        self.link.ask(self.case.rtt)
        with own_name(NAME):
            # The partitions of a killed broker are blocked for longer than a call waits by default.
            options = f"name={NAME}&ring.full_deadline=1m"
            killed = self.start(client, options, UNLIMITED, 0, "kill", seconds=third)
            records = int(killed.read().split()[1])
            killed.process.wait()
            child = self.start(client, options, UNLIMITED, records, seconds=2 * third)
            time.sleep(third / 2)
            self.kafka.cluster.kill(1)
            self.kafka.cluster.start(1)
            records += int(child.read().split()[1])
            print(" ", child.read(), flush=True)
            child.process.wait()
        topic = [self.kafka.cluster.bootstrap, f"{self.topic}0", str(records)]
        subprocess.run([self.rig.peer, "verify", *topic], check=True)

    def measure(self, client: str) -> dict[str, float]:
        case = self.case
        self.link.ask(case.rtt)
        with own_name(NAME):
            if case.fault == "backlog":
                child = self.after_a_backlog(client, f"name={NAME}")
            else:
                child = self.start(client, f"name={NAME}", case.records)
            cpu = self.kafka.cpu_seconds() if self.kafka else 0
            wire = int(self.link.ask("stall" if case.fault == "stall" else case.rtt))
            child.read()
            if case.fault == "stall":
                self.link.ask("resume")
            result: dict[str, float] = json.loads(child.read())
            child.process.wait()
        if case.fault:
            return {name: result[name] for name in result if name not in ("records/s", "cpu_us")}
        result["wire_bytes"] = (int(self.link.ask(case.rtt)) - wire) / case.records
        if self.kafka:
            result["broker_us"] = (self.kafka.cpu_seconds() - cpu) / case.records * 1e6
        return result

    def run(self) -> None:
        case = self.case
        if case.fault == "kills":
            self.verify_kills(next(iter(self.rig.loads)))
            return
        ours = [prefix + ZSTD for prefix in self.rig.loads if case.zstd]
        ours += self.rig.loads
        clients = [*ours, *[FRANZ] * (case.output == "kafka" and case.fault != "backlog")]
        total = case.warm_up + case.rounds
        rounds = [[self.measure(client) for client in clients] for _ in range(total)][case.warm_up :]
        results = {}
        for client, runs in zip(clients, zip(*rounds, strict=True), strict=True):
            medians = {name: statistics.median(run[name] for run in runs) for name in runs[0]}
            print(f"  {client:16}", *(f"{k} {v:.3g} " for k, v in medians.items()), flush=True)
            results[client] = medians
        # A case with a fault measures neither CPU time nor rate.
        if FRANZ in results and not case.fault:
            for client in ours:
                print_ratios(client, results[client], results[FRANZ])


def print_ratios(client: str, ours: dict[str, float], peer: dict[str, float]) -> None:
    names = ["records/s", "cpu_us", "wire_bytes", "broker_us"]
    # A short round may take less than one tick of the broker's CPU time.
    ratios = [f"{name} {ours[name] / peer[name]:.3f} " for name in names if peer[name]]
    print(f"  {client} / {FRANZ}:", *ratios, flush=True)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("cases", nargs="+")
    parser.add_argument("--prefix", type=Path, action="append", required=True, help="repeatable")
    parser.add_argument("--binary", default=os.environ.get("BIN", "logdrive"), help="receiver, relay")
    parser.add_argument("--brokers", type=int, default=1, help="also the replication factor")
    parser.add_argument("--tls", action="store_true", help="encrypt the connections to Kafka")
    return parser.parse_args()


def main() -> None:
    cases = [Case.parse(text) for text in ARGUMENTS.cases]
    loghub = Path(os.environ["LOGHUB"])
    rig = Rig(ARGUMENTS.prefix, loghub)
    with rig:
        needs_kafka = any(case.output in ("kafka", "relay") for case in cases)
        kafka = Kafka(rig, ARGUMENTS.brokers, ARGUMENTS.tls) if needs_kafka else None
        for number, case in enumerate(cases):
            print(ARGUMENTS.cases[number], flush=True)
            Bench(rig, kafka, case, f"case{number}-").run()


ARGUMENTS = arguments()
main()
