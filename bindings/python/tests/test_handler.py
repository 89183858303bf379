"""`logdrive.Handler` keeps the contract of `logging.Handler`."""

import io
import json
import logging
import logging.config
import logging.handlers
import queue
import signal
import sys
import threading
import time
import traceback
from unittest import mock

import pytest
from conftest import assert_limit

import logdrive


@pytest.fixture
def log():
    logger = logging.Logger("app.module")
    yield logger
    for handler in list(logger.handlers):
        handler.close()


@pytest.fixture
def handler(client, log):
    handler = logdrive.Handler(client)
    log.addHandler(handler)
    return handler


def arrived(client, receiver):
    assert client.flush(30)
    return [
        (record["severity"], record["value"], {k: v for k, v in record["attributes"].items() if k != "logger"})
        for record in receiver.records()
    ]


def test_levels_arguments_and_extras(client, receiver, log, handler):
    log.log(5, "trace")
    log.debug("debug")
    log.info("%s of %d", "one", 2)
    log.warning("warning", extra={"user": "ada", "tries": 3})
    log.error("100%")
    log.critical("critical %(name)s", {"name": "x"})
    log.info(ValueError("an object"))
    log.info("grüße \udc80\0")
    assert arrived(client, receiver) == [
        ("TRACE", "trace", {}),
        ("DEBUG", "debug", {}),
        ("INFO", "one of 2", {}),
        ("WARN", "warning", {"user": "ada", "tries": "3"}),
        ("ERROR", "100%", {}),
        ("FATAL", "critical x", {}),
        ("INFO", "an object", {}),
        ("INFO", "grüße \\udc80\0", {}),
    ]
    assert receiver.records()[0]["attributes"] == {"logger": "app.module"}


def test_records_say_which_statement_made_them(receiver, log):
    with logdrive.Client(receiver.url(), template="text") as client:
        log.addHandler(logdrive.Handler(client))
        log.info("%s of %d", "one", 2)
        log.info("nothing to fill in")
        assert arrived(client, receiver) == [
            ("INFO", "one of 2", {"template": "%s of %d"}),
            ("INFO", "nothing to fill in", {}),
        ]


def test_each_name_stands_once_in_an_object_of_json(receiver, log):
    """Strict readers refuse an object else, and with it the record."""
    for topic, form in (("objects", "json"), ("headers", "text")):
        handler = logdrive.Handler(receiver.url(topic, format=form))
        log.addHandler(handler)
        log.info("twice", extra={"logger": "mine", "severity": "high"})
        handler.close()
        log.removeHandler(handler)

    def once(pairs):
        assert len(dict(pairs)) == len(pairs), pairs
        return dict(pairs)

    [line] = receiver.lines("objects")
    value = json.loads(json.loads(line, object_pairs_hook=once)["value"], object_pairs_hook=once)
    assert (value["logger"], value["logger_2"], value["_severity"]) == ("app.module", "mine", "high")
    [line] = receiver.lines("headers")
    record = json.loads(line, object_pairs_hook=once)
    assert record["severity"] == "INFO"
    origin = {"service.name": record["name"], "host.name": record["host"]}
    assert record["attributes"] == {"logger": "app.module", "logger_2": "mine", "severity": "high", **origin}


def test_exceptions_and_stacks_are_formatted_in_the_call(client, receiver, log, handler):
    try:
        raise KeyError("lost")
    except KeyError:
        log.exception("failed")
    log.info("with stack", stack_info=True)
    log.info("with none", exc_info=True)
    (_, text, failed), (_, _, stack), (_, _, none) = arrived(client, receiver)
    assert text == "failed"
    assert failed["exception.type"] == "builtins.KeyError" and failed["exception.message"] == "'lost'"
    assert failed["exception.stacktrace"].startswith("Traceback") and "KeyError: 'lost'" in failed["exception.stacktrace"]
    assert "with stack" in stack["code.stacktrace"] or "test_exceptions" in stack["code.stacktrace"]
    assert none == {}


def test_location_on_request(client, receiver, log):
    log.addHandler(logdrive.Handler(client, location=True))
    log.info("here")
    [(_, _, attributes)] = arrived(client, receiver)
    assert attributes["code.file.path"].endswith("test_handler.py")
    assert attributes["code.function.name"] == "test_location_on_request"
    assert int(attributes["code.line.number"]) > 0


