"""A warning reaches the real standard error once, wherever the application sends its warnings."""

import contextlib
import os
import signal
import subprocess
import sys

import pytest
from conftest import PATIENCE_SECONDS, wait_until

PROGRAM = """
import io, logging, os, sys, warnings, logdrive

class Proxy(io.StringIO):
    def fileno(self):
        return 2

logging.getLogger().addHandler(logging.NullHandler())
{setup}
for _ in range(2):
    logdrive.Client("memory://").info("%d", "x")
"""
REDIRECT = "sys.stderr = io.StringIO()\n"
CAPTURE = "logging.captureWarnings(True)\n"
# Each set-up, and how many lines of the real standard error then have the warning.
SETUPS = {
    "ordinary": ("", 2),
    "redirected": (REDIRECT, 2),
    "proxy-with-descriptor": ("sys.stderr = Proxy()", 2),
    "none": ("sys.stderr = None", 2),
    "captured": (CAPTURE, 2),
    "captured-and-redirected": (CAPTURE + REDIRECT, 2),
    "wrapped": ("sys.stderr = io.TextIOWrapper(sys.stderr.buffer)", 2),
    "detached": ("sys.stderr = io.TextIOWrapper(sys.stderr.detach())", 2),
    "duplicated": ("sys.stderr = os.fdopen(os.dup(2), 'w')", 2),
    "recorded": (REDIRECT + "catcher = warnings.catch_warnings(record=True); catcher.__enter__()", 0),
    "ignored": (REDIRECT + "warnings.simplefilter('ignore')", 0),
    "once": (REDIRECT + "warnings.simplefilter('once')", 1),
    "error-and-redirected": (REDIRECT + "warnings.simplefilter('error')", 2),
    "error-and-captured": (CAPTURE + "warnings.simplefilter('error')", 2),
    "original-is-none": ("sys.__stderr__ = None", 2),
    "original-is-none-and-captured": (CAPTURE + "sys.__stderr__ = None", 2),
    "original-is-closed": (CAPTURE + REDIRECT + "sys.__stderr__.close()", 0),
    "original-is-broken": (REDIRECT + "reader, writer = os.pipe(); os.dup2(writer, 2); os.close(reader)", 0),
    "original-is-full": (
        REDIRECT + "import fcntl; _, pipe = os.pipe(); os.write(pipe, bytes(fcntl.fcntl(pipe, fcntl.F_GETPIPE_SZ))); os.dup2(pipe, 2)",
        0,
    ),
}


@pytest.mark.parametrize("name", SETUPS)
def test_a_warning_reaches_the_real_stderr_once(programs, name):
    setup, count = SETUPS[name]
    program = programs.start(PROGRAM.format(setup=setup), stderr=-1)
    _, stderr = program.communicate(timeout=PATIENCE_SECONDS)
    assert (program.returncode, stderr.count("logdrive: cannot convert")) == (0, count), stderr


@pytest.mark.parametrize(("action", "count"), [("error", 1), ("ignore", 0)])
def test_advice_about_a_containers_root_is_printed_and_never_raised(programs, action, count):
    # The test of volumes in tests/privileged checks that the core's warning has these words.
    advice = "state.dir=/tmp/x is on the container's own root file system"
    source = f"""
        import warnings, logdrive, logdrive._base._warnings
        warnings.simplefilter({action!r})
        logdrive._base._warnings.issue(logdrive.DeliveryWarning({advice!r}, "crash_safety"))
    """
    program = programs.start(source, stderr=-1)
    _, stderr = program.communicate(timeout=PATIENCE_SECONDS)
    assert (program.returncode, stderr.count(advice)) == (0, count), stderr


@pytest.mark.parametrize(
    ("call", "text"),
    [
        ("logging.root.addFilter(bool); logdrive.accelerate(); logging.error('x')", "accelerate() can take no call"),
        ("handler.target.close(); logging.error('x')", "closed"),
    ],
    ids=["accelerate", "refusal"],
)
def test_the_reports_of_a_handler_reach_the_real_stderr(programs, call, text):
    source = f"""
        import io, logging, sys, logdrive
        handler = logdrive.Handler(logdrive.Client("memory://"))
        logging.root.addHandler(handler)
        sys.stderr = io.StringIO()
        {call}
    """
    _, stderr = programs.start(source, stderr=-1).communicate(timeout=PATIENCE_SECONDS)
    assert stderr.count(text) == 1, stderr


TASKS = """
import celery, celery.signals, logdrive, logging, os
app = celery.Celery("tasks", broker="filesystem://")
app.conf.broker_transport_options = {"data_folder_in": "queue", "data_folder_out": "queue"}

@celery.signals.after_setup_logger.connect
def replace_handlers(logger, **_):
    logger.handlers = [logdrive.Handler(os.environ["TEST_URL"])]

@celery.signals.worker_ready.connect
def keep_logging(sender, **_):
    sender.timer.call_repeatedly(0.05, logging.error, ("waits",))
"""


def test_celery_does_not_keep_an_outage_in_the_log_that_is_down(tmp_path, down):
    (tmp_path / "tasks.py").write_text(TASKS)
    (tmp_path / "queue").mkdir()
    command = [sys.executable, "-m", "celery", "-A", "tasks", "worker", "--concurrency", "1"]
    stderr = tmp_path / "stderr"
    with stderr.open("w") as file:
        environment = {**os.environ, "TEST_URL": down}
        worker = subprocess.Popen(command, cwd=tmp_path, env=environment, stderr=file, start_new_session=True)
    try:
        wait_until(lambda: "logdrive: cannot deliver" in stderr.read_text() or worker.poll() is not None, "the outage is reported")
        assert worker.poll() is None, stderr.read_text()
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(worker.pid, signal.SIGKILL)
        worker.wait()
