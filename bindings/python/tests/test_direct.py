"""A quiet program's calls write their lines themselves."""

from __future__ import annotations

import contextlib
import fcntl
import json
import logging
import os
import pathlib
import pty
import re
import signal
import subprocess
import termios
import threading
import time
from textwrap import dedent

import pytest
from conftest import BINARY, PATIENCE_SECONDS, wait_until

import logdrive

SET_UP = """
import logging, os, signal, sys, time, logdrive
handler = logdrive.Handler(sys.argv[1])
handler.setFormatter(logging.Formatter("%(message)s"))
logging.basicConfig(level="INFO", handlers=[handler])
"""


def lines_of(path: pathlib.Path) -> list[str]:
    return path.read_text().splitlines() if path.exists() else []


def slots_in(rings: pathlib.Path) -> list[pathlib.Path]:
    return list(rings.glob("*/@slots/*/slot"))


@contextlib.contextmanager
def logging_to(url: str, **options):
    handler = logdrive.Handler(url, **options)
    handler.setFormatter(logging.Formatter("%(message)s"))
    logger = logging.Logger("direct")
    logger.addHandler(handler)
    try:
        yield logger, handler
    finally:
        handler.close()


def test_a_line_is_in_the_file_when_its_call_returns_and_is_counted(tmp_path):
    path = tmp_path / "app.log"
    with logging_to(f"file://{path}?linger=10s") as (logger, handler):
        for number in range(50):
            logger.warning("line %d", number)
            assert lines_of(path)[number:] == [f"line {number}"]
        stats = handler.target.stats()
        assert (stats["accepted"], stats["delivered"], stats["stored"]) == (50, 50, 0)
    assert [it.name for it in tmp_path.iterdir()] == ["app.log"]


def test_a_client_of_the_application_does_not_write_in_its_calls(tmp_path):
    path = tmp_path / "app.log"
    with logdrive.Client(f"file://{path}?linger=10s&layout={{message}}") as client:
        client.info("waits")
        assert lines_of(path) == []
    with logging_to(f"file://{path}?linger=10s&direct_writes=false") as (logger, _):
        logger.warning("waits too")
        assert lines_of(path) == ["waits"]
    assert lines_of(path) == ["waits", "waits too"]


def test_each_threads_order_holds_through_bursts_and_pauses(tmp_path):
    path = tmp_path / "app.log"
    with logging_to(f"file://{path}?rotate.bytes=256KiB&rotate.pattern=app.%25i.log") as (logger, _):

        def log(name):
            for number in range(6000):
                logger.warning("%s %d", name, number)
                if number % 1000 > 990:
                    time.sleep(0.02)

        threads = [threading.Thread(target=log, args=[name]) for name in "abc"]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

        def is_direct():
            logger.warning("probe %f", now := time.monotonic())
            return lines_of(path)[-1:] == [f"probe {now:f}"]

        wait_until(is_direct, "the calls write their lines again")
    rotated = sorted(tmp_path.glob("app.*.log"), key=lambda it: int(it.name.split(".")[1]))
    lines = [line.split() for file in [*rotated, path] for line in lines_of(file)]
    for name in "abc":
        assert [int(line[1]) for line in lines if line[0] == name] == list(range(6000))


@pytest.mark.parametrize(
    "set_up",
    [
        "logdrive.basicConfig(filename=sys.argv[1], level='INFO', linger='10s'); log = logging",
        "from loguru import logger as log; from logdrive.loguru import Sink; log.remove(); log.add(Sink(sys.argv[1], linger='10s'))",
        "from logdrive.structlog import LoggerFactory; log = LoggerFactory('file://' + sys.argv[1], linger='10s')()",
    ],
    ids=["logging", "loguru", "structlog"],
)
def test_an_error_after_a_burst_is_in_the_file_with_all_lines_before_it(programs, tmp_path, set_up):
    source = f"""
        import logging, os, sys, logdrive
        {set_up}
        for number in range(4999):
            log.info("row")
        log.error("the cause")
        os._exit(0)
    """
    programs.run(source, str(tmp_path / "app.log"))
    lines = lines_of(tmp_path / "app.log")
    assert len(lines) == 5000 and lines[-1].endswith("the cause")


def test_a_forked_job_writes_its_line_without_a_slot(programs, tmp_path, rings):
    path = tmp_path / "app.log"
    source = """
        for job in range(20):
            if (child := os.fork()) == 0:
                logging.error("job %d failed", job)
                os._exit(handler.target.stats()["delivered"])
            assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 1
        os._exit(0)
    """
    programs.run(SET_UP + dedent(source), f"file://{path}")
    assert lines_of(path) == [f"job {job} failed" for job in range(20)]
    assert slots_in(rings) == []


def test_a_forked_worker_that_lives_on_gets_its_threads_and_keeps_its_counts(programs, tmp_path, rings):
    source = """
        if (child := os.fork()) == 0:
            logging.info("booting")
            sys.stdin.read()
            os._exit(0)
        os.waitpid(child, 0)
    """
    with programs.start(SET_UP + dedent(source), f"file://{tmp_path}/app.log", stdin=subprocess.PIPE):

        def is_shown():
            shown = subprocess.run([BINARY, "top", "--json", "--dir", rings], capture_output=True, text=True)
            return re.search(r'"accepted":\s*1\b', shown.stdout)

        wait_until(is_shown, "the worker has published its statistics")


