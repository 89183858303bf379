"""How `logdrive.follow` starts: by its variable, and without a URL."""

import json
import os
import pathlib
import subprocess
import sys

import pytest
from conftest import PATIENCE_SECONDS, wait_until
from test_follow import run

import logdrive

SITE = pathlib.Path(logdrive.__file__).parent.parent


def without_site(source, **variables):
    """Runs a program as after `pip install --target`, where Python reads no file of ours at its start."""
    variables = os.environ | {"PYTHONPATH": str(SITE), **variables}
    return subprocess.check_output([sys.executable, "-S", "-c", source], env=variables, text=True, timeout=PATIENCE_SECONDS)


def test_the_import_honours_the_variable(receiver):
    without_site("import logging, logdrive; logging.warning('order')", PYTHON_LOGDRIVE_URL=receiver.url())
    assert receiver.messages() == ["order"]


def test_the_entry_point_of_the_start_file_imports_logdrive_only_for_the_variable(receiver):
    entry_point = (SITE / "logdrive.start").read_text().strip()
    source = f"import pkgutil, sys; pkgutil.resolve_name({entry_point!r})(); print('logdrive' in sys.modules); import logging; logging.warning('order')"
    assert without_site(source) == "False\n"
    assert without_site(source, PYTHON_LOGDRIVE_URL=receiver.url()) == "True\n"
    assert receiver.messages() == ["order"]


def test_a_subinterpreter_prints_one_line(programs, down):
    source = """
        from concurrent import interpreters
        interpreters.create().close()
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=down)
    warnings = ["logdrive: the records of a subinterpreter are not sent"]
    assert (ended.returncode, [it.partition(";")[0] for it in ended.stderr.splitlines()]) == (0, warnings)


@pytest.mark.parametrize("path", ["direct", "queue", "buffer"])
def test_the_first_record_has_its_span(programs, receiver, path):
    source = """
        import logging, logging.handlers, queue, sys
        from opentelemetry import trace
        def span(number):
            return trace.use_span(trace.NonRecordingSpan(trace.SpanContext(number, number, False)))
        console = logging.StreamHandler()
        listener = logging.handlers.QueueListener(queue.Queue(), console)
        buffer = logging.handlers.MemoryHandler(10, target=console)
        logging.root.addHandler({"direct": console, "queue": logging.handlers.QueueHandler(listener.queue), "buffer": buffer}[sys.argv[1]])
        for number in (1, 2):
            with span(number):
                logging.warning("order")
        with span(3):
            buffer.flush()
        listener.start()
        listener.stop()
    """
    run(programs, source, path, PYTHON_LOGDRIVE_URL=receiver.url(format="otel"))
    assert [json.loads(it).get("trace_id") for it in receiver.messages()] == [f"{it:032x}" for it in (1, 2)]


def test_without_a_url_it_raises_unless_it_is_not_required(programs, receiver):
    source = """
        import logging, sys, logdrive
        handle = logging.Handler.handle
        follower = logdrive.follow(required=sys.argv[1] == "required", name="shop")
        logging.warning("order")
        print(logging.Handler.handle is handle, follower.flush(50), follower.client.stats()["accepted"], follower.stop())
    """
    assert "ConfigurationError" in run(programs, source, "required").stderr

    ended = run(programs, source, "optional")
    assert (ended.stdout, ended.stderr) == ("True True 0 True\n", "WARNING:root:order\n")

    ended = run(programs, source, "optional", LOGDRIVE_URL=receiver.url())
    assert (ended.stdout, receiver.messages()) == ("False True 1 True\n", ["order"])


def test_the_finder_takes_the_standard_keywords(programs, down):
    source = "import sys; print([it.find_spec(fullname='absent', path=None) for it in sys.meta_path[:1]])"
    assert run(programs, source, PYTHON_LOGDRIVE_URL=down).stdout == "[None]\n"


@pytest.mark.parametrize("is_late", [False, True])
def test_a_call_replaces_a_variable_that_was_set_for_subprocesses_in_silence(programs, receiver, is_late):
    source = """
        import logging, os, sys
        os.environ["PYTHON_LOGDRIVE_URL"] = sys.argv[1]
        import logdrive
        logging.basicConfig()
        logdrive.follow(sys.argv[2])
        logging.warning("order")
    """
    other = receiver.url("children")
    ended = run(programs, source, other, receiver.url(), PYTHON_LOGDRIVE_URL="" if is_late else other)
    assert (receiver.messages(), "has replaced" in ended.stderr) == (["order"], not is_late)


def url_with_backlog(programs, receiver):
    """Returns the URL of a run that was killed before it could send its record."""
    url = receiver.url(name="shop").replace("linger=1ms", "linger=10s")
    run(programs, "import logging, os; logging.error('last'); os.kill(os.getpid(), 9)", PYTHON_LOGDRIVE_URL=url)
    return url


@pytest.mark.parametrize(
    "source",
    [
        "__import__('logging').basicConfig()",
        "import logging",
        "from logging import getLogger; log = getLogger('shop')",
    ],
)
def test_a_run_that_logs_nothing_delivers_the_backlog(programs, receiver, source):
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=url_with_backlog(programs, receiver))
    assert (ended.returncode, receiver.messages()) == (0, ["last"])


@pytest.mark.parametrize("is_late", [False, True])
def test_an_idle_run_delivers_the_backlog(programs, receiver, is_late):
    source = "import logging, sys; logging.basicConfig(); import logdrive; sys.stdin.read()"
    variables = os.environ | {"PYTHONPATH": str(SITE), "PYTHON_LOGDRIVE_URL": url_with_backlog(programs, receiver)}
    with subprocess.Popen([sys.executable, *["-S"] * is_late, "-c", source], stdin=subprocess.PIPE, env=variables):
        wait_until(lambda: receiver.messages() == ["last"], "the backlog has arrived")


def test_a_program_whose_libraries_alone_know_logging_opens_no_client(programs):
    source = "import asyncio; asyncio.log.logger.addHandler(asyncio.log.logging.NullHandler())"
    # A client would warn of this URL.
    ended = run(programs, source, PYTHON_LOGDRIVE_URL="nonsense://")
    assert (ended.returncode, ended.stderr) == (0, "")


@pytest.mark.parametrize(("end", "status"), [("os._exit(7)", 7), ("os.execlp('true', 'true')", 0), ("os.execlpe('true', 'true', os.environ)", 0)])
def test_an_end_without_exit_handlers_delivers(programs, receiver, end, status):
    url = receiver.url().replace("linger=1ms", "linger=10s")
    ended = run(programs, f"import logging, os; logging.warning('last'); {end}", PYTHON_LOGDRIVE_URL=url)
    assert (ended.returncode, ended.stderr, receiver.messages()) == (status, "WARNING:root:last\n", ["last"])
    assert receiver.verified()["complete"]


def test_a_failure_without_exit_handlers_ships_the_flight_recorder(programs, receiver):
    source = "import logging, os; logging.basicConfig(level='DEBUG'); logging.debug('cause'); os._exit(1)"
    run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url(level="info", recorder="debug"))
    assert "cause" in receiver.messages()


def test_a_program_logs_on_after_a_failed_exec(programs, receiver):
    source = """
        import contextlib, logging, os, pickle
        assert pickle.loads(pickle.dumps(os._exit)) is os._exit
        logging.warning("before")
        with contextlib.suppress(FileNotFoundError):
            os.execl("/absent", "absent")
        logging.warning("after")
    """
    run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    assert sorted(receiver.messages()) == ["after", "before"]
    assert receiver.verified()["complete"]
