"""Builds the programs in services/, and turns a contender into their command lines."""

import dataclasses
import os
import subprocess
from pathlib import Path

import rsyslog
from appenders import configure_log4j, configure_logback
from contenders import KAFKA_TLS, RECEIVERS, Contender
from rig import PEERS

SOURCES = Path(__file__).resolve().with_name("services")
CPP_LIBRARIES = [
    "logdrive",
    "spdlog",
    "fmt",
    "rdkafka++",
    "opentelemetry_logs",
    "opentelemetry_exporter_otlp_http_log",
]
# The compiler's threads must stay, so that their CPU time can be subtracted.
JVM = ["java", "-Xms512m", "-Xmx1g", "-XX:+UseG1GC", "-XX:-UseDynamicNumberOfCompilerThreads"]
OTEL_LOGS_ONLY = {
    "OTEL_SERVICE_NAME": "shop",
    "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf",
    "OTEL_METRICS_EXPORTER": "none",
    "OTEL_TRACES_EXPORTER": "none",
}


@dataclasses.dataclass(frozen=True)
class Commands:
    service: list[str]
    agent: list[str] | None
    environment: dict[str, str]


def assignments(settings: dict[str, str]) -> list[str]:
    return [f"{name}={value}" for name, value in settings.items()]


@dataclasses.dataclass(frozen=True)
class Programs:
    prefix: Path
    jar: Path | None
    python: Path | None
    corpus: Path
    # The broker's.
    certificate: Path
    # For programs, their configuration and their log files.
    work: Path
    # On tmpfs, for the times of the calls.
    memory: Path

    @property
    def classpath(self) -> str:
        return f"{self.work}:{self.jar}:{PEERS}/java-senders/libs/*"

    def build(self, frameworks: set[str]) -> None:
        if "spdlog" in frameworks:
            command = ["c++", "-std=c++23", "-O2", "-Wall", f"{SOURCES}/service.cpp"]
            command += ["-DNDEBUG", "-DSPDLOG_COMPILED_LIB", "-DSPDLOG_FMT_EXTERNAL"]
            for root in (self.prefix.resolve(), PEERS.resolve() / "cpp-senders"):
                command += [f"-isystem{root}/include", f"-L{root}/lib", f"-Wl,-rpath,{root}/lib"]
            command += [f"-l{library}" for library in CPP_LIBRARIES]
            subprocess.run([*command, "-o", f"{self.work}/service"], check=True)

        if frameworks & {"Logback", "Log4j"}:
            command = ["javac", "-proc:none", "-cp", self.classpath, "-d", str(self.work)]
            subprocess.run([*command, f"{SOURCES}/Service.java"], check=True)

    def commands(self, contender: Contender, address: str) -> Commands:
        sender = contender.sender
        # Nothing else is inherited, because OTEL_*, LOGDRIVE_* or a proxy would change a sender.
        environment = {"PATH": os.environ["PATH"], "CORPUS": str(self.corpus)}
        target = contender.topic
        producer = {}
        agent = None

        if sender.output == "otel":
            environment |= OTEL_LOGS_ONLY | sender.settings
            environment["OTEL_EXPORTER_OTLP_ENDPOINT"] = f"http://{address}"
        elif sender.output.endswith("kafka"):
            producer = {"bootstrap.servers": address, **sender.settings}
            if contender.protocol == KAFKA_TLS:
                producer |= {"security.protocol": "ssl", "ssl.ca.location": str(self.certificate)}
        elif sender.output.endswith("file"):
            file = self.work / contender.name / "shop.log"
            file.parent.mkdir()
            target = str(file)
            agent = rsyslog.command(file, address, contender.topic, assignments(sender.settings))
        else:
            environment |= sender.settings
            target = self.url(contender, address)

        return Commands(self.service(contender, target, producer), agent, environment)

    def url(self, contender: Contender, address: str) -> str:
        options = f"name={contender.topic}"
        if contender.protocol == "Kafka":
            return f"kafka://{address}/{contender.topic}?{options}"
        if contender.protocol == KAFKA_TLS:
            options += f"&tls.ca_file={self.certificate}"
            return f"kafka+tls://{address}/{contender.topic}?{options}"
        if contender.protocol == RECEIVERS:
            return f"receivers://{address}/{contender.topic}?{options}"
        # The server stands for a remote one, so it gets gzip although its address is a loopback one.
        return f"otlp://{address}/shop?{options}&codec=lz4"

    def service(self, contender: Contender, target: str, producer: dict[str, str]) -> list[str]:
        output = contender.sender.output
        if contender.framework == "spdlog":
            return [f"{self.work}/service", output, target, *assignments(producer)]

        if contender.framework == "Python":
            return [str(self.python), f"{SOURCES}/service.py", output, target, *assignments(producer)]

        configure = configure_logback if contender.framework == "Logback" else configure_log4j
        flags = configure(self.work / f"{contender.name}.xml", output, target, producer)
        return [*JVM, *flags, "-cp", self.classpath, "Service", contender.framework, output]
