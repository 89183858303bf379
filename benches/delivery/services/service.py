"""A service that logs with `logging`. ../driver.py describes its protocol.

    service.py logdrive URL | accelerated URL | kafka TOPIC [NAME=VALUE ...] | otel UNUSED
"""

import contextlib
import json
import logging
import mmap
import os
import sys
import time
from importlib import import_module
from pathlib import Path

CONSTANT_FIELDS = {"tenant": "acme", "route": "/orders", "zone": "eu-1"}
FIELD_NAMES = ["request_id", "user", *CONSTANT_FIELDS]
TIMES_PER_CALL = 3


class KafkaHandler(logging.Handler):
    """The least that sends a record's content, since confluent-kafka has no handler."""

    def __init__(self, topic: str, properties: list[str]) -> None:
        super().__init__()
        self.topic = topic
        settings = dict(pair.split("=", 1) for pair in properties)
        self.producer = import_module("confluent_kafka").Producer(settings)

    def emit(self, record: logging.LogRecord) -> None:
        document = {"level": record.levelname, "logger": record.name, "message": record.getMessage()}
        for name in FIELD_NAMES:
            document[name] = getattr(record, name, "")

        # A full queue drops the record, which the driver counts.
        with contextlib.suppress(BufferError):
            self.producer.produce(self.topic, json.dumps(document))
        self.producer.poll(0)


def otel_handler() -> logging.Handler:
    sdk = import_module("opentelemetry.sdk.logs")
    export = import_module("opentelemetry.sdk.logs.export")
    otlp = import_module("opentelemetry.exporter.otlp.proto.http.log_exporter")
    bridge = import_module("opentelemetry.instrumentation.logging.handler")

    provider = sdk.LoggerProvider()
    provider.add_log_record_processor(export.BatchLogRecordProcessor(otlp.OTLPLogExporter()))
    handler: logging.Handler = bridge.LoggingHandler(logger_provider=provider)
    return handler


def open_handler(output: str, target: str, properties: list[str]) -> logging.Handler:
    if output == "kafka":
        return KafkaHandler(target, properties)
    if output == "otel":
        return otel_handler()

    # The peers must not pay for its import.
    import logdrive

    handler = logdrive.Handler(target)
    if output == "accelerated":
        logdrive.accelerate()
    return handler


def read_corpus() -> list[tuple[str, dict[str, str]]]:
    records = []
    for line in Path(os.environ["CORPUS"]).read_text().splitlines():
        request_id, user, text = line.split(" ", 2)
        records.append((text, {"request_id": request_id, "user": user, **CONSTANT_FIELDS}))
    return records


def main() -> None:
    records = read_corpus()
    with open(os.environ["CALLS"], "r+b") as file:
        times = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
    logger = logging.getLogger("shop.orders")
    logger.setLevel(logging.INFO)
    logger.addHandler(open_handler(sys.argv[1], sys.argv[2], sys.argv[3:]))

    logger.info("started")
    print("ready", flush=True)
    for command in sys.stdin:
        first, count, deadline = map(int, command.split())
        now = time.monotonic_ns()
        for index in range(count):
            at = index * TIMES_PER_CALL
            if times[at] > now:
                time.sleep((times[at] - now) / 1e9)
                now = time.monotonic_ns()

            text, fields = records[index % len(records)]
            times[at + 1] = now
            logger.info("record #%d: %s", first + index, text, extra=fields)
            now = time.monotonic_ns()
            times[at + 2] = now
            if now > deadline:
                break
        print("ready", flush=True)


if __name__ == "__main__":
    main()
