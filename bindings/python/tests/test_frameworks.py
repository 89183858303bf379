"""Runs one scenario through each framework's own files: without logdrive, with it, and with it during
a stall and an outage. The files must not differ, and what they show must arrive.
"""

import datetime
import os
import pathlib
import re
import signal
import subprocess
import sys
import threading
import time

import pytest
from conftest import PATIENCE_SECONDS, assert_limit, wait_until

SCENARIO = pathlib.Path(__file__).with_name("framework_scenario.py")
EVENTS = 25
# Below one `close.deadline`.
ROUNDS_SECONDS_MAX = 20
COLUMNS = ("logger", "thread", "code.file.path", "code.function.name", "code.line.number", "trace_id")


def run(framework, folder, receiver=None, is_troubled=False):
    """Returns the application's standard error."""
    folder.mkdir()
    command = [sys.executable, "-X", "utf8", SCENARIO, framework, *([receiver.url(**{"close.deadline": "30s"})] if receiver else [])]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, cwd=folder, text=True, env={**os.environ, "TZ": "UTC"}, **pipes) as process:
        watchdog = threading.Timer(2 * PATIENCE_SECONDS, process.kill)
        watchdog.start()

        def proceed(expected):
            print(file=process.stdin, flush=True)
            assert process.stdout.readline() == expected, process.stderr.read()

        try:
            assert process.stdout.readline() == "before round 1\n", process.stderr.read()
            if is_troubled:
                wait_until(lambda: receiver.messages() and receiver.messages("masked"), "both clients are connected")
                receiver.process.send_signal(signal.SIGSTOP)
            start = time.monotonic()
            proceed("before round 2\n")
            if is_troubled:
                receiver.kill()
            proceed("stopped\n")
            seconds = time.monotonic() - start
            assert_limit(seconds < ROUNDS_SECONDS_MAX, f"the rounds took {seconds:.1f} s")
            if is_troubled:
                receiver.start()
            _, errors = process.communicate("\n", PATIENCE_SECONDS)
            assert process.returncode == 0, errors
            return errors
        finally:
            watchdog.cancel()
            process.kill()


def entries(path):
    return [entry.rstrip("\n") for entry in path.read_text("utf-8").split("(end)\n")[:-1]]


def without_times(path):
    return [entry.partition("|")[2] for entry in entries(path)]


def columns(record):
    attributes = record["attributes"]
    level = record["severity"].replace("WARN", "WARNING")
    shown = [level, *(attributes.get(name, "") for name in COLUMNS), record["value"], attributes.get("exception.stacktrace", "")]
    return "|".join(shown), record["timestamp"]


def with_millis(entry):
    time, _, rest = entry.partition("|")
    since_epoch = datetime.datetime.fromisoformat(time) - datetime.datetime.fromtimestamp(0, datetime.timezone.utc)
    return rest, since_epoch // datetime.timedelta(milliseconds=1)


@pytest.mark.parametrize("is_troubled", [False, True], ids=["healthy", "stall_and_outage"])
@pytest.mark.parametrize("framework", ["logging", "loguru", "structlog"])
def test_timed_files_are_unchanged_and_their_content_arrives(framework, is_troubled, receiver, tmp_path):
    alone, both = tmp_path / "alone", tmp_path / "both"
    assert run(framework, alone) == ""
    assert len(entries(alone / "full.log")) == EVENTS and "root cause" in entries(alone / "full.log")[-1]
    errors = run(framework, both, receiver, is_troubled)
    if is_troubled:
        assert not re.search(r"lost|dropped|refused \d|Traceback", errors), errors
        receiver.drained()
    else:
        assert errors == ""
    assert without_times(both / "full.log") == without_times(alone / "full.log")
    assert entries(both / "masked.log") == entries(alone / "masked.log")
    assert sorted(map(columns, receiver.records())) == sorted(map(with_millis, entries(both / "full.log")))
    masked = receiver.records("masked")
    assert sorted(it["value"].removesuffix("(end)") for it in masked) == sorted(entries(both / "masked.log"))
    assert {name for it in masked for name in it["attributes"]} == {"logger"}
    receiver.verified()