def test_a_formatter_makes_the_text(client, receiver, log, handler):
    handler.setFormatter(logging.Formatter("%(levelname)s|%(name)s|%(message)s"))
    log.info("formatted %d", 1, extra={"user": "ada"})
    handler.setFormatter(None)
    log.info("plain")
    assert arrived(client, receiver) == [
        ("INFO", "INFO|app.module|formatted 1", {"user": "ada"}),
        ("INFO", "plain", {}),
    ]


class Json(logging.Formatter):
    """As python-json-logger writes it."""

    def format(self, record):
        fields = {"message": record.getMessage(), "user": record.user, "port": 1}
        if record.exc_info:
            fields["exc_info"] = self.formatException(record.exc_info)
        return json.dumps(fields)


@pytest.mark.parametrize("formatter", [logging.Formatter("%(message)s %(user)s"), Json()], ids=["text", "json"])
def test_a_traceback_that_the_formatter_wrote_is_not_sent_twice(client, receiver, log, handler, formatter):
    handler._extras = True
    handler.setFormatter(formatter)
    try:
        raise KeyError("größe")
    except KeyError:
        log.exception("failed", extra={"user": "ada", "tries": 3})
    log.info("stack", extra={"user": "ada"}, stack_info=True)
    (_, text, failed), (_, _, stack) = arrived(client, receiver)
    assert "KeyError" in text and "Traceback" in text
    is_text = type(formatter) is logging.Formatter
    assert failed == {"user": "ada", "tries": "3"}
    assert ("code.stacktrace" in stack) is not is_text


@pytest.mark.parametrize(
    ("passthrough", "message", "expected"),
    [
        (False, {"upstream": {"request_id": "theirs"}}, "ours"),
        (False, {"request_id": "theirs"}, "ours"),
        (True, {"upstream": {"request_id": "theirs"}}, "ours"),
        (True, {"request_id": "theirs"}, "theirs"),
    ],
)
def test_only_a_member_of_the_document_replaces_an_attribute(tmp_path, log, passthrough, message, expected):
    handler = logdrive.Handler(f"file://{tmp_path}/app.log", format="otel", passthrough=passthrough)
    handler.setFormatter(logging.Formatter("%(message)s"))
    log.addHandler(handler)
    log.info(json.dumps(message), extra={"request_id": "ours"})
    handler.close()
    members = json.loads((tmp_path / "app.log").read_text(), object_pairs_hook=list)
    assert [value for name, value in members if name.startswith("request_id")] == [expected]


def test_the_plain_formatter_keeps_the_type_and_message_of_an_exception(log):
    handler = logdrive.Handler("memory://")
    handler.setFormatter(logging.Formatter("%(message)s"))
    log.addHandler(handler)
    log.error("failed", exc_info=ValueError("the cause"))
    [record] = handler.target.take_records()
    assert record.text == "failed\nValueError: the cause"
    assert record.attributes == {"logger": log.name, "exception.type": "builtins.ValueError", "exception.message": "the cause"}


@pytest.mark.parametrize("has_formatter", [False, True])
def test_a_traceback_is_formatted_once(log, has_formatter):
    handler = logdrive.Handler("memory://")
    if has_formatter:
        handler.setFormatter(logging.Formatter("%(message)s"))
    else:
        log.addHandler(logging.StreamHandler(io.StringIO()))
    log.addHandler(handler)
    original = traceback.TracebackException.format
    with mock.patch.object(traceback.TracebackException, "format", autospec=True, side_effect=original) as formats:
        log.error("failed", exc_info=ValueError("the cause"))
    [record] = handler.target.take_records()
    assert formats.call_count == 1 and "ValueError: the cause" in str(record)


def test_a_layout_gets_the_thread_and_location_that_it_shows(tmp_path, log):
    handler = logdrive.Handler(f"file://{tmp_path}/app.log", layout="{level} {thread} {logger} {file}: {message}")
    log.addHandler(handler)
    log.warning("slow")
    handler.close()
    assert (tmp_path / "app.log").read_text() == "WARN MainThread app.module test_handler.py: slow\n"


def test_levels_and_filters_of_the_handler(client, receiver, log, handler):
    handler.setLevel(logging.WARNING)
    log.info("below")
    handler.setLevel(logging.NOTSET)
    handler.addFilter(lambda record: "secret" not in record.msg)
    log.info("a secret")
    log.info("no matter")
    handler.filters.clear()
    client.set_level("error")
    log.info("below the client's")
    client.set_level("trace")

    def replace(record):
        other = logging.makeLogRecord(record.__dict__)
        other.msg = "replaced"
        return other

    handler.addFilter(replace)
    log.info("original")
    assert [text for _, text, _ in arrived(client, receiver)] == ["no matter", "replaced"]


