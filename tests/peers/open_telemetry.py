"""Logs as a program with OpenTelemetry's SDK does: open_telemetry.py HOST:PORT COUNT http|grpc."""

import logging
import sys

from opentelemetry.exporter.otlp.proto.grpc.log_exporter import OTLPLogExporter as GrpcLogExporter
from opentelemetry.exporter.otlp.proto.http.log_exporter import OTLPLogExporter
from opentelemetry.instrumentation.logging.handler import LoggingHandler
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.resources import Resource

provider = LoggerProvider(Resource.create({"service.name": "shop"}))
endpoint = f"http://{sys.argv[1]}"
exporter = GrpcLogExporter(endpoint) if sys.argv[3] == "grpc" else OTLPLogExporter(f"{endpoint}/v1/logs")
provider.add_log_record_processor(BatchLogRecordProcessor(exporter))
logger = logging.getLogger("cart")
logger.addHandler(LoggingHandler(logger_provider=provider))
for number in range(int(sys.argv[2])):
    logger.warning("telemetry %d", number, extra={"number": number})
provider.shutdown()
