"""Attribute values, event time and trace context, from the call to the receiver."""

import base64
import collections
import datetime
import decimal
import fractions
import http
import json
import logging.handlers
import pathlib
import queue
import random
import signal
import struct
import sys
import types
import uuid

import pytest
from conftest import PATIENCE_SECONDS
from opentelemetry import trace

import logdrive

VECTORS = pathlib.Path(__file__).parents[3] / "tests" / "vectors" / "values.json"
LOG_VECTORS = """
    import json, logging, os, sys, logdrive

    def decode(value):
        if "$bytes" in value:
            return bytes.fromhex(value["$bytes"])
        return float(value["$double"]) if "$double" in value else value

    client = logdrive.Client(sys.argv[1], linger="10s")
    logging.getLogger().addHandler(logdrive.Handler(client))
    for name, value in json.load(open(sys.argv[2], "rb"), object_hook=decode).items():
        client.info(name, **{name: value})
        logging.error(name, extra={name: value})
    if sys.argv[3] == "kill":
        os.kill(os.getpid(), 9)
"""


def as_in_json(value):
    if "$bytes" in value:
        return base64.b64encode(bytes.fromhex(value["$bytes"])).decode()
    return value.get("$double", value)


def converted(value, **options):
    """Returns a value as a member of an array, where its type is visible."""
    log = logdrive.Client("memory://", format="ecs", **options)
    assert log.info("", value=[value, "next"])
    return json.loads(log.take_records()[0].attributes["value"])


def span(number):
    return trace.use_span(trace.NonRecordingSpan(trace.SpanContext(number, number, is_remote=False)))


def logger_of(handler):
    logger = logging.Logger("app")
    logger.addHandler(handler)
    return logger


@pytest.fixture(autouse=True)
def record_factory():
    factory = logging.getLogRecordFactory()
    yield
    logging.setLogRecordFactory(factory)


@pytest.mark.parametrize(("format", "ending"), [("ecs", "exit"), ("otel", "kill")])
def test_shared_vectors_keep_their_values_and_types(programs, receiver, format, ending):
    with programs.start(LOG_VECTORS, receiver.url(format=format), str(VECTORS), ending) as program:
        assert program.wait(PATIENCE_SECONDS) == (-signal.SIGKILL if ending == "kill" else 0)
    documents = map(json.loads, receiver.drained(format=format))
    for name, value in json.loads(VECTORS.read_bytes(), object_hook=as_in_json).items():
        assert [repr(next(documents)[name]) for _ in range(2)] == [repr(value)] * 2, name


def test_untyped_formats_print_values_as_python_does():
    generator = random.Random(1)
    values = [None, 0.0, -0.0, 1e-4, 1e-5, 1e15, 1e16, float("nan"), -(2**63), 2**64, {"a": [True]}, http.HTTPStatus.OK]
    values += struct.unpack("500d", generator.randbytes(4000))
    values += [generator.uniform(-1, 1) * 10 ** generator.randint(-5, 17) for _ in range(5000)]
    log = logdrive.Client("memory://")
    for value in values:
        log.info("", value=value)
    assert [record.attributes["value"] for record in log.take_records()] == list(map(str, values))


