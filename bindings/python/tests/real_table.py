"""Java's and Python's records through Kafka and the Spark job of the examples. Only `.ci/programs` runs this."""

from __future__ import annotations

import base64
import collections
import contextlib
import json
import os
import re
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import BINARY, PATIENCE_SECONDS, Programs
from real_programs import ROOT, jar, peer, with_spark

MANUAL = (ROOT / "examples/integrations/README.md").read_text().split("\n## Spark and HDFS\n")[1].split("\n## ")[0]
JOB = "examples/integrations/spark/job.py"
# The job of this release wrote only the time, the severity, the text and the batch's ID.
RELEASE = "a54d8242"
SCRIPTS = ROOT / "tests" / "peers"
TRACE = {"trace_id": "4bf92f3577b34da6a3ce929d0e0e4736", "span_id": "00f067aa0ba902b7"}
ID_COLUMNS = ["run", "first_record", "record_count"]

Row = dict[str, Any]

# Each program logs one error, and prints its time in nanoseconds and its stack trace.
JAVA = """
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.spi.*;
import org.slf4j.*;

public class Shop {
  public static void main(String[] arguments) {
    var log = (Logger) LoggerFactory.getLogger("orders");
    var witness = new ch.qos.logback.core.read.ListAppender<ILoggingEvent>();
    witness.start();
    log.addAppender(witness);

    MDC.put("trace_id", arguments[1]);
    MDC.put("span_id", arguments[2]);
    MDC.put("user", "ada");
    var error = new IllegalStateException("card declined");
    log.atError().setCause(error).addKeyValue("item", 1).addKeyValue("item", 2).log(arguments[0]);

    System.out.println(java.time.Duration.between(java.time.Instant.EPOCH, witness.list.get(0).getInstant()).toNanos());
    error.printStackTrace(System.out);
  }
}
"""
LOGBACK = """<configuration>
  <appender name="kafka" class="io.logdrive.logback.LogdriveAppender"><url>${url}</url><mdcKey>user</mdcKey></appender>
  <root level="INFO"><appender-ref ref="kafka"/></root>
</configuration>"""
PYTHON = """
import logging, sys, traceback, logdrive

url, message, trace_id, span_id = sys.argv[1:]
log = logging.getLogger("orders")
log.addHandler(logdrive.Handler(url))
log.addFilter(lambda record: not print(int(record.created) * 10**9 + round(record.created % 1 * 1e6) * 1000))
try:
    raise ValueError("no stock")
except ValueError:
    log.exception(message, extra={"trace_id": trace_id, "span_id": span_id, "user": 'Zoë "Z"', "tries": 3})
    print(traceback.format_exc().rstrip(), end="")
"""


def output_of(*command: str | Path, cwd: Path = ROOT) -> str:
    return subprocess.check_output(command, cwd=cwd, env=os.environ | with_spark(), text=True, timeout=10 * PATIENCE_SECONDS)


@contextlib.contextmanager
def cluster(command: list[str | Path], *requests: str) -> Iterator[str]:
    """Yields the address of a peer, which serves until its standard input is closed."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        _ready, address = process.stdout.readline().split()
        for request in requests:
            print(request, file=process.stdin, flush=True)
            assert process.stdout.readline().startswith("ok")
        yield address


@pytest.fixture(scope="module")
def broker() -> Iterator[str]:
    command = [peer("python") / "bin/python", SCRIPTS / "kafka_cluster.py", peer("kafka-4") / "libs", "1"]
    with cluster(command, "create shop 3 1", "create log-watermarks 1 1", "create empty 1 1", "create encoded 1 1") as address:
        yield address


@pytest.fixture
def table(tmp_path: Path) -> Iterator[str]:
    if os.environ.get("TEST_HDFS") != "1":
        yield str(tmp_path / "table")
        return

    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", peer("hdfs") / "libs/*", SCRIPTS / "Hdfs.java", tmp_path / "hdfs"]
    with cluster(command) as address:
        yield f"hdfs://{address}/logs/shop"


def spark_submit(folder: Path, *arguments: str | Path) -> str:
    needed = ("kafka-clients", "commons-pool2", "spark-sql-kafka", "spark-token")
    jars = ":".join(str(it) for it in (peer("spark") / "libs").iterdir() if it.name.startswith(needed))
    command = [peer("spark") / "bin/spark-submit", "--master", "local[1]", "--driver-class-path", jars]
    command += ["-c", "spark.ui.enabled=false", "-c", "spark.sql.shuffle.partitions=1", "-c", "spark.log.level=WARN"]
    return output_of(*command, *arguments, cwd=folder)


class Services:
    """Logs with the manual's URL. Each method returns the row that it expects."""

    def __init__(self, programs: Programs, broker: str) -> None:
        [recipe] = re.findall("^kafka://.*", MANUAL, re.MULTILINE)
        self.url = recipe.replace("broker:9092", broker) + "&close.deadline=50s"
        self.programs = programs
        self.class_path = f"{programs.folder}:{jar()}:{peer('rolling')}/libs/*"
        programs.write(LOGBACK, "logback.xml")
        output_of("javac", "-proc:none", "-cp", self.class_path, programs.write(JAVA, "Shop.java"))

    def java(self, host: str) -> Row:
        message = f"payment failed on {host}"
        url = f"{self.url}&attributes=host.name:{host}"
        printed = output_of("java", f"-Durl={url}", "-cp", self.class_path, "Shop", message, *TRACE.values())
        return error_row(message, printed) | {
            "service": "shop",
            "host": host,
            "exception_type": "java.lang.IllegalStateException",
            "exception_message": "card declined",
            "attributes": {"event.time_ns": printed.split()[0], "thread": "main", "user": "ada", "item": "1", "item_2": "2"},
            "key": base64.b64encode(b"ada").decode(),
        }

    def python(self, message: str, record_format: str = "text") -> Row:
        url = self.url.replace("name=shop", f"name=import&format={record_format}")
        printed = self.programs.run(PYTHON, url, message, *TRACE.values())
        return error_row(message, printed) | {
            "service": "import",
            "host": socket.gethostname(),
            "exception_type": "builtins.ValueError",
            "exception_message": "no stock",
            "attributes": {"user": 'Zoë "Z"', "tries": "3"},
        }


