"""The servers. Each contender reaches its own through a proxy that counts the bytes."""

import abc
import gzip
import importlib
import queue
import re
import socket
import sys
import threading
import time
import urllib.request
from collections.abc import Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from contenders import KAFKA_TLS, RECEIVERS, Contender
from rig import PEERS, ROOT, Rig
from workload import NANOS_PER_MILLI, RECORD_NUMBER

ROUND_TRIP_MS = 1
PARTITIONS = 6
FETCH_RECORDS_MAX = 50_000
FETCH_SECONDS_MAX = 60


class Destination:
    def __init__(self, rig: Rig, *ports: int) -> None:
        self.link, addresses = rig.link(list(ports))
        self.address = ",".join(addresses)
        self.link.ask(ROUND_TRIP_MS)

    def wire_bytes(self) -> int:
        return int(self.link.ask(ROUND_TRIP_MS))


class Readable(Destination, abc.ABC):
    def new_arrivals(self) -> Iterator[tuple[int, int]]:
        """The number of each new record, and its arrival on the monotonic clock, in ns."""
        for payload, arrival in self.new_payloads():
            for number in RECORD_NUMBER.findall(payload):
                yield int(number), arrival

    @abc.abstractmethod
    def new_payloads(self) -> Iterator[tuple[bytes, int]]:
        """What has arrived since the last call, uncompressed, with its time."""


class Receivers(Destination):
    def __init__(self, rig: Rig, binary: str) -> None:
        self.metrics: list[str] = []
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        ports = [self.start(rig, binary, number) for number in range(3)]
        super().__init__(rig, *ports)

    def start(self, rig: Rig, binary: str, number: int) -> int:
        """Returns the new receiver's port."""
        # The socket keeps the port from others, and its option lets the receiver bind it too.
        reserved = rig.enter_context(socket.socket())
        reserved.bind(("127.0.0.1", 0))
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        metrics = f"127.0.0.1:{reserved.getsockname()[1]}"
        self.metrics.append(f"http://{metrics}/metrics")

        place = ["--listen", "127.0.0.1:0", "--dir", rig.dir / f"receiver{number}"]
        child = rig.start(binary, "receive", *place, "--metrics", metrics)
        return int(child.read().split("127.0.0.1:")[1].split()[0])

    def stored_records(self) -> int:
        total = 0
        for url in self.metrics:
            with self.opener.open(url) as page:
                [count] = re.findall(rb"(?m)^logdrive_received_records_total (\d+)", page.read())
            total += int(count)
        return total


class KafkaTopic(Readable):
    def __init__(self, rig: Rig, port: int, cluster: Any, topic: str) -> None:
        super().__init__(rig, port)
        self.cluster = cluster
        self.topic = topic
        self.offsets = [0] * PARTITIONS

    def stored_records(self) -> int:
        ends = self.cluster.wait(lambda: self.cluster.end_offsets(self.topic), "no end offsets")
        return int(sum(ends))

    def new_payloads(self) -> Iterator[tuple[bytes, int]]:
        monotonic_zero = time.time_ns() - time.monotonic_ns()
        for record in self.fetch(self.stored_records() - sum(self.offsets)):
            self.offsets[record.partition()] = record.offset() + 1
            _, appended_ms = record.timestamp()
            yield record.value(), appended_ms * NANOS_PER_MILLI - monotonic_zero

    def fetch(self, count: int) -> Iterator[Any]:
        if count == 0:
            return

        # A consumer that stayed open would fetch during the runs.
        client = importlib.import_module("confluent_kafka")
        consumer = client.Consumer({
            "bootstrap.servers": self.cluster.bootstrap,
            "group.id": self.topic,
            "enable.auto.commit": False,
            "fetch.wait.max.ms": 10,
            "fetch.queue.backoff.ms": 10,
        })
        consumer.assign([client.TopicPartition(self.topic, *at) for at in enumerate(self.offsets)])
        try:
            while count > 0:
                records = consumer.consume(min(count, FETCH_RECORDS_MAX), FETCH_SECONDS_MAX)
                if not records or any(record.error() for record in records):
                    raise RuntimeError(f"cannot read the topic {self.topic}")
                count -= len(records)
                yield from records
        finally:
            consumer.close()


class OtlpHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: "OtlpServer"

    def do_POST(self) -> None:
        body = self.read_body()
        if self.server.is_down:
            self.send_response_only(HTTPStatus.SERVICE_UNAVAILABLE)
        else:
            is_compressed = self.headers["Content-Encoding"] == "gzip"
            self.server.requests.put((body, is_compressed, time.monotonic_ns()))
            self.send_response_only(HTTPStatus.OK)

        self.send_header("Content-Type", "application/x-protobuf")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def read_body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.read_exactly(int(self.headers["Content-Length"]))

        chunks = []
        while size := int(self.rfile.readline(), 16):
            chunks.append(self.read_exactly(size))
            self.rfile.readline()
        self.rfile.readline()
        return b"".join(chunks)

    def read_exactly(self, size: int) -> bytes:
        data = self.rfile.read(size)
        if len(data) < size:
            raise ConnectionError("the sender ended within a request")
        return data


class OtlpServer(ThreadingHTTPServer, Readable):
    """Only stores the requests during a run, to leave the cores to the sender."""

    def __init__(self, rig: Rig) -> None:
        ThreadingHTTPServer.__init__(self, ("127.0.0.1", 0), OtlpHandler)
        Readable.__init__(self, rig, self.server_port)
        self.is_down = False
        self.requests: queue.SimpleQueue[tuple[bytes, bool, int]] = queue.SimpleQueue()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def new_payloads(self) -> Iterator[tuple[bytes, int]]:
        while not self.requests.empty():
            body, is_compressed, arrival = self.requests.get()
            yield gzip.decompress(body) if is_compressed else body, arrival


class Servers:
    """One Kafka broker, the receivers and the OTLP servers, as far as the contenders need them."""

    def __init__(self, rig: Rig, contenders: list[Contender], binary: str) -> None:
        self.otlp = {one.topic: OtlpServer(rig) for one in contenders if one.protocol == "OTLP"}
        self.destinations: dict[str, Destination] = dict(self.otlp)
        self.cluster: Any = None

        for one in contenders:
            if one.protocol == RECEIVERS:
                self.destinations[one.topic] = Receivers(rig, binary)

        security = {"Kafka": "PLAINTEXT", KAFKA_TLS: "SSL"}
        topics = {one.topic: security[one.protocol] for one in contenders if one.protocol in security}
        if topics:
            self.start_kafka(rig, topics)

    def start_kafka(self, rig: Rig, topics: dict[str, str]) -> None:
        """`topics` has the security protocol of each."""
        # A client connects to the address that its listener advertises, so each proxy needs one.
        listeners = {f"PROXIED{number}": kind for number, kind in enumerate(topics.values())}
        protocols = ["CONTROLLER:PLAINTEXT", "PLAINTEXT:PLAINTEXT"]
        protocols += [f"{name}:{kind}" for name, kind in listeners.items()]
        settings = [
            f"test.listeners={','.join(listeners)}",
            f"listener.security.protocol.map={','.join(protocols)}",
            "ssl.keystore.type=PEM",
            f"ssl.keystore.location={rig.keystore}",
            "num.network.threads=1",
            "log.message.timestamp.type=LogAppendTime",
        ]
        sys.path.append(str(ROOT / "tests/peers"))
        clusters = importlib.import_module("kafka_cluster")
        self.cluster = clusters.Cluster(str(PEERS / "kafka-4/libs"), 1, settings)
        rig.callback(self.cluster.stop)
        # The tests trade throughput for startup time; these are Kafka's own heap and compiler.
        self.cluster.options = ["-Xms1g", "-Xmx1g", "-XX:TieredStopAtLevel=4"]

        for topic, listener in zip(topics, listeners, strict=True):
            [port] = self.cluster.further[listener]
            self.destinations[topic] = KafkaTopic(rig, port, self.cluster, topic)
            self.cluster.advertised[port] = self.destinations[topic].address

        self.cluster.start_all()
        for topic in topics:
            self.cluster.create(topic, PARTITIONS, 1)

    def begin_outage(self) -> None:
        for server in self.otlp.values():
            server.is_down = True
        if self.cluster:
            self.cluster.kill(1)

    def end_outage(self) -> None:
        for server in self.otlp.values():
            server.is_down = False
        if self.cluster:
            self.cluster.start(1)
