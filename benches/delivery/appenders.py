"""The configuration files of Logback and Log4j, and the JVM's flags that select them."""

from pathlib import Path
from xml.sax.saxutils import escape

# The root is off, so that the Kafka client's own messages are not sent.
LOGBACK = """<configuration>{appenders}
  <logger name="shop" level="INFO"><appender-ref ref="{output}"/></logger>
  <root level="OFF"/>
</configuration>"""
LOGBACK_KAFKA = """
  <appender name="kafka" class="com.github.danielwegener.logback.kafka.KafkaAppender">
    <encoder class="net.logstash.logback.encoder.LogstashEncoder"/>
    <topic>{target}</topic>{properties}
  </appender>"""
LOGBACK_QUEUE = """
  <appender name="queued-kafka" class="ch.qos.logback.classic.AsyncAppender">
    <neverBlock>true</neverBlock><appender-ref ref="kafka"/>
  </appender>"""
LOGBACK_LOGDRIVE = """
  <appender name="logdrive" class="io.logdrive.logback.LogdriveAppender">
    <url>{target}</url>
  </appender>"""
# The experimental attributes have the thread, which logdrive sends too.
LOGBACK_OTEL = """
  <appender name="otel"
      class="io.opentelemetry.instrumentation.logback.appender.v1_0.OpenTelemetryAppender">
    <captureExperimentalAttributes>true</captureExperimentalAttributes>
    <mdcAttributesIncluded>*</mdcAttributesIncluded>
  </appender>"""
LOGBACK_APPENDERS = {
    "logdrive": LOGBACK_LOGDRIVE,
    "kafka": LOGBACK_KAFKA,
    "queued-kafka": LOGBACK_KAFKA + LOGBACK_QUEUE,
    "otel": LOGBACK_OTEL,
}

LOG4J = """<Configuration>
  <Appenders>{appender}</Appenders>
  <Loggers><Root level="INFO"><AppenderRef ref="out"/></Root></Loggers>
</Configuration>"""
LOG4J_LOGDRIVE = '<Logdrive name="out" url="{target}"/>'
LOG4J_KAFKA = """
  <Kafka name="out" topic="{target}" syncSend="{waits}"><JsonTemplateLayout/>{properties}</Kafka>"""
LOG4J_QUEUE = [
    "-Dlog4j2.contextSelector=org.apache.logging.log4j.core.async.AsyncLoggerContextSelector",
    "-Dlog4j2.asyncQueueFullPolicy=Discard",
]


def configure_logback(file: Path, output: str, target: str, producer: dict[str, str]) -> list[str]:
    properties = "".join(
        f"<producerConfig>{name}={value}</producerConfig>" for name, value in producer.items()
    )
    appenders = LOGBACK_APPENDERS[output].format(target=escape(target), properties=properties)
    file.write_text(LOGBACK.format(appenders=appenders, output=output))

    return [f"-Dlogback.configurationFile={file}"]


def configure_log4j(file: Path, output: str, target: str, producer: dict[str, str]) -> list[str]:
    properties = "".join(
        f'<Property name="{name}">{value}</Property>' for name, value in producer.items()
    )
    template = LOG4J_LOGDRIVE if output == "logdrive" else LOG4J_KAFKA
    waits = "true" if output == "synchronous-kafka" else "false"
    appender = template.format(target=escape(target), properties=properties, waits=waits)
    file.write_text(LOG4J.format(appender=appender))

    flags = [
        f"-Dlog4j2.configurationFile={file}",
        # The Kafka client would otherwise find Logback, and print its DEBUG messages.
        "-Dslf4j.provider=org.slf4j.helpers.NOP_FallbackServiceProvider",
    ]
    if output == "queued-kafka":
        flags += LOG4J_QUEUE
    return flags
