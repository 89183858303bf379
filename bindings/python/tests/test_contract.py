"""The behaviour that docs/sdk.md promises for every language, in Python."""

import gzip
import http.server
import logging
import pathlib
import pickle
import shutil
import threading

import pytest
from conftest import PATIENCE_SECONDS, wait_until

import logdrive


@pytest.fixture
def rejecting():
    class Rejecting(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            body = gzip.decompress(body) if body[:2] == b"\x1f\x8b" else body
            self.send_response(400 if b"poison" in body else 200)
            self.send_header("Content-Length", "0")
            self.end_headers()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Rejecting) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        yield f"http://127.0.0.1:{server.server_port}/app"
        server.shutdown()


def logger_of(handler, formatter=None):
    handler.setFormatter(formatter)
    logger = logging.Logger("app")
    logger.addHandler(handler)
    return logger


class Masking(logging.Formatter):
    def format(self, record):
        return super().format(record).replace("sesame", "***")


class MaskingHandler(logdrive.Handler):
    def format(self, record):
        return super().format(record).replace("sesame", "***")


class Unprintable:
    def __str__(self):
        raise RuntimeError("on purpose")


def test_releasing_a_closed_client_does_not_wait_for_the_deadline(programs, receiver):
    source = """
        import sys, logdrive
        with logdrive.Client(sys.argv[1], close_deadline="1h") as log:
            log.info("hello")
        del log
    """
    programs.run(source, receiver.url())
    assert receiver.messages() == ["hello"]


def test_invalid_arguments_are_logged_with_one_warning():
    log = logdrive.Client("memory://")
    with pytest.warns(logdrive.DeliveryWarning, match="not all arguments") as caught:
        assert log.info("got", 3) and log.log("loud", "level") and log.info(Unprintable())
        assert log.info("odd", exc_info=(1,), value=Unprintable(), extra={b"\xff": 1})
    assert len(caught) == 1
    assert [record.text for record in log.take_records()] == ["got 3", "level", "<Unprintable without a text>", "odd"]


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
@pytest.mark.parametrize("ending", ["pool.terminate()", "pass"])
def test_records_of_pool_workers_are_delivered_at_exit(programs, receiver, method, ending):
    source = f"""
        import logging, multiprocessing.pool, logdrive
        logging.getLogger().addHandler(logdrive.Handler({receiver.url()!r}, linger="10s"))
        if __name__ == "__main__":
            pool = multiprocessing.get_context({method!r}).Pool(1)
            pool.map(logging.error, "abc")
            {ending}
    """
    programs.run(source)
    assert receiver.messages() == list("abc")


def test_an_outage_is_reported_during_log_calls(down):
    with pytest.warns(logdrive.DeliveryWarning) as caught:
        handler = logdrive.Handler(down, flush_timeout=0)
        logger = logger_of(handler)
        wait_until(lambda: logger.error("waits") or len(caught), "a warning is issued")
        handler.close()
    assert [warning.message.kind for warning in caught] == ["outage", "undelivered"]


@pytest.mark.parametrize("action", ["default", "ignore"])
def test_a_warning_that_is_redirected_to_logging_also_reaches_stderr(programs, down, action):
    source = f"""
        import logging, warnings, logdrive
        warnings.simplefilter({action!r}, logdrive.DeliveryWarning)
        logging.captureWarnings(True)
        logging.getLogger().addHandler(logdrive.Handler("memory://"))
        log = logdrive.Client({down!r})
        assert log.info("waits") and not log.close(0)
    """
    _, stderr = programs.start(source, stderr=-1).communicate(timeout=PATIENCE_SECONDS)
    assert stderr.startswith("logdrive: ") if action == "default" else not stderr, stderr


def test_a_full_stderr_does_not_block_the_application(programs, down):
    source = f"""
        import fcntl, os, logdrive
        _, pipe = os.pipe()
        os.write(pipe, bytes(fcntl.fcntl(pipe, fcntl.F_GETPIPE_SZ)))
        os.dup2(pipe, 2)
        log = logdrive.Client({down!r})
        assert log.info("waits") and not log.info(bytes(300_000)) and not log.close(0)
    """
    programs.run(source)


def test_no_signal_handler_is_installed(programs):
    source = """
        import signal, uvicorn, logdrive
        handler = logdrive.Handler("memory://")
        assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL
    """
    programs.run(source)


