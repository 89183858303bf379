#!/usr/bin/env python3
"""Copies a topic to a Parquet table that is partitioned by hour.

examples/integrations/README.md lists the columns.

It reads `logdrive receive --consumers` as it reads Kafka:

    spark-submit --packages org.apache.spark:spark-sql-kafka-0-10_2.13:4.3.0 \\
        examples/integrations/spark/job.py --servers localhost:9092 --topic app-logs --to logs

Each receiver holds only its share of a topic, so list all of them in `--servers`. A checkpoint is
valid for one set of receivers.

`--to` takes what Spark takes: a folder, or hdfs://namenode/logs. Started again, the job goes on
where it was. With --once it ends when it has read what is there, and prints the rows per minute.

Each --interval writes a file for each Kafka partition that has new records. On HDFS, a longer one
makes fewer and larger files.

The job copies what the topic has. `logdrive verify` says whether that is all that was logged.
"""

from __future__ import annotations

import argparse
import functools
import sys

from py4j.protocol import Py4JJavaError
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as f

# The attributes that fill each column, in order of precedence. The first is left out of the column
# `attributes`. The others are aliases, or the names that a JSON format uses.
ATTRIBUTES_OF_COLUMN = {
    "service": ["service.name", "service"],
    "host": ["host.name", "host"],
    "logger": ["logger", "log.logger", "logger_name", "otel.scope.name", "target"],
    "trace_id": ["trace_id", "trace.id", "traceId", "otelTraceID"],
    "span_id": ["span_id", "span.id", "spanId", "otelSpanID"],
    "exception_type": ["exception.type", "error.type"],
    "exception_message": ["exception.message", "error.message"],
    "exception_stacktrace": ["exception.stacktrace", "error.stack_trace", "stack_trace"],
}
# A JSON format can nest these attributes, as Spring Boot does in {"log": {"logger": "orders"}}.
NESTING_MEMBERS = ["exception", "error", "log", "service", "host", "trace", "span"]
# The only member of the object that `members` appends to a text.
END = "logdrive.end"


def header(name: str) -> Column:
    """The value of a record header; null where there is none."""
    found = f.filter("headers", lambda one: one["key"] == name)
    return f.get(found, f.lit(0))["value"]


def number(value: Column, start: int, length: int) -> Column:
    """A number of so many bytes, the highest first; `start` counts from 1."""
    return f.conv(f.hex(f.substring(value, start, length)), 16, 10).cast("long")


def is_broker(spark: SparkSession, server: str) -> bool:
    """Whether `server` belongs to a Kafka cluster. A receiver has no cluster ID."""
    jvm = spark.sparkContext._jvm
    options = jvm.java.util.Properties()
    options.put("bootstrap.servers", server)
    admin = jvm.org.apache.kafka.clients.admin.AdminClient.create(options)
    try:
        return admin.describeCluster().clusterId().get() is not None
    finally:
        admin.close()


def sources(spark: SparkSession, servers: str) -> list[str]:
    """The bootstrap servers of each source: one for a Kafka cluster, or one for each receiver.

    A Kafka consumer that is given several receivers reads only one of them.
    """
    # The checkpoint identifies a source by its position.
    each = sorted({server.strip() for server in servers.split(",")})
    if len(each) == 1:
        return each
    unreachable = []
    for server in each:
        try:
            if is_broker(spark, server):
                return [servers]
        except Py4JJavaError as error:
            unreachable.append(f"cannot reach {server}: {error.java_exception}")
    if unreachable:
        sys.exit("\n".join(unreachable))
    return each


def records(spark: SparkSession, servers: str, topic: str) -> DataFrame:
    """The Kafka records of a topic as they come."""
    read = spark.readStream.format("kafka").option("kafka.bootstrap.servers", servers)
    read = read.option("subscribe", topic).option("startingOffsets", "earliest")
    return read.option("includeHeaders", True).load()


def entry(key: Column, value: Column) -> Column:
    return f.struct(key.alias("key"), value.alias("value"))


def members(text: Column) -> Column:
    """The members of a JSON object as a map, in which nested values stay JSON; empty for other text."""
    # Spark ignores what follows a JSON value. Only after a whole one does it find the next element.
    elements = f.concat(f.lit("["), text, f.lit(f',{{"{END}":""}}]'))
    strict = {"allowSingleQuotes": "false", "allowNonNumericNumbers": "false"}
    parsed = f.when(text.startswith("{"), f.from_json(elements, "array<map<string,string>>", strict))
    is_whole = f.get(parsed, f.lit(1))[END].isNotNull()
    return f.coalesce(f.when(is_whole, f.get(parsed, f.lit(0))), f.create_map())


def header_entries() -> Column:
    """The headers as text. The value of `logdrive.loss` is binary, and so becomes hexadecimal."""

    def as_text(one: Column) -> Column:
        text = f.when(one["key"] == "logdrive.loss", f.hex(one["value"])).otherwise(one["value"].cast("string"))
        return entry(one["key"], text)

    return f.coalesce(f.transform("headers", as_text), f.array())