def test_a_parent_that_never_logs_delivers_what_its_child_has_left(programs, receiver):
    source = """
        if (child := os.fork()) == 0:
            logging.error("job failed")
            os._exit(0)
        os.waitpid(child, 0)
        sys.stdin.read()
    """
    with programs.start(SET_UP + dedent(source), f"receivers://{receiver.address}/app-logs?linger=10s", stdin=subprocess.PIPE):
        wait_until(lambda: receiver.messages() == ["job failed"], "the parent has delivered the record")


def test_prints_and_lines_on_a_piped_standard_output_keep_their_order(programs, monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    source = """
        import logging, sys, logdrive
        logging.root.addHandler(logdrive.Handler(sys.stdout))
        print(1)
        logging.error("2")
        print(3)
        logging.error("4")
    """
    assert programs.run(source).split() == ["1", "2", "3", "4"]


def test_sigterm_loses_no_line_of_the_file_or_the_console(programs, tmp_path):
    path = tmp_path / "app.log"
    source = """
        import logging, os, signal, sys, logdrive
        logdrive.basicConfig(sys.argv[1], level="INFO", format="%(message)s", linger="10s")
        for number in range(25):
            logging.info("line %d", number)
        os.kill(os.getpid(), signal.SIGTERM)
    """
    _, console = programs.start(source, f"file://{path}", stderr=subprocess.PIPE).communicate(timeout=PATIENCE_SECONDS)
    assert lines_of(path) == console.splitlines() == [f"line {number}" for number in range(25)]


def test_after_a_kill_a_server_gets_the_records_and_the_file_does_not_get_them_again(programs, tmp_path, receiver):
    path = tmp_path / "app.log"
    source = """
        import logging, os, signal, sys, logdrive
        handler = logdrive.Handler(sys.argv[1], name="shop", close_deadline="50s", destination_central=sys.argv[2])
        handler.setFormatter(logging.Formatter("%(message)s"))
        logging.root.addHandler(handler)
        for number in range(int(sys.argv[3]), int(sys.argv[3]) + 10):
            logging.warning("line %d", number)
        if sys.argv[3] == "0":
            os.kill(os.getpid(), signal.SIGKILL)
    """
    arguments = [f"file://{path}?linger=10s", f"receivers://{receiver.address}/app-logs?linger=10s"]
    with programs.start(source, *arguments, "0") as killed:
        assert killed.wait(PATIENCE_SECONDS) == -signal.SIGKILL
    expected = [f"line {number}" for number in range(20)]
    assert lines_of(path) == expected[:10]
    programs.run(source, *arguments, "10")
    assert lines_of(path) == expected
    assert sorted(receiver.messages()) == sorted(expected)


def test_a_call_does_not_wait_for_another_writers_lock(programs, tmp_path):
    path = tmp_path / "app.log"
    source = """
        logging.info("first")
        print(flush=True)
        sys.stdin.readline()
        logging.info("second")
        logging.info("third")
        print(flush=True)
        sys.stdin.readline()
    """
    with programs.start(SET_UP + dedent(source), f"file://{path}", stdin=subprocess.PIPE) as program:
        program.stdout.readline()
        with (tmp_path / ".redo-app%2Elog").open("r+") as redo_log:
            fcntl.lockf(redo_log, fcntl.LOCK_EX)
            print(file=program.stdin, flush=True)
            assert program.stdout.readline() == "\n"
            assert lines_of(path) == ["first"]
        wait_until(lambda: lines_of(path) == ["first", "second", "third"], "the background has written the lines")


@pytest.mark.parametrize("kind", ["pipe", "stopped terminal", "unread terminal"])
def test_a_call_does_not_wait_for_a_reader(programs, kind):
    source = """
        for number in range(150):
            logging.info("%04d %s", number, "x" * 995)
        print(flush=True)
        sys.stdin.read()
    """
    reader, writer = os.pipe() if kind == "pipe" else pty.openpty()
    if kind == "stopped terminal":
        termios.tcflow(writer, termios.TCOOFF)
    with programs.start(SET_UP + dedent(source), "stderr://", stdin=subprocess.PIPE, stderr=writer) as program:
        assert program.stdout.readline() == "\n"
        if kind == "stopped terminal":
            termios.tcflow(writer, termios.TCOON)
        os.close(writer)
        with open(reader) as stream:
            lines = [stream.readline() for _ in range(150)]
            program.stdin.close()
            assert program.wait(PATIENCE_SECONDS) == 0
    assert lines == [f"{number:04} {'x' * 995}\n" for number in range(150)]


def test_a_closed_pipe_or_a_size_limit_raises_no_signal_in_the_caller(programs, tmp_path):
    source = """
        import resource
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
        logging.info("first")
        resource.setrlimit(resource.RLIMIT_FSIZE, (6, 6))
        logging.info("second")
        print("alive", flush=True)
        os._exit(0)
    """
    reader, writer = os.pipe()
    os.close(reader)
    for url in ["stderr://?warnings=false", f"file://{tmp_path}/app.log?warnings=false"]:
        program = programs.start(SET_UP + dedent(source), url, stderr=writer)
        assert program.communicate(timeout=PATIENCE_SECONDS)[0] == "alive\n"
    os.close(writer)


def test_basic_config_with_a_file_has_one_thread_for_each_output_and_one_for_levels(programs, tmp_path):
    source = """
        import json, logging, pathlib, sys, logdrive
        logdrive.basicConfig(sys.argv[1], level="INFO")
        logging.info("started")
        print(json.dumps(len(list(pathlib.Path("/proc/self/task").iterdir()))))
    """
    program = programs.start(source, f"file://{tmp_path}/app.log", stderr=subprocess.PIPE)
    assert json.loads(program.communicate(timeout=PATIENCE_SECONDS)[0]) == 1 + 3
