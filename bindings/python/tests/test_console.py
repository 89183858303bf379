"""A console that is given as a Python stream is written in the call, and its URL follows a reopened log."""

from __future__ import annotations

import contextlib
import io
import json
import logging
import os
import re
import select
import socket
import subprocess
import sys
import threading
from textwrap import dedent

import pytest
from conftest import PATIENCE_SECONDS, wait_until

import logdrive

TEE = """import io
class Tee(io.TextIOBase):
    write, flush, fileno = sys.stdout.write, sys.stdout.flush, sys.stdout.fileno
sys.stdout = Tee()"""

# Each defines `log`, whose lines on standard output are the bare messages.
SET_UPS = {
    "handler": "logging.basicConfig(level='INFO', format='%(message)s', handlers=[logdrive.Handler(sys.stdout)])",
    "basicConfig": "logdrive.basicConfig(level='INFO', format='%(message)s', stream=sys.stdout)",
    "with a server": "logdrive.basicConfig(sys.argv[1], level='INFO', format='%(message)s', stream=sys.stdout)",
    "layout": "logdrive.basicConfig(level='INFO', layout='{message}', stream=sys.stdout)",
    "loguru": "from loguru import logger as log; import logdrive.loguru; log.remove(); "
    "log.add(logdrive.loguru.Sink(sys.stdout), format='{message}')",
}


def program(set_up: str, rest: str) -> str:
    return f"import logging, os, signal, sys, logdrive\nlog = logging\n{SET_UPS[set_up]}\n{dedent(rest)}"


@contextlib.contextmanager
def logging_to(*arguments, **options):
    with contextlib.closing(logdrive.Handler(*arguments, **options)) as handler:
        logger = logging.Logger("shop")
        logger.addHandler(handler)
        yield logger, handler


@pytest.mark.parametrize("set_up", SET_UPS)
def test_a_burst_keeps_its_order_with_prints_and_needs_no_exit(programs, receiver, monkeypatch, set_up):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    rest = """
        for number in range(0, 6000, 2):
            print(number)
            log.info(str(number + 1))
        os._exit(0)
    """
    assert programs.run(program(set_up, rest), receiver.url()).split() == [str(it) for it in range(6000)]
    if set_up == "with a server":
        assert sorted(map(int, receiver.drained())) == list(range(1, 6000, 2))


@pytest.mark.parametrize("set_up", ["handler", "basicConfig", "with a server"])
def test_the_console_is_accelerated_and_counted(programs, receiver, set_up):
    rest = """
        logdrive.accelerate()
        log.info("hello")
        stats = logging.root.handlers[0].target.health()[-1]["stats"]
        print(logdrive.why_not_accelerated(), stats["accepted"], stats["delivered"])
    """
    assert programs.run(program(set_up, rest), receiver.url()) == "hello\nNone 1 1\n"


def test_any_stream_has_the_options_and_further_destinations(receiver):
    stream = io.StringIO()
    options = {"format": "json", "redact": "password", "destination_central": f"receivers://{receiver.address}/app-logs"}
    with logging_to(stream, **options) as (logger, handler):
        handler.target.set_levels("info,noisy=error")
        logger.debug("below the level")
        handler.handle(logging.makeLogRecord({"name": "noisy", "levelno": logging.INFO, "msg": "below its rule"}))
        logger.info("login", extra={"password": "sesame"})
        line = json.loads(stream.getvalue())
    assert (line["message"], line["password"]) == ("login", "[REDACTED]")
    assert len(receiver.messages()) == 1


@pytest.mark.parametrize("stream", ["sys.stdout", "io.StringIO()"])
def test_the_recorder_ships_to_the_stream_before_the_error(programs, stream):
    source = f"""
        import io, logging, os, sys, logdrive
        stream = {stream}
        logdrive.basicConfig(level="INFO", format="%(message)s", stream=stream, recorder="debug")
        logging.info("first")
        logging.debug("recorded")
        print("printed", file=stream)
        logging.error("failed")
        print("" if stream is sys.stdout else stream.getvalue(), flush=True)
        os._exit(0)
    """
    assert programs.run(source).split() == ["first", "printed", "recorded", "failed"]


