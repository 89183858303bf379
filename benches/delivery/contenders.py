"""Who is compared, and with which settings."""

import dataclasses
import re
import zlib

from workload import FULL_RATE_RECORDS

# logdrive's codec, linger, batch size and idempotence.
JAVA_PRODUCER = {
    "compression.type": "lz4",
    "linger.ms": "100",
    "batch.size": "262144",
    "enable.idempotence": "true",
}
LIBRDKAFKA = {
    **JAVA_PRODUCER,
    # By default it changes partitions after 10 ms, which would split each batch.
    "sticky.partitioning.linger.ms": "200",
    "queue.buffering.max.messages": str(FULL_RATE_RECORDS),
}
# The SDKs cannot wait for room, so their queue must hold a whole run.
OTEL_BATCHES = {
    "OTEL_BLRP_SCHEDULE_DELAY": "100",
    "OTEL_BLRP_MAX_EXPORT_BATCH_SIZE": "2048",
    "OTEL_BLRP_MAX_QUEUE_SIZE": str(FULL_RATE_RECORDS),
}
OTEL_GZIP = {**OTEL_BATCHES, "OTEL_EXPORTER_OTLP_COMPRESSION": "gzip"}


@dataclasses.dataclass(frozen=True)
class Sender:
    label: str
    # What the service attaches to its logger.
    output: str
    # A Kafka producer's properties, or environment variables.
    settings: dict[str, str] = dataclasses.field(default_factory=dict)
    # `cost` or `outage`, unless it takes part in both.
    only: str | None = None
    # Whether it differs from another sender only at low rates, and so is not measured at high ones.
    is_only_quiet: bool = False


@dataclasses.dataclass(frozen=True)
class Contender:
    framework: str
    protocol: str
    sender: Sender

    @property
    def route(self) -> str:
        return f"{self.framework} to {self.protocol}"

    @property
    def name(self) -> str:
        """Names its files, as in `spdlog-to-kafka-librdkafka-defaults`."""
        words = re.findall(r"[a-z0-9]+", f"{self.route} {self.sender.label}".lower())
        return "-".join(words)

    @property
    def topic(self) -> str:
        """Also logdrive's `name`. It has the same length for all, because requests carry it."""
        return f"shop-{zlib.crc32(self.name.encode()):08x}"


LOGDRIVE = Sender("logdrive", "logdrive")
# The variable is how a client recognizes a pod, where it keeps a linger of 100 ms.
IN_POD = Sender(
    "logdrive in a pod", "logdrive", {"KUBERNETES_SERVICE_HOST": "unused"}, "cost", is_only_quiet=True
)
ACCELERATED = Sender("logdrive, `accelerate()`", "accelerated", only="cost")
OTEL = Sender("OpenTelemetry", "otel", OTEL_GZIP, only="cost")
OTEL_DEFAULTS = Sender("OpenTelemetry, defaults", "otel")
RDKAFKA = Sender("librdkafka", "kafka", LIBRDKAFKA, only="cost")
# logdrive's linger on a quiet host.
RDKAFKA_SLOW = Sender(
    "librdkafka, 1 s",
    "kafka",
    {**LIBRDKAFKA, "linger.ms": "1000", "sticky.partitioning.linger.ms": "2000"},
    "cost",
    is_only_quiet=True,
)
RSYSLOG_BUFFERED = Sender("rsyslog, buffered file", "buffered-file", LIBRDKAFKA)
# It shows the cost of the service's own loop and of spdlog's formatting.
NULL_SINK = Sender("null sink", "null")

KAFKA_TLS = "Kafka with TLS"
RECEIVERS = "three receivers"

ROUTES = {
    ("spdlog", "Kafka"): [
        LOGDRIVE,
        IN_POD,
        RDKAFKA,
        RDKAFKA_SLOW,
        Sender("librdkafka, defaults", "kafka"),
        Sender("rsyslog, flushed file", "flushed-file", LIBRDKAFKA),
        RSYSLOG_BUFFERED,
    ],
    ("Logback", "Kafka"): [
        LOGDRIVE,
        IN_POD,
        Sender("Kafka appender", "kafka", JAVA_PRODUCER, only="cost"),
        Sender("Kafka appender, defaults", "kafka"),
        Sender("Kafka appender, `max.block.ms=0`", "kafka", {"max.block.ms": "0"}, only="outage"),
        Sender("Kafka appender, `neverBlock`", "queued-kafka", only="outage"),
    ],
    ("Log4j", "Kafka"): [
        LOGDRIVE,
        IN_POD,
        Sender("Kafka appender", "kafka", JAVA_PRODUCER, only="cost"),
        Sender("Kafka appender, defaults", "synchronous-kafka"),
        Sender("Kafka appender, async logger", "queued-kafka", only="outage"),
    ],
    ("Python", "Kafka"): [
        LOGDRIVE,
        IN_POD,
        ACCELERATED,
        Sender("confluent-kafka", "kafka", LIBRDKAFKA, only="cost"),
        Sender("confluent-kafka, defaults", "kafka"),
    ],
    ("spdlog", "OTLP"): [
        LOGDRIVE,
        IN_POD,
        # conda-forge builds the C++ SDK without gzip.
        Sender("OpenTelemetry, no gzip", "otel", OTEL_BATCHES, only="cost"),
        OTEL_DEFAULTS,
    ],
    ("Logback", "OTLP"): [LOGDRIVE, IN_POD, OTEL, OTEL_DEFAULTS],
    ("Python", "OTLP"): [LOGDRIVE, IN_POD, ACCELERATED, OTEL, OTEL_DEFAULTS],
}

# librdkafka is the closest peer, so the mode `cost` compares these in more detail.
DETAILED = [
    Contender("spdlog", "Kafka", LOGDRIVE),
    Contender("spdlog", "Kafka", RDKAFKA),
    Contender("spdlog", "Kafka", NULL_SINK),
    Contender("spdlog", KAFKA_TLS, LOGDRIVE),
    Contender("spdlog", KAFKA_TLS, RDKAFKA),
]
# rsyslog's Kafka client cannot spread its records over independent receivers.
CATCHING_UP = [
    Contender("spdlog", "Kafka", LOGDRIVE),
    Contender("spdlog", "Kafka", RSYSLOG_BUFFERED),
    Contender("spdlog", RECEIVERS, LOGDRIVE),
]


def contenders_of(mode: str) -> list[Contender]:
    if mode == "catch-up":
        return CATCHING_UP

    contenders = on_all_routes(mode)
    if mode == "cost":
        contenders += [one for one in DETAILED if one not in contenders]
    return contenders


def on_all_routes(mode: str) -> list[Contender]:
    return [
        Contender(framework, protocol, sender)
        for (framework, protocol), senders in ROUTES.items()
        for sender in senders
        if sender.only in (None, mode)
    ]