def test_a_rejection_fails_one_flush_and_reaches_the_callback(rejecting):
    warnings = []
    log = logdrive.Client(rejecting, on_warning=warnings.append)
    # A rejected record is dropped only once the server has accepted another one.
    assert log.info("poison") and log.info("fine") and log.flush(PATIENCE_SECONDS) is False
    assert [(warning.kind, warning.count) for warning in warnings if warning.kind != "outage"] == [("dropped", 1)]
    assert log.info("fine") and log.flush(PATIENCE_SECONDS) is True
    assert log.close() is False


def test_a_handlers_flush_does_not_hide_a_loss_from_the_application(rejecting):
    with logdrive.Client(rejecting, warnings=False) as log:
        assert log.info("poison") and log.info("fine")
        logdrive.Handler(log, flush_timeout=PATIENCE_SECONDS).flush()
        assert log.stats()["dropped"] == {"rejected": 1}
        assert log.stats()["lost_total"] == 1
        assert log.flush(PATIENCE_SECONDS) is False


@pytest.mark.parametrize("is_enabled", [True, False])
def test_the_warnings_option_covers_refused_calls(tmp_path, recwarn, is_enabled):
    with logdrive.Client(f"file://{tmp_path}/app.log", warnings=is_enabled) as log:
        assert log.info(bytes(400_000)) is False
    assert any(it.category is logdrive.DeliveryWarning for it in recwarn) is is_enabled


def test_close_reports_a_loss_in_an_additional_destination(rejecting, tmp_path):
    log = logdrive.Client(f"file://{tmp_path}/app.log", destination_central=rejecting, warnings=False)
    assert log.info("poison") and log.info("fine") and log.close(PATIENCE_SECONDS) is False
    assert [sum(it["stats"]["dropped"].values()) for it in log.health()] == [0, 1]


def test_the_environment_alone_configures_a_handler(monkeypatch, receiver):
    monkeypatch.setenv("LOGDRIVE_URL", receiver.url())
    monkeypatch.setenv("LOGDRIVE_LINGR", "1ms")
    with pytest.warns(logdrive.DeliveryWarning, match="did you mean `LOGDRIVE_LINGER`"):
        handler = logdrive.Handler()
        logger_of(handler).error("hello")
        handler.close()
    assert receiver.messages() == ["hello"]


@pytest.mark.parametrize(
    ("handler", "formatter", "extras", "is_sent"),
    [
        (logdrive.Handler, Masking(), None, False),
        (MaskingHandler, None, None, False),
        (logdrive.Handler, None, False, False),
        (logdrive.Handler, Masking(), True, True),
        (logdrive.Handler, logging.Formatter(), None, True),
    ],
)
def test_custom_formatting_sends_extras_only_on_request(handler, formatter, extras, is_sent):
    log = logdrive.Client("memory://")
    logger = logger_of(handler(log, extras=extras), formatter)
    logger.error("failed", extra={"password": "sesame"}, exc_info=OSError("sesame"))
    [record] = log.take_records()
    assert ("sesame" in repr(record), "password" in record.attributes) == (is_sent, is_sent)


@pytest.mark.parametrize("format", ["text", "ecs"])
def test_redaction_covers_nested_values_and_named_arguments(format):
    log = logdrive.Client("memory://", redact="password,pin", format=format)
    for logger in (log, logger_of(logdrive.Handler(log))):
        logger.info("%(user)s has %(pin)04d", {"user": "ada", "pin": 7}, extra={"a": [{"Password": "sesame"}]})
        [record] = log.take_records()
        assert record.text == "ada has [REDACTED]"
        assert "sesame" not in record.attributes["a"] and "Password" in record.attributes["a"]
        logger.info("tried sesame and 4711", extra={"password": "sesame", "pin": 4711})
        assert log.take_records()[0].text == "tried [REDACTED] and [REDACTED]"


def test_the_handler_and_a_direct_call_truncate():
    log, error = logdrive.Client("memory://"), ValueError("x" * 140_000)
    logger_of(logdrive.Handler(log)).error("failed", exc_info=error)
    assert log.error("failed", exc_info=error)
    assert [(it.text, it.attributes["truncated"]) for it in log.take_records()] == [("failed", "true")] * 2