def test_a_stream_that_fails_is_reported_and_costs_the_server_nothing(receiver):
    stream = io.StringIO()
    with logging_to(stream, destination_central=f"receivers://{receiver.address}/app-logs", warnings=False) as (logger, handler):
        failed = []
        handler.handleError = lambda record: failed.append((record.msg, sys.exc_info()[0]))
        stream.close()
        logger.error("hello")
        assert failed == [("hello", ValueError)]
        assert handler.target.flush(PATIENCE_SECONDS) is False
        assert handler.target.stats()["dropped"] == {"rejected": 1}
    assert receiver.messages() == ["hello"]


def test_the_warning_for_a_failed_stream_names_the_console():
    stream = io.StringIO()
    warnings = []
    with logging_to(stream, on_warning=warnings.append) as (logger, handler):
        handler.handleError = lambda record: None
        stream.close()
        logger.error("hello")
        handler.target.close()
    assert [str(it) for it in warnings] == [
        "logdrive: dropped 1 record (rejected): the console's stream is closed or has failed"
    ]


def test_the_line_of_a_signal_handler_survives_an_interrupted_write(programs, monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    rest = """
        import io

        class Interrupted(io.FileIO):
            def write(self, data):
                if b"outer" in bytes(data):
                    signal.raise_signal(signal.SIGUSR1)
                return super().write(data)

        signal.signal(signal.SIGUSR1, lambda *_: log.info("inner"))
        stream = io.TextIOWrapper(io.BufferedWriter(Interrupted(1, "w", closefd=False)))
        logdrive.basicConfig(format="%(message)s", stream=stream, force=True)
        log.info("outer")
    """
    assert programs.run(program("basicConfig", rest)) == "inner\nouter\n"


def test_greenlets_and_forked_children_write_their_own_lines(programs):
    rest = """
        import gevent
        gevent.joinall([gevent.spawn(log.info, "greenlet") for _ in range(3)])
        if (child := os.fork()) == 0:
            log.info("child")
            os._exit(0)
        os.waitpid(child, 0)
        log.info("parent")
    """
    source = "from gevent import monkey; monkey.patch_all()\n" + program("basicConfig", rest)
    assert programs.run(source, flags=("-W", "ignore::DeprecationWarning")).split() == [*["greenlet"] * 3, "child", "parent"]


NON_BLOCKING = "os.set_blocking(1, False)"


@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.parametrize(
    ("before", "after"),
    [
        (NON_BLOCKING, ""),
        ("", NON_BLOCKING),
        ("sys.stdout = open(1, 'w', closefd=False)", NON_BLOCKING),
        (f"{NON_BLOCKING}; sys.stdout = codecs.getwriter('utf-8')(sys.stdout.buffer)", ""),
        (f"{NON_BLOCKING}; {TEE}", ""),
    ],
)
def test_a_full_non_blocking_pipe_makes_the_call_wait(before, after, unbuffered):
    # The first line exceeds the pipe, which is not read until it is full.
    sizes = [200_000, *[500] * 300]
    rest = f"{after}\nfor size in {sizes}: log.info('x' * size)"
    source = f"import codecs, os, sys\n{before}\n{program('basicConfig', rest)}"
    reading, writing = os.pipe()

    job = subprocess.Popen([sys.executable, "-c", source], stdout=writing, env=os.environ | {"PYTHONUNBUFFERED": unbuffered})
    with job, open(reading) as output:
        wait_until(lambda: not select.select([], [writing], [], 0)[1], "the pipe is full")
        os.close(writing)
        assert [len(line) - 1 for line in output] == sizes
    assert job.returncode == 0


@pytest.mark.parametrize("is_blocking", [True, False])
@pytest.mark.parametrize("options", [{"newline": "\r\n"}, {"encoding": "utf-8-sig"}, {"encoding": "latin-1", "errors": "replace"}])
def test_a_pipe_gets_the_bytes_of_its_stream(options, is_blocking):
    def written_by(handler_class):
        reading, writing = os.pipe()
        os.set_blocking(writing, is_blocking)
        with open(writing, "w", **options) as stream, contextlib.closing(handler_class(stream)) as handler:
            for message in ("café", "5 €"):
                handler.handle(logging.makeLogRecord({"name": "shop", "levelno": logging.INFO, "msg": message}))
        with open(reading, "rb") as output:
            return output.read()

    assert written_by(logdrive.Handler) == written_by(logging.StreamHandler)


def test_a_line_on_a_full_pipe_stays_whole_beside_another_writer():
    reading, writing = os.pipe()
    long = "x" * 250_000
    with open(reading) as output, open(writing, "w") as stream, logging_to(stream) as (logger, _):
        writers = [
            threading.Thread(target=logger.error, args=(long,)),
            threading.Thread(target=lambda: [logging.StreamHandler(stream).handle(logging.makeLogRecord({"msg": "short"})) for _ in range(100)]),
        ]
        writers[0].start()
        wait_until(lambda: not select.select([], [writing], [], 0)[1], "the pipe is full")
        writers[1].start()
        sizes = [len(output.readline()) for _ in range(101)]
        for writer in writers:
            writer.join()
    assert sizes == [len(long) + 1, *[6] * 100]


def test_a_call_that_waits_for_a_full_pipe_leaves_its_stream_unlocked():
    reading, writing = os.pipe()
    with open(reading) as output, open(writing, "w") as stream, logging_to(stream) as (logger, _):
        writer = threading.Thread(target=lambda: [logger.error("x" * 4000) for _ in range(20)])
        writer.start()
        wait_until(lambda: not select.select([], [writing], [], 0)[1], "the pipe is full")
        # A signal handler's `print` and a forked child need the same lock.
        flusher = threading.Thread(target=lambda: [stream.flush() for _ in range(100_000)])
        flusher.start()
        flusher.join(PATIENCE_SECONDS)
        is_locked = flusher.is_alive()
        assert [len(output.readline()) for _ in range(20)] == [4001] * 20
        writer.join()
    assert not is_locked


def test_the_timeout_of_a_socket_ends_the_call():
    ours, peer = socket.socketpair()
    ours.settimeout(0.01)
    stream = ours.makefile("w")
    failures = []
    with ours, peer, logging_to(stream, warnings=False) as (logger, handler):
        handler.handleError = lambda record: failures.append(sys.exc_info()[0])
        caller = threading.Thread(target=lambda: [logger.error("x" * 100_000) for _ in range(10)], daemon=True)
        caller.start()
        caller.join(PATIENCE_SECONDS)
        peer.close()
        with contextlib.suppress(OSError):
            stream.close()
    assert set(failures) == {TimeoutError}


def test_a_patched_write_gets_the_line(programs):
    rest = """
        sys.stdout.write = lambda text: os.write(1, text.upper().encode())
        log.info("hello")
    """
    assert programs.run(program("basicConfig", rest)) == "HELLO\n"


def test_the_console_needs_no_free_descriptor(programs):
    rest = """
        import resource
        resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
        log.error("too many open files")
    """
    output, _ = programs.start(program("basicConfig", rest), stderr=subprocess.PIPE).communicate(timeout=PATIENCE_SECONDS)
    assert output == "too many open files\n"


@pytest.mark.parametrize("arguments", ["'stdout://'", "sys.stdout, direct_writes=False"])
def test_the_ring_keeps_an_error_from_waiting_for_a_full_pipe(programs, tmp_path, arguments):
    source = f"""
        import logging, pathlib, sys, logdrive
        handler = logdrive.Handler({arguments})
        logging.root.addHandler(handler)
        for number in range(300):
            logging.error("x" * 999)
        pathlib.Path(sys.argv[1]).write_text(str(handler.target.stats()["delivered"]))
    """
    ended = tmp_path / "ended"
    with programs.start(source, str(ended)) as job:
        wait_until(lambda: ended.exists() and ended.read_text(), "the calls have returned")
        assert int(ended.read_text()) < 300
        assert job.stdout.read().count("\n") == 300


@pytest.mark.parametrize("target", ["sys.stderr", "'stderr://'", "'stderr://?direct_writes=false'"])
def test_a_reopened_standard_error_is_followed(programs, tmp_path, target):
    source = f"""
        import logging, os, sys, logdrive
        os.chdir(sys.argv[1])
        def reopen(name):
            os.dup2(os.open(name, os.O_WRONLY | os.O_APPEND | os.O_CREAT), 2)
        def log(text):
            logging.warning(text)
            assert logging.root.handlers[0].target.flush(60)
        reopen("console")
        logging.basicConfig(format="%(message)s", handlers=[logdrive.Handler({target})])
        log("first")
        os.rename("console", "console.1")
        reopen("console")
        log("second")
        reopen("other.log")
        log("third")
    """
    programs.run(source, str(tmp_path))
    assert [(tmp_path / it).read_text() for it in ("console.1", "console", "other.log")] == ["first\n", "second\n", "third\n"]


@pytest.mark.parametrize(
    "reuse",
    [
        "os.set_inheritable(os.open('data', os.O_WRONLY | os.O_CREAT), True)",
        "os.set_inheritable(os.open('data', os.O_WRONLY | os.O_CREAT | os.O_APPEND), True)",
        "os.open('data.log', os.O_WRONLY | os.O_CREAT | os.O_APPEND)",
        "ends = socket.socketpair()",
    ],
)
def test_the_url_does_not_follow_a_reused_number(programs, tmp_path, reuse):
    source = f"""
        import logging, os, socket, sys, logdrive
        os.chdir(sys.argv[1])
        os.dup2(os.open("app.log", os.O_WRONLY | os.O_APPEND | os.O_CREAT), 1)
        logging.basicConfig(format="%(message)s", handlers=[logdrive.Handler("stdout://")])
        logging.warning("first")
        os.close(1)
        {reuse}
        os.fstat(1)
        logging.warning("second")
    """
    programs.run(source, str(tmp_path))
    assert (tmp_path / "app.log").read_text() == "first\nsecond\n"


@pytest.mark.parametrize(
    ("variable", "value", "warns"),
    [("OTEL_LOGS_EXPORTER", "none", False), ("OTEL_SDK_DISABLED", "true", False), ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc", True)],
)
def test_an_endpoint_that_is_off_or_unusable_leaves_the_console(programs, down, variable, value, warns):
    source = """
        import logging, logdrive
        logging.root.addHandler(logdrive.Handler())
        logging.error("hello")
    """
    environment = {**os.environ, "OTEL_EXPORTER_OTLP_ENDPOINT": down.replace("receivers", "http"), variable: value}
    job = programs.start(source, env=environment, stderr=subprocess.PIPE)
    _, console = job.communicate(timeout=PATIENCE_SECONDS)
    assert job.returncode == 0 and re.search("^hello$", console, re.MULTILINE)
    assert ("endpoint cannot be used" in console) is warns
    assert console.count(f"{variable}={value} turns off") == (0 if warns else 1)


@pytest.mark.parametrize("direct_writes", [True, False])
@pytest.mark.parametrize(("exporter", "line"), [("otlp", r"\S+ WARN .*order.* id=7.*\n"), ("none", "order\n")])
def test_an_added_file_has_the_standard_line_only_beside_the_console(programs, down, tmp_path, exporter, line, direct_writes):
    source = f"""
        import logging, sys, logdrive
        handler = logdrive.Handler(destination_file=sys.argv[1], direct_writes={direct_writes}, close_deadline="100ms")
        logging.root.addHandler(handler)
        logging.warning("order", extra=dict(id=7))
    """
    variables = {"OTEL_EXPORTER_OTLP_ENDPOINT": down.replace("receivers", "http"), "OTEL_LOGS_EXPORTER": exporter}
    job = programs.start(source, f"file://{tmp_path}/app.log", env=os.environ | variables, stderr=subprocess.PIPE)
    job.communicate(timeout=PATIENCE_SECONDS)
    assert re.fullmatch(line, (tmp_path / "app.log").read_text())


def test_a_warning_names_exhausted_descriptors(programs, tmp_path):
    source = """
        import os, resource, sys, logdrive
        client = logdrive.Client(sys.argv[1], on_warning=print)
        client.start()
        resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
        for _ in range(2000):
            client.info(os.urandom(1000).hex())
            client.flush(0)
        client.close(5)
    """
    job = programs.start(source, f"file://{tmp_path}/app.log", stderr=subprocess.PIPE)
    output, _ = job.communicate(timeout=PATIENCE_SECONDS)
    assert "would lose records; the process has too many open files" in output