def test_errors_go_to_handle_error(client, receiver, log, handler, monkeypatch):
    class Broken:
        def __str__(self):
            raise KeyError("broken value")

    failures = []
    monkeypatch.setattr(handler, "handleError", lambda record: failures.append((record.msg, sys.exc_info()[0])))
    log.info("%d", "not a number")
    log.info(Broken())
    handler.setFormatter(logging.Formatter("%(absent)s"))
    log.info("formatted")
    assert [kind for _, kind in failures] == [TypeError, KeyError, ValueError]
    handler.setFormatter(None)
    log.info("next")
    assert [text for _, text, _ in arrived(client, receiver)] == ["next"]


@pytest.mark.parametrize("formatter", [None, logging.Formatter("%(name)s %(message)s"), type("Own", (logging.Formatter,), {})()])
@pytest.mark.parametrize("options", [{}, {"thread_name": True}])
def test_a_record_that_cannot_be_formatted_is_counted(receiver, formatter, options):
    handler = logdrive.Handler(receiver.url(level="info"), warnings=False, **options)
    handler.setFormatter(formatter)
    handler.handleError = lambda record: None
    log = logging.Logger("shop")
    log.addHandler(handler)
    log.error("%d", "x")
    log.debug("%d", "below the level")
    log.info("next")
    assert handler.target.flush(30) is False
    assert handler.target.stats()["refused"] == {"invalid": 1}
    handler.close()


def test_a_bad_extra_costs_its_value_and_is_said_once(client, receiver, log, handler, monkeypatch):
    class Broken:
        def __str__(self):
            raise KeyError("broken value")

    class Cyclic:
        def __str__(self):
            return str(self)

    failures = []
    monkeypatch.setattr(handler, "handleError", lambda record: failures.append(sys.exc_info()[0]))
    for _ in range(3):
        log.info("value", extra={"request": Broken(), "user": "ada"})
        log.info("name", extra={"logdrive.id": "7", "n" * 70_000: "long"})
    log.info("cycle", extra={"order": Cyclic()})
    value, name, *_, cycle = [attributes for _, _, attributes in arrived(client, receiver)]
    assert value == {"request": "<Broken without a text>", "user": "ada"}
    assert name == {"_logdrive.id": "7", "n" * 65_535: "long"}
    assert cycle == {"order": "<Cyclic without a text>"}
    assert failures == [KeyError, ValueError]


def test_refusals_are_said_at_first_and_then_once_a_minute(client, log, handler, monkeypatch):
    said, now = [], [0.0]
    monkeypatch.setattr(logdrive._handler._reports.time, "monotonic", lambda: now[0])
    monkeypatch.setattr(handler, "handleError", lambda record: said.append(str(sys.exc_info()[1])))
    client.close()
    for second in (0, 1, 59, 61, 62, 122):
        now[0] = float(second)
        log.info("too late")
    first, second, third = said
    assert "closed" in first and "since the last report" not in first
    assert "3 records since" in second and "2 records since" in third


def test_errors_are_printed_as_raise_exceptions_says(log, handler, monkeypatch):
    for raises, expected in [(True, "--- Logging error ---"), (False, "")]:
        monkeypatch.setattr(logging, "raiseExceptions", raises)
        monkeypatch.setattr(sys, "stderr", stderr := io.StringIO())
        log.info("%d", "not a number")
        assert (expected in stderr.getvalue()) and bool(stderr.getvalue()) == raises


def test_what_is_no_exception_passes(log, handler):
    class Leaving:
        def __str__(self):
            raise SystemExit(3)

    with pytest.raises(SystemExit):
        log.info(Leaving())


def test_subclasses_keep_their_say(client, receiver, log):
    class Shouting(logdrive.Handler):
        def format(self, record):
            return super().format(record).upper()

        def emit(self, record):
            record.msg += "!"
            self._write(record, self.format(record))

    log.addHandler(Shouting(client))
    log.info("hello")
    assert [text for _, text, _ in arrived(client, receiver)] == ["HELLO!"]


