"""structlog and loguru, as the manual shows them."""

import asyncio
import collections
import copy
import logging.config
import pathlib
import pickle
import re
from unittest import mock

import pytest

import logdrive
from logdrive.loguru import Sink
from logdrive.structlog import LoggerFactory, to_attributes

structlog = pytest.importorskip("structlog")
loguru = pytest.importorskip("loguru")


@pytest.fixture
def configured():
    yield
    structlog.reset_defaults()


def test_structlog_keeps_keys_as_attributes(client, receiver, configured):
    structlog.configure(
        processors=[structlog.contextvars.merge_contextvars, to_attributes],
        logger_factory=LoggerFactory(client),
    )
    log = structlog.get_logger("named").bind(user="ada")
    log.info("request served", path="/cart", status=200)
    log.warning("slow")
    log.critical("fatal", **{"odd key": None})
    try:
        raise ValueError("x")
    except ValueError:
        log.exception("failed")
    assert client.flush(30)
    first, second, third, fourth = receiver.records()
    assert first["value"] == "request served" and first["severity"] == "INFO"
    assert first["attributes"] == {"logger": "named", "user": "ada", "path": "/cart", "status": "200"}
    assert second["severity"] == "WARN" and second["attributes"] == {"logger": "named", "user": "ada"}
    assert third["severity"] == "FATAL" and third["attributes"]["odd key"] == "None"
    assert fourth["severity"] == "ERROR" and fourth["attributes"]["exception.type"] == "builtins.ValueError"


def test_structlog_with_a_renderer(client, receiver, configured):
    structlog.configure(
        processors=[structlog.processors.add_log_level, structlog.processors.JSONRenderer(sort_keys=True)],
        logger_factory=LoggerFactory(client.stream("json")),
    )
    structlog.get_logger().error("boom", code=7)
    structlog.configure(processors=[lambda *_: b"bytes"], logger_factory=LoggerFactory(client.stream("json")))
    structlog.get_logger().debug("ignored")
    assert client.flush(30)
    assert [(r["severity"], r["value"]) for r in receiver.records("json")] == [
        ("ERROR", '{"code": 7, "event": "boom", "level": "error"}'), ("DEBUG", "bytes"),
    ]


def test_a_file_gets_exactly_the_line_of_a_structlog_renderer(tmp_path, configured):
    with logdrive.Client(f"file://{tmp_path}/app.log?ring.dir={tmp_path}/ring&spool.dir={tmp_path}/spool") as client:
        structlog.configure(processors=[structlog.processors.KeyValueRenderer()], logger_factory=LoggerFactory(client))
        structlog.get_logger().info("rendered")
        structlog.configure(processors=[to_attributes], logger_factory=LoggerFactory(client))
        structlog.get_logger().info("bare")
    rendered, bare = (tmp_path / "app.log").read_text().splitlines()
    assert rendered == "event='rendered'"
    assert bare.endswith("Z INFO bare")


@pytest.mark.parametrize("last", [to_attributes, lambda _logger, _method, event: event["event"]])
def test_level_rules_select_structlog_loggers(last, configured):
    client = logdrive.Client("memory://?level=info,db=debug")
    structlog.configure(processors=[last], logger_factory=LoggerFactory(client))
    structlog.get_logger("db").debug("query")
    structlog.get_logger("web").debug("headers")
    structlog.get_logger("web").info("request")
    assert [record.text for record in client.take_records()] == ["query", "request"]


def test_the_rate_limit_tells_structlog_call_sites_apart(configured):
    client = logdrive.Client("memory://?site.rate_max=5/s")
    structlog.configure(processors=[to_attributes], logger_factory=LoggerFactory(client))
    log = structlog.get_logger()

    async def work():
        log.info("first")
        for _ in range(200):
            log.info("noisy")
            await log.ainfo("noisy")
        log.info("quiet")
        await log.ainfo("quiet")

    asyncio.run(work())
    texts = collections.Counter(record.text for record in client.take_records())
    assert texts["noisy"] < 300 and texts["quiet"] == 2


def through_logging(handler, *processors):
    """The setup in which the handlers of `logging` render structlog's events."""
    log = logging.Logger("shop")
    log.addHandler(handler)
    chain = [structlog.stdlib.add_logger_name, *processors, structlog.stdlib.ProcessorFormatter.wrap_for_formatter]
    return structlog.wrap_logger(log, chain, structlog.stdlib.BoundLogger)