def message_name(document: Column) -> Column:
    """The member that has the message, which `format=otel` calls the body."""
    return f.when(document["severity_text"].isNotNull(), "body").otherwise("message")


def has_severity_attribute(document: Column) -> Column:
    """Whether the member `severity` is an attribute. `format=json` repeats the record's severity in it."""
    has_other_name = document["severity_text"].isNotNull() | document["log.level"].isNotNull()
    is_repeated = document["severity"].eqNullSafe(header("severity").cast("string")) & ~has_other_name
    return document["severity"].isNotNull() & ~is_repeated


def member_entries(document: Column) -> Column:
    """The attributes in a JSON value. Those in `NESTING_MEMBERS` get dotted names, as in headers."""

    def expand(one: Column) -> Column:
        parts = f.map_entries(members(one["value"]))
        dotted = f.transform(parts, lambda part: entry(f.concat_ws(".", one["key"], part["key"]), part["value"]))
        is_nesting = one["key"].isin(NESTING_MEMBERS) & (f.size(parts) > 0)
        return f.when(is_nesting, dotted).otherwise(f.array(one))

    own = f.filter(f.map_entries(document), lambda one: ~one["key"].isin("severity", message_name(document)))
    return f.flatten(f.transform(own, expand))


def to_map(entries: Column) -> Column:
    """A repeated name gets a suffix such as `_2`, as in logdrive's JSON formats."""
    names = entries["key"]

    def numbered(one: Column, index: Column) -> Column:
        count = f.size(f.filter(f.slice(names, 1, index + 1), lambda name: name == one["key"]))
        return entry(f.concat_ws("_", one["key"], f.when(count > 1, count)), one["value"])

    are_distinct = f.size(f.array_distinct(names)) == f.size(names)
    return f.map_from_entries(f.when(are_distinct, entries).otherwise(f.transform(entries, numbered)))


def to_rows(stream: DataFrame) -> DataFrame:
    """One row of the table for each Kafka record."""
    stream = stream.withColumn("text", f.col("value").cast("string"))
    stream = stream.withColumn("document", members(stream.text))
    stream = stream.withColumn("entries", f.concat(header_entries(), member_entries(stream.document)))
    stream = stream.withColumn("fields", to_map(stream.entries))

    known = [
        f.coalesce(*(stream.fields[name] for name in names)).alias(column)
        for column, names in ATTRIBUTES_OF_COLUMN.items()
    ]
    in_columns = ["severity", "logdrive.id", *(names[0] for names in ATTRIBUTES_OF_COLUMN.values())]
    others = f.map_filter("fields", lambda name, _: ~name.isin(in_columns))
    with_severity = f.map_concat(others, f.create_map(f.lit("severity"), stream.document["severity"]))
    others = f.when(has_severity_attribute(stream.document), with_severity).otherwise(others)
    identity = header("logdrive.id")
    return stream.select(
        "timestamp",
        f.date_format("timestamp", "yyyy-MM-dd-HH").alias("hour"),
        header("severity").cast("string").alias("severity"),
        "text",
        f.hex(f.substring(identity, 1, 16)).alias("run"),
        number(identity, 25, 8).alias("first_record"),
        number(identity, 33, 4).alias("record_count"),
        f.coalesce(stream.document[message_name(stream.document)], "text").alias("message"),
        *known,
        # Every column must be nullable, or Spark could not read the files that lack it.
        f.when(f.size("fields") > 0, others).alias("attributes"),
        "key",
        "partition",
        "offset",
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--servers", required=True, help="all receivers, or brokers of one cluster: HOST:PORT,...")
    parser.add_argument("--topic", required=True)
    parser.add_argument("--to", required=True, help="where the Parquet files go")
    pace = parser.add_mutually_exclusive_group()
    pace.add_argument("--once", action="store_true", help="end when all that is there was read")
    pace.add_argument("--interval", default="1 minute", help='how often to write files, such as "15 minutes"')
    arguments = parser.parse_args()

    spark = SparkSession.builder.appName("logdrive").getOrCreate()
    spark.conf.set("spark.sql.session.timeZone", "UTC")
    # A numbered name can collide with another attribute's, which would stop the job for good.
    spark.conf.set("spark.sql.mapKeyDedupPolicy", "LAST_WIN")

    parts = [records(spark, servers, arguments.topic) for servers in sources(spark, arguments.servers)]
    rows = to_rows(functools.reduce(DataFrame.union, parts))
    write = rows.writeStream.partitionBy("hour")
    write = write.option("checkpointLocation", f"{arguments.to}/_checkpoint")
    trigger = {"availableNow": True} if arguments.once else {"processingTime": arguments.interval}
    write.trigger(**trigger).start(f"{arguments.to}/records").awaitTermination()

    # An empty table has no file from which Spark could infer the schema.
    stored = spark.read.schema(rows.schema).parquet(f"{arguments.to}/records")
    minute = f.date_trunc("minute", "timestamp").alias("minute")
    stored.groupBy(minute, "severity").count().orderBy("minute", "severity").show(60, truncate=False)
    print(f"{stored.count()} rows in the table; `logdrive verify` checks the topic for losses and duplicates")


if __name__ == "__main__":
    main()