def test_records_of_other_makes(client, receiver, log, handler):
    class Braces(logging.LogRecord):
        def getMessage(self):
            return str(self.msg).format(*self.args)

    handler.handle(Braces("app", logging.INFO, "f.py", 1, "{} and {}", (1, 2), None))
    handler.handle(logging.makeLogRecord({"msg": "made", "levelno": 40, "color": "red"}))
    formatted = logging.makeLogRecord({"msg": "was formatted before", "levelno": 20})
    logging.Formatter("%(asctime)s %(message)s").format(formatted)
    handler.handle(formatted)
    assert [(s, t, a.get("color")) for s, t, a in arrived(client, receiver)] == [
        ("INFO", "1 and 2", None), ("ERROR", "made", "red"), ("INFO", "was formatted before", None),
    ]
    assert set(receiver.records()[2]["attributes"]) == {"logger"} or receiver.records()[2]["attributes"] == {}


def test_records_that_are_none_go_to_handle_error(handler, monkeypatch):
    failures = []
    monkeypatch.setattr(handler, "handleError", failures.append)
    # `Filterer.filter` returns the record, and so discards a false one.
    records = [1, object()]
    for record in records:
        handler.handle(record)
    assert failures == records


def test_through_a_queue(client, receiver, log):
    records = queue.Queue()
    log.addHandler(logging.handlers.QueueHandler(records))
    listener = logging.handlers.QueueListener(records, logdrive.Handler(client))
    listener.start()
    try:
        raise ValueError("x")
    except ValueError:
        log.exception("queued %d", 1)
    listener.stop()
    [(severity, text, attributes)] = arrived(client, receiver)
    assert severity == "ERROR" and text.startswith("queued 1")
    assert "ValueError: x" in text + attributes.get("exception.stacktrace", "")


def test_the_lock_is_there_and_is_not_taken(client, receiver, log, handler):
    """logging uses it as a context manager; our own writing does not wait for it."""
    with handler.lock:
        handler.setLevel(logging.INFO)
        thread = threading.Thread(target=log.info, args=("while locked",))
        thread.start()
        thread.join(30)
        assert not thread.is_alive()
    handler.acquire()
    handler.release()
    handler.createLock()
    handler.setLevel(logging.DEBUG)
    assert [text for _, text, _ in arrived(client, receiver)] == ["while locked"]


def test_timed_flush_and_close(receiver, log):
    handler = logdrive.Handler(receiver.url(), level="INFO", codec="lz4")
    log.addHandler(handler)
    log.debug("below")
    log.info("first")
    handler.flush()
    assert_limit(receiver.messages() == ["first"], "the flush has returned before the delivery")
    log.info("second")
    handler.close()
    handler.close()
    assert receiver.messages() == ["first", "second"] and handler.target.closed
    assert "INFO" in repr(handler) and receiver.address in repr(handler)