@pytest.mark.parametrize("format", ["text", "ecs"])
def test_cached_keywords_give_the_same_records_as_extra(programs, format):
    """In its own process, because it fills the cache."""
    source = """
        import random, sys, logdrive
        random.seed(1)
        names = ["", "é", "\\udc80", "logdrive.id", "otelTraceID", "password", "extra", *"abcdefghijklmnop"]
        values = ["0", "sesame", "x" * 2000, -1, True, None, 0.5, 2.0] * 4 + [1e-7, 2**63, b"b", [1]]
        log = logdrive.Client("memory://", format=sys.argv[1], redact="password")
        for _ in range(8000):
            chosen = random.sample(names, random.choice([1, 2, 3, 3, 3, 3, 12, 13]))
            keywords = {name: random.choice(values) for name in chosen}
            assert log.info("{} sesame", extra=keywords) and log.info("{} sesame", **keywords)
            expected, found = log.take_records()
            assert repr(found) == repr(expected), (found, expected)
    """
    programs.run(source, format)


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (http.HTTPStatus.OK, 200),
        (2**64, "18446744073709551616"),
        (fractions.Fraction(1, 4), 0.25),
        (decimal.Decimal("19.90"), 19.9),
        (decimal.Decimal("0.12345678901234567890"), "0.12345678901234567890"),
        (datetime.datetime(2026, 1, 2, 3, 4), "2026-01-02T03:04:00"),
        ({uuid.UUID(int=0): 1, None: 2, 3: "\udc80"}, {str(uuid.UUID(int=0)): 1, "null": 2, "3": "\\udc80"}),
        (collections.OrderedDict(a=({1},)), {"a": [[1]]}),
        (range(10**12), "range(0, 1000000000000)"),
        pytest.param("x" * 3_000_000, "[truncated]", id="huge"),
    ],
)
def test_an_unusual_member_affects_only_itself(value, expected):
    assert repr(converted(value)) == repr([expected, "next"])


Login = collections.namedtuple("Login", "user password")


@pytest.mark.parametrize("method", ["__repr__", "__str__"])
@pytest.mark.parametrize(
    ("base", "arguments"),
    [
        (Login, ("ada", "sesame")),
        (Login, ("ada", "ada")),
        (dict, ({"ada": "sesame"},)),
        *[(base, (["ada", "sesame"],)) for base in (list, tuple, set, collections.deque)],
    ],
)
def test_a_container_whose_text_hides_a_member_is_sent_as_that_text(base, arguments, method):
    masking = type("Masking", (base,), {method: lambda _: "('ada', ***)"})
    assert converted(masking(*arguments)) == ["('ada', ***)", "next"]


def test_redact_applies_to_named_tuples_and_to_subclasses_that_hide_nothing():
    class Form(dict):
        def __repr__(self):
            return f"Form({list(self.items())})"

    log = logdrive.Client("memory://", format="ecs", redact="password")
    log.info("", named=Login("ada", "sesame"), form=Form(user="ada", password="sesame"))
    [record] = log.take_records()
    assert list(map(json.loads, record.attributes.values())) == [{"user": "ada", "password": "[REDACTED]"}] * 2


@pytest.mark.parametrize("format", ["text", "ecs"])
def test_the_request_that_django_adds_loses_its_query(monkeypatch, format):
    class HttpRequest:
        def __repr__(self):
            return "<WSGIRequest: GET '/callback?token=sesame'>"

    monkeypatch.setitem(sys.modules, "django.http.request", types.SimpleNamespace(HttpRequest=HttpRequest))
    handler = logdrive.Handler("memory://", format=format)
    for request in (HttpRequest(), pathlib.Path("why?")):
        logger_of(handler).warning("Unauthorized", extra={"request": request})
    found = [record.attributes["request"] for record in handler.target.take_records()]
    assert found == ["<WSGIRequest: GET '/callback'>", "why?"]


def test_a_member_that_raises_or_resizes_its_parent_is_contained():
    class Hostile:
        def __str__(self):
            parent.clear()
            raise RuntimeError("on purpose")

    parent = {"a": Hostile(), "b": 1}
    with pytest.warns(logdrive.DeliveryWarning, match="on purpose"):
        assert converted(parent) == [{"a": "<Hostile without a text>", "b": 1}, "next"]


def test_cycles_depth_and_size_are_bounded():
    order = {}
    order["lines"] = collections.deque([order])
    order["lines"].append(order["lines"])
    assert converted(order) == [{"lines": ["[circular]"] * 2}, "next"]
    exponential = []
    for _ in range(100):
        exponential = [exponential] * 10
    assert "[truncated]" in repr(converted(exponential, record_bytes_max="8KiB"))


