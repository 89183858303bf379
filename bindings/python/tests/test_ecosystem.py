"""structlog and loguru, as the README shows them."""

import copy
import logging.config
import pathlib
import pickle
import re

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
    assert first["attributes"] == {"user": "ada", "path": "/cart", "status": "200"}
    assert second["severity"] == "WARN" and second["attributes"] == {"user": "ada"}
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
    needed = {name for path in sources for name in re.findall(r'"(logdrive\._\w+)"', path.read_text())}
    loaded = programs.run("import logdrive, sys; print(*sys.modules)").split()
    assert "logdrive._gevent" in needed and needed <= set(loaded)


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