@pytest.mark.parametrize("is_rendered", [False, True])
@pytest.mark.parametrize("method", ["error", "exception"])
def test_structlog_through_logging_keeps_fields_and_tracebacks(method, is_rendered):
    handler = logdrive.Handler("memory://")
    log = through_logging(handler, *[structlog.processors.format_exc_info] * is_rendered)
    try:
        raise ValueError("declined")
    except ValueError:
        getattr(log, method)("100% failed", order=7, name="ada", exc_info=True)
    [record] = handler.target.take_records()
    trace = record.attributes.pop("exception.stacktrace")
    assert trace.startswith("Traceback") and trace.endswith("ValueError: declined")
    details = {} if is_rendered else {"exception.type": "builtins.ValueError", "exception.message": "declined"}
    assert (record.text, record.attributes) == ("100% failed", {"logger": "shop", "order": "7", "name": "ada", **details})


def test_a_plain_formatter_writes_the_whole_event_of_structlog(tmp_path):
    handler = logdrive.Handler(f"file://{tmp_path}/app.log?redact=password")
    handler.setFormatter(logging.Formatter("%(levelname)s %(message)s"))
    through_logging(handler).info("hi", user="ada", password="sesame")
    handler.close()
    event = {"user": "ada", "password": "[REDACTED]", "event": "hi", "logger": "shop"}
    assert (tmp_path / "app.log").read_text() == f"INFO {event}\n"


def drop_exception(_logger, _method, event):
    del event["exc_info"]
    return event


@pytest.mark.parametrize(
    ("processors", "exc_info"), [([], False), ([structlog.processors.format_exc_info], False), ([drop_exception], True)]
)
def test_an_exception_that_structlog_suppresses_is_not_sent(processors, exc_info):
    handler = logdrive.Handler("memory://")
    # As an earlier handler would, this stores the traceback in the record.
    handler.addFilter(logging.Formatter().format)
    try:
        raise ValueError("card 4111")
    except ValueError:
        through_logging(handler, *processors).exception("failed", exc_info=exc_info)
    [record] = handler.target.take_records()
    assert (record.text, record.attributes) == ("failed", {"logger": "shop"})


@pytest.mark.parametrize(
    ("wrapper", "processors", "keywords", "is_sent"),
    [
        (structlog.BoundLogger, [], {}, True),
        (structlog.BoundLogger, [structlog.processors.format_exc_info], {}, True),
        (structlog.BoundLogger, [], {"exc_info": False}, False),
        (structlog.BoundLogger, [structlog.processors.format_exc_info], {"exc_info": False}, False),
        (structlog.BoundLogger, [structlog.dev.set_exc_info, drop_exception], {}, False),
        (structlog.stdlib.BoundLogger, [drop_exception], {}, False),
    ],
)
def test_structlog_sends_the_current_exception_unless_it_was_removed(wrapper, processors, keywords, is_sent):
    client = logdrive.Client("memory://")
    log = structlog.wrap_logger(LoggerFactory(client)(), [*processors, to_attributes], wrapper)
    try:
        raise ValueError("declined")
    except ValueError:
        log.exception("failed", **keywords)
    [record] = client.take_records()
    assert ("declined" in str(record.attributes)) == is_sent


@pytest.mark.parametrize("name", ["message", "msg"])
def test_a_renamed_structlog_event_is_the_message(name):
    client = logdrive.Client("memory://")
    rename = structlog.processors.EventRenamer(name)
    structlog.wrap_logger(LoggerFactory(client)("shop"), [rename, to_attributes]).info("hello")
    through_logging(logdrive.Handler(client), rename).info("hello")
    assert [(record.text, record.attributes) for record in client.take_records()] == [("hello", {"logger": "shop"})] * 2


def test_a_processor_formatter_still_gets_the_event_and_hides_its_fields():
    handler = logdrive.Handler("memory://")
    handler.setFormatter(structlog.stdlib.ProcessorFormatter(processors=[lambda _logger, _method, event: event["event"]]))
    through_logging(handler).info("login", password="sesame")
    [record] = handler.target.take_records()
    assert record.text == "login" and "password" not in record.attributes


def test_the_loguru_sink_creates_no_log_record():
    client = logdrive.Client("memory://?format=otel")
    loguru.logger.remove()
    sink = loguru.logger.add(Sink(client), format="{message}", catch=False)
    with mock.patch.object(logging.LogRecord, "__init__", side_effect=AssertionError):
        loguru.logger.success("hello {user}", user="ada")
    loguru.logger.remove(sink)
    [record] = client.take_records()
    assert (record.text, record.attributes) == ("hello ada", {"logger": __name__, "level_name": "SUCCESS", "user": "ada"})


def test_the_loguru_sink_reports_a_value_without_a_text(capsys):
    class Unprintable:
        def __str__(self):
            raise RuntimeError("no text")

    client = logdrive.Client("memory://")
    loguru.logger.remove()
    sink = loguru.logger.add(Sink(client), format="{message}", catch=False)
    loguru.logger.bind(value=Unprintable()).info("hello")
    loguru.logger.remove(sink)
    assert len(client.take_records()) == 1 and "RuntimeError: no text" in capsys.readouterr().err