def test_a_queued_record_keeps_its_time_and_span(receiver):
    records = queue.SimpleQueue()
    logger = logger_of(logging.handlers.QueueHandler(records))
    with logdrive.Client(receiver.url(format="otel")) as client:
        handler = logdrive.Handler(client)
        with span(1):
            logger.info("inside")
        logger.info("outside")
        logger.info("instrumented", extra={"otelTraceID": "0", "otelSpanID": "0"})
        with span(2):
            while not records.empty():
                record = records.get()
                record.created = 1_700_000_000.123456
                handler.handle(record)
            logging.setLogRecordFactory(logging.LogRecord)
            logger_of(handler).info("the application replaced the factory")
    documents = [json.loads(message) for message in receiver.messages()]
    assert [document.get("trace_id") for document in documents] == [f"{1:032}", None, None, f"{2:032}"]
    assert documents[0]["timestamp"] == "2023-11-14T22:13:20.123456000Z"
    assert "_logdrive" not in repr(documents)


@pytest.mark.parametrize("options", [{}, {"format": "json"}, {"format": "json", "json.types": "false"}])
def test_a_server_gets_the_span_in_every_format(receiver, options):
    with logdrive.Client(receiver.url(**options)) as client, span(1):
        handler = logdrive.Handler(client)
        client.info("direct")
        logger_of(handler).info("handled")
        logger_of(handler).info("own", extra={"traceID": "c"})
        handler.setFormatter(logging.Formatter("%(levelname)s %(message)s"))
        logger_of(handler).info("formatted")

    found = [json.loads(it["value"]) if options else it["attributes"] for it in receiver.records()]
    ids = (f"{1:032}", f"{1:016}")
    assert [(it.get("trace_id"), it.get("span_id")) for it in found] == [ids, ids, (None, None), ids]


def test_a_bound_trace_id_wins_over_the_span():
    with logdrive.Client("memory://?format=ecs") as client, span(1):
        client.bind(trace_id="own").info("order")
        assert [it.attributes["trace_id"] for it in client.take_records()] == ["own"]


def test_a_line_of_text_in_a_file_gets_no_span(tmp_path):
    with logdrive.Client(f"file://{tmp_path}/out.log") as client, span(1):
        client.info("order")
    assert (tmp_path / "out.log").read_text().endswith(" INFO order\n")


def test_a_time_is_rounded_to_the_same_microsecond_as_by_datetime(receiver):
    generator = random.Random(1)
    ties = [1 / 128, 3 / 128]
    carried = 0.9999998
    fractions_of_a_second = [*ties, carried, *(generator.random() for _ in range(200))]
    times = sorted(1_800_000_000 + fraction for fraction in fractions_of_a_second)
    with logdrive.Client(receiver.url(format="otel")) as client:
        handler = logdrive.Handler(client)
        for time in times:
            handler.handle(logging.makeLogRecord({"levelno": logging.INFO, "created": time}))
    expected = [f"{datetime.datetime.fromtimestamp(time, datetime.timezone.utc):%Y-%m-%dT%H:%M:%S.%f}000Z" for time in times]
    assert [json.loads(message)["timestamp"] for message in receiver.messages()] == expected


@pytest.mark.parametrize(("format", "name"), [("ecs", "NOTICE"), ("text", None)])
def test_typed_formats_keep_the_name_of_a_custom_level(format, name):
    log = logdrive.Client("memory://", format=format)
    logdrive.Handler(log).handle(logging.makeLogRecord({"levelno": 25, "levelname": "NOTICE"}))
    assert log.take_records()[0].attributes.get("level_name") == name


def test_json_from_a_formatter_passes_through(receiver):
    class Json(logging.Formatter):
        def format(self, record):
            return json.dumps({"event": record.msg, "order": record.order})

    handler = logdrive.Handler(receiver.url(format="ecs", passthrough="true"))
    handler.setFormatter(Json())
    logger_of(handler).info("paid", extra={"order": 7, "password": "sesame"})
    handler.close()
    [document] = map(json.loads, receiver.messages())
    assert (document["event"], document["order"], "password" in document) == ("paid", 7, False)