def test_what_was_closed_is_opened_anew_at_the_next_record(receiver, log):
    """As FileHandler does: each dictConfig and fileConfig closes all handlers, also those that stay
    in use.
    """
    handler = logdrive.Handler(receiver.url())
    log.addHandler(handler)
    handler.target.set_level("info")
    log.info("before")
    # A client that is closed with a backlog would be reused.
    assert handler.target.flush(60)
    logging.config.dictConfig({"version": 1, "disable_existing_loggers": False, "incremental": False})
    assert handler.target.closed
    threads = [threading.Thread(target=log.info, args=(f"after {number}",)) for number in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    handler.setFormatter(logging.Formatter("formatted %(message)s"))
    assert handler.target.flush(60)
    handler.close()
    log.info("again")
    log.debug("below the level that was set")
    handler.close()
    expected = ["before", "formatted again", *(f"after {number}" for number in range(4))]
    assert sorted(receiver.messages()) == sorted(expected)
    assert len(receiver.verified()["instances"]) == 3


def test_reconfiguring_during_an_outage_does_not_wait_for_the_flush_timeout(programs, receiver):
    receiver.kill()
    source = """
        import logging, logging.config, sys, logdrive
        logging.basicConfig(handlers=[logdrive.Handler(sys.argv[1], flush_timeout=3600)], format="%(message)s")
        logging.error("nobody takes it")
        logging.config.dictConfig({"version": 1})
        logging.error("nor does the exit wait for it")
    """
    programs.run(source, receiver.url(warnings="false", **{"close.deadline": None}))


def test_a_close_during_a_stall_continues_until_exit(receiver, programs):
    source = """
        import logging, sys, logdrive
        handler = logdrive.Handler(sys.argv[1], close_deadline="60s")
        logging.basicConfig(handlers=[handler], format="%(message)s")
        logging.error("last words")
        handler.close()
        print(handler.target.closed, flush=True)
    """
    receiver.process.send_signal(signal.SIGSTOP)
    with programs.start(source, receiver.url()) as process:
        assert process.stdout.readline() == "True\n"
        receiver.process.send_signal(signal.SIGCONT)
    assert receiver.messages() == ["last words"]


@pytest.mark.parametrize("extras, names", [(True, {"user", "extra", "exception.stacktrace"}), (False, set())])
def test_the_thread_name_does_not_depend_on_extras(extras, names):
    handler = logdrive.Handler("memory://", thread_name=True, extras=extras)
    record = logging.makeLogRecord({"name": "app", "levelno": 20, "threadName": "worker", "user": "ada", "extra": 1, "exc_text": "trace"})
    before = dict(vars(record))
    handler.handle(record)
    [sent] = handler.target.take_records()
    assert sent.attributes["thread"] == "worker" and set(sent.attributes) == {"logger", "thread", *names}
    assert vars(record) == before


@pytest.mark.parametrize("secret, message", [("hunter2", None), ("absent", "u:hunter2@db")])
def test_a_traceback_is_sent_as_a_filter_has_masked_it(log, secret, message):
    def mask(record):
        trace = logging.Formatter().formatException(record.exc_info)
        record.exc_text = trace.replace(secret, "***")
        return True

    handler = logdrive.Handler("memory://")
    log.addHandler(handler)
    log.addFilter(mask)
    log.error("failed", exc_info=ValueError("u:hunter2@db"))
    [sent] = handler.target.take_records()
    assert sent.attributes["exception.stacktrace"] == f"ValueError: {message or 'u:***@db'}"
    assert sent.attributes["exception.type"] == "builtins.ValueError"
    assert sent.attributes.get("exception.message") == message


def test_closing_leaves_a_client_of_others_open(client, receiver, log):
    handler = logdrive.Handler(client.stream("audit"))
    log.addHandler(handler)
    log.info("to the stream")
    handler.flush()
    handler.close()
    assert not client.closed and client.info("still open") and client.flush(30)
    assert receiver.messages("audit") == ["to the stream"] and receiver.messages() == ["still open"]


def test_a_flush_is_bounded(down, log):
    handler = logdrive.Handler(down, flush_timeout=0.2)
    log.addHandler(handler)
    log.info("nobody takes it")
    begin = time.monotonic()
    handler.flush()
    handler.close()
    assert time.monotonic() - begin < 30


def test_wrong_arguments(client):
    for arguments, options in [((1,), {}), ((client,), {"linger": "5ms"})]:
        with pytest.raises(TypeError):
            logdrive.Handler(*arguments, **options)
    with pytest.raises(logdrive.ConfigurationError):
        logdrive.Handler("nonsense")
    with pytest.raises(ValueError):
        logdrive.Handler(client, "LOUD")


def test_nothing_of_ours_logs_through_logging(down, log):
    """No feedback: an unreachable receiver makes no record, on any logger."""
    seen = []
    root = logging.getLogger()
    witness = logging.Handler()
    witness.emit = seen.append
    root.addHandler(witness)
    root.setLevel(logging.NOTSET)
    try:
        handler = logdrive.Handler(down, flush_timeout=0.3)
        root.addHandler(handler)
        logging.getLogger("app").info("the only one")
        handler.flush()
        handler.close()
        root.removeHandler(handler)
    finally:
        root.removeHandler(witness)
        root.setLevel(logging.WARNING)
    assert [record.msg for record in seen] == ["the only one"]


def test_configured_by_dictionary_and_basic_config(receiver, programs):
    programs.run(
        """
        import logging, logging.config, sys
        logging.config.dictConfig({
            "version": 1,
            "handlers": {"drive": {"class": "logdrive.Handler", "target": sys.argv[1], "linger": "1ms"}},
            "root": {"handlers": ["drive"], "level": "INFO"},
        })
        logging.info("by dictionary")
        """,
        receiver.url(),
    )
    programs.run(
        """
        import logging, logdrive, sys
        logging.basicConfig(handlers=[logdrive.Handler(sys.argv[1])], level="INFO", format="%(message)s")
        logging.getLogger("app").info("by %s", "basicConfig")
        """,
        receiver.url(),
    )
    assert receiver.messages() == ["by dictionary", "by basicConfig"]