def test_loggers_of_structlog_may_be_copied_and_pickled(client):
    factory = LoggerFactory(client)
    assert factory("a", "b").name == "a"
    for copied in (copy.deepcopy(factory), pickle.loads(pickle.dumps(factory))):
        assert copied("a").info("copied")
    assert client.flush(30) and client.stats()["accepted"] == 2


def test_loguru_goes_on_after_a_new_configuration(receiver):
    loguru.logger.remove()
    handler = logdrive.Handler(receiver.url())
    sink = loguru.logger.add(handler, format="{message}")
    loguru.logger.info("before")
    logging.config.dictConfig({"version": 1, "disable_existing_loggers": False})
    loguru.logger.info("after")
    loguru.logger.remove(sink)
    handler.close()
    assert receiver.messages() == ["before", "after"]


def test_loguru_by_the_handler(client, receiver):
    loguru.logger.remove()
    sink = loguru.logger.add(logdrive.Handler(client), format="{message}")
    try:
        loguru.logger.bind(user="ada").info("hello {}", "loguru")
        loguru.logger.trace("below the sink's level")
        loguru.logger.success("between")
        try:
            raise ValueError("x")
        except ValueError:
            loguru.logger.exception("failed")
        loguru.logger.complete()
    finally:
        loguru.logger.remove(sink)
    assert client.flush(30)
    hello, success, failed = receiver.records()
    assert (hello["severity"], hello["value"], hello["attributes"]["user"]) == ("INFO", "hello loguru", "ada")
    assert (success["severity"], success["value"]) == ("INFO", "between")
    assert failed["value"].startswith("failed")
    assert "ValueError: x" in failed["value"] + failed["attributes"].get("exception.stacktrace", "")
    assert not client.closed


def test_the_loguru_sink_redacts_a_custom_format():
    client = logdrive.Client("memory://?redact=password")
    loguru.logger.remove()
    sink = loguru.logger.add(Sink(client), format="{level} {message}")
    loguru.logger.info("login with {password}", password="sesame", user="ada")
    loguru.logger.remove(sink)
    [record] = client.take_records()
    assert record.text == "INFO login with [REDACTED]" and "user" not in record.attributes


@pytest.mark.parametrize("enqueue", [False, True])
@pytest.mark.parametrize(
    ("format", "is_sent"), [("{message}", True), ("{extra[masked]}", False), (lambda _: "{message}\n", False)]
)
def test_a_loguru_format_that_outputs_the_message_still_hides_bound_values(format, is_sent, enqueue):
    client = logdrive.Client("memory://")
    loguru.logger.remove()
    sink = loguru.logger.add(Sink(client), format=format, enqueue=enqueue)
    loguru.logger.bind(masked="login", password="sesame").info("login")
    loguru.logger.remove(sink)
    [record] = client.take_records()
    assert (record.text, "password" in record.attributes) == ("login", is_sent)


def test_a_sink_that_is_added_twice_hides_bound_values_only_for_the_custom_format():
    client = logdrive.Client("memory://")
    sink = Sink(client)
    loguru.logger.remove()
    for format in ("{message}", "{extra[masked]}"):
        loguru.logger.add(sink, format=format)
    for _ in range(2):
        loguru.logger.bind(masked="login", password="sesame").info("login")
    loguru.logger.remove()
    assert ["password" in record.attributes for record in client.take_records()] == [True, False, True, False]


def test_the_queue_of_loguru_is_delivered_after_the_exit_flush(receiver, programs):
    source = """
        import sys, time
        from loguru import logger
        from logdrive.loguru import Sink

        class Slow(Sink):
            def write(self, message):
                time.sleep(0.2)
                super().write(message)

        logger.remove()
        logger.add(Slow(sys.argv[1], linger="1s"), format="{message}", enqueue=True)
        logger.info("queued")
    """
    programs.run(source, receiver.url())
    assert receiver.messages() == ["queued"]


def test_bundlers_see_every_module_that_the_native_one_imports(programs):
    sources = (pathlib.Path(__file__).parent.parent / "src").glob("*.rs")
    needed = {name for path in sources for name in re.findall(r'"(logdrive\._[\w.]+)"', path.read_text())}
    loaded = programs.run("import logdrive, logging, sys; logdrive.basicConfig('memory://', format=''); print(*sys.modules)").split()
    assert "logdrive._base._gevent" in needed and needed <= set(loaded)


def test_other_greenlets_run_during_a_flush(programs):
    """The destination is a greenlet of the same thread, so a blocking flush would time out."""
    source = """
        from gevent import monkey, pywsgi
        monkey.patch_all()
        import logdrive

        def accept(request, respond):
            respond("200 OK", [])
            return []

        server = pywsgi.WSGIServer(("127.0.0.1", 0), accept, log=None)
        server.start()
        log = logdrive.Client(f"http://127.0.0.1:{server.server_port}/app")
        assert log.info("hello") and log.flush(60)
    """
    programs.run(source)