def error_row(message: str, printed: str) -> Row:
    time_ns, stack_trace = printed.split("\n", 1)
    return TRACE | {
        "timestamp": int(time_ns) // 10**6,
        "hour": time.strftime("%Y-%m-%d-%H", time.gmtime(int(time_ns) // 10**9)),
        "severity": "ERROR",
        "logger": "orders",
        "message": message,
        "exception_stacktrace": stack_trace,
    }


def kafka_columns(broker: str) -> dict[str, Row]:
    """Returns the value and position that librdkafka reads for each message, and its ID."""
    stored = map(json.loads, output_of(BINARY, "cat", "--format", "json", f"kafka://{broker}/shop").splitlines())
    runs = {it["value"]: it["instance"].upper() for it in stored}

    columns = {}
    for line in output_of(peer("python") / "bin/python", SCRIPTS / "consume.py", broker, "shop").splitlines():
        partition, offset, _key, value = line.split("\t")
        text = bytes.fromhex(value).decode()
        document = json.loads(text) if text.endswith("}") else {"message": text}
        position = {"text": text, "partition": int(partition), "offset": int(offset)}
        columns[document.get("message") or document["body"]] = position | dict(zip(ID_COLUMNS, [runs[text], 0, 1], strict=True))
    return columns


def read_table(folder: Path, table: str) -> tuple[list[Row], list[Row]]:
    """Returns all rows, and the result of the manual's query."""
    [query] = re.findall(r"```sql\n(CREATE TEMPORARY VIEW.*?)```", MANUAL, re.DOTALL)
    statements = query.replace("hdfs://namenode:8020/logs/shop", table) + "SELECT *, unix_millis(timestamp) AS ms FROM logs"
    spark_submit(folder, SCRIPTS / "spark_sql.py", statements, "rows")

    results = [json.loads(line) for line in (folder / "rows").read_text().splitlines()]
    rows = [it for it in results if "ms" in it]
    for row in rows:
        row["timestamp"] = row.pop("ms")
    return rows, [it for it in results if "errors" in it]


def test_every_field_reaches_the_table_through_an_upgrade_and_a_restart(programs: Programs, broker: str, table: str) -> None:
    services = Services(programs, broker)
    arguments = ["--servers", broker, "--topic", "shop", "--to", table, "--once"]

    old = services.python("before the upgrade")
    spark_submit(programs.folder, programs.write(output_of("git", "show", f"{RELEASE}:{JOB}"), "released.py"), *arguments)
    texts = [services.java("web1"), services.python("{not JSON,\nin two lines")]
    spark_submit(programs.folder, ROOT / JOB, *arguments)
    texts.append(services.java("web2"))
    documents = [services.python(f"as {name}", name) for name in ("json", "otel", "ecs")]
    assert "\n7 rows in the table;" in spark_submit(programs.folder, ROOT / JOB, *arguments)

    in_kafka = kafka_columns(broker)
    for row in (old, *texts, *documents):
        row.update(in_kafka[row["message"]])
    old = {name: old[name] for name in ("timestamp", "hour", "severity", "text", *ID_COLUMNS)}
    expected = [old, *texts, *documents]

    rows, errors = read_table(programs.folder, table)
    rows.sort(key=lambda row: row["timestamp"])
    # The attributes of a document also have the fields that its format adds.
    for row in rows[-len(documents) :]:
        row["attributes"] = {name: row["attributes"][name] for name in ("user", "tries")}
    assert rows == expected

    def group(row: Row) -> tuple[str | None, ...]:
        return tuple(map(row.get, ("hour", "service", "host", "exception_type")))

    assert {group(it): it["errors"] for it in errors} == collections.Counter(map(group, expected))
    by_name = output_of(BINARY, "cat", "--name", "shop", "--origin", f"kafka://{broker}/shop")
    assert by_name == "web1 shop payment failed on web1\nweb2 shop payment failed on web2\n"


def test_the_json_of_boots_encoders_fills_the_columns(programs: Programs, broker: str, table: str) -> None:
    ecs = {"log": {"level": "ERROR", "logger": "orders"}, "service": {"name": "shop"}, "error": {"stack_trace": "at Shop"}}
    logstash = {"logger_name": "orders", "service": "shop", "stack_trace": "at Shop"}
    lines = programs.write(f"{json.dumps(ecs)}\n{json.dumps(logstash)}\n", "lines")
    output_of(BINARY, "ship", "--to", f"kafka://{broker}/encoded?ring.dir={programs.folder}/rings", lines)

    spark_submit(programs.folder, ROOT / JOB, "--servers", broker, "--topic", "encoded", "--to", table, "--once")

    rows, _errors = read_table(programs.folder, table)
    assert [(it["logger"], it["service"], it["exception_stacktrace"]) for it in rows] == [("orders", "shop", "at Shop")] * 2


def test_an_empty_topic_makes_an_empty_table(tmp_path: Path, broker: str) -> None:
    printed = spark_submit(tmp_path, ROOT / JOB, "--servers", broker, "--topic", "empty", "--to", "table", "--once")
    assert "\n0 rows in the table;" in printed