def test_the_stdlib_processors_of_structlog_work():
    import structlog

    from logdrive.structlog import LoggerFactory, to_attributes

    log = logdrive.Client("memory://", level="info")
    processors = [structlog.stdlib.filter_by_level, structlog.stdlib.add_logger_name, to_attributes]
    logger = structlog.wrap_logger(LoggerFactory(log)("cart"), processors)
    logger.debug("disabled")
    logger.info("x" * 300_000)
    assert [record.attributes for record in log.take_records()] == [{"logger": "cart", "truncated": "true"}]


@pytest.fixture
def without_native_module(programs):
    """Runs a program whose native module cannot be loaded, and returns its standard error."""
    ignored = shutil.ignore_patterns("*.so")
    package = shutil.copytree(pathlib.Path(logdrive.__file__).parent, programs.folder / "logdrive", ignore=ignored)
    (package / "_native.abi3.so").write_text("not a library")

    def run(source):
        program = programs.start(source, stderr=-1)
        _, stderr = program.communicate(timeout=PATIENCE_SECONDS)
        assert program.returncode == 0, stderr
        return stderr

    return run


def test_the_console_needs_no_native_module(without_native_module):
    stderr = without_native_module("""
        import logdrive
        log = logdrive.Client("stdout://", redact="password")
        log.info("got", 3, password="sesame", user=dict(password="sesame"))
        log = logdrive.Client("memory://", fail_fast=True)
        assert log.info("kept") and log.take_records()[0].text == "kept"
        assert log.flush() and log.close() and log.failure is None
    """)
    assert "cannot load the native module" in stderr
    assert "INFO got 3 password=[REDACTED]" in stderr and "sesame" not in stderr


def test_an_unloadable_native_module_reports_no_success(without_native_module, down):
    without_native_module(f"""
        import logging, logdrive
        log = logdrive.Client({down!r}, fail_fast=False)
        assert log.info("direct") is False and log.stream("audit").info("by a stream") is False
        logging.getLogger().addHandler(logdrive.Handler(log))
        logging.error("by a handler")
        assert log.flush(1) is False and log.stream("audit").flush(1) is False
        stats = log.stats()
        assert (stats["accepted"], stats["delivered"], stats["refused"]) == (0, 0, dict(unavailable=3)), stats
        assert [problem["kind"] for problem in log.health()[0]["problems"]] == ["unavailable"]
        assert log.close(1) is False
        assert "_native.abi3.so" in log.failure and logdrive.Client().failure == log.failure
    """)


def test_an_import_from_a_zip_file_names_that_cause(without_native_module, programs, down):
    archive = shutil.make_archive(programs.folder / "packed", "zip", programs.folder, "logdrive")
    stderr = without_native_module(f"""
        import sys
        sys.path.insert(0, {archive!r})
        import logdrive
        logdrive.Client("stdout://")
    """)
    assert f"cannot load it from the zip file {archive}" in stderr


def test_a_file_or_server_raises_without_the_native_module(without_native_module, down):
    with logdrive.Client(down) as log:
        assert log.failure is None
        pickled = pickle.dumps(log)
    stderr = without_native_module(f"""
        import os, pickle, logdrive
        def handler_with(variable):
            os.environ[variable] = "http://127.0.0.1:1"
            try:
                logdrive.Handler()
            finally:
                del os.environ[variable]
        for opens in [
            lambda: logdrive.Client({down!r}),
            lambda: logdrive.Client("stdout://", destination_central={down!r}),
            lambda: logdrive.Client("stdout://", fail_fast=True),
            lambda: logdrive.Handler({down!r}),
            lambda: logdrive.Handler("app.log"),
            lambda: logdrive.follow({down!r}),
            lambda: logdrive.basicConfig({down!r}),
            lambda: pickle.loads({pickled!r}),
            lambda: handler_with("LOGDRIVE_DESTINATION_CENTRAL"),
            lambda: handler_with("OTEL_EXPORTER_OTLP_ENDPOINT"),
        ]:
            try:
                opens()
            except logdrive.UnavailableError as error:
                assert error.code == "UNAVAILABLE" and "_native.abi3.so" in str(error)
            else:
                raise AssertionError("it opened")
    """)
    assert stderr == ""
