"""Shared clients, several destinations, and calls that wait."""

import logging
import time

import pytest
from conftest import wait_until

import logdrive

pytestmark = pytest.mark.filterwarnings("ignore::logdrive.DeliveryWarning")


def send(handler, text):
    handler.handle(logging.makeLogRecord({"name": "app", "levelno": logging.ERROR, "msg": text}))


def instance(handler):
    return handler.target.stats()["instance"]


def test_handlers_with_equal_options_share_a_client_until_the_last_one_closes(receiver):
    first, second = logdrive.Handler(receiver.url()), logdrive.Handler(receiver.url(), location=True)
    others = [logdrive.Handler(receiver.url(), codec="none"), logdrive.Handler(receiver.url(), on_warning=print)]
    for number, handler in enumerate([first, second, *others]):
        send(handler, f"line {number}")
    shared = instance(first)
    assert instance(second) == shared and len({shared, *map(instance, others)}) == 3
    assert first.target.close() is True and first.target.closed and not second.target.closed
    send(second, "still open")
    send(first, "reopened")
    assert instance(first) == instance(second) == shared
    for handler in (first, second, *others):
        handler.close()
    assert len(receiver.messages()) == 6 and len(receiver.verified()["instances"]) == 3
    assert second.target.info("too late") is False


def test_every_handler_of_a_shared_client_issues_its_warnings(down):
    first, second = logdrive.Handler(down), logdrive.Handler(down)
    with pytest.warns(logdrive.DeliveryWarning, match="cannot deliver") as caught:
        wait_until(lambda: send(second, "waits") or len(caught), "a warning is issued")
    first.target.close(0)
    second.target.close(0)


def test_records_that_a_closed_handler_leaves_are_reported_during_other_log_calls(down):
    warnings, other = [], logdrive.Client("memory://")
    handler = logdrive.Handler(down, close_deadline="1s", on_warning=warnings.append)
    send(handler, "stays")
    handler.close()
    del handler
    wait_until(lambda: other.info("x") and "undelivered" in [it.kind for it in warnings], "it is reported")


def test_a_flush_does_not_wait_for_an_additional_destination_that_is_down(tmp_path, down):
    handler = logdrive.Handler(f"file://{tmp_path}/app.log", destination_central=down, close_deadline="60s")
    begin = time.monotonic()
    send(handler, "hello")
    handler.flush()
    assert time.monotonic() - begin < 30 and "hello" in (tmp_path / "app.log").read_text()
    assert handler.target.close(0) is False


def test_health_has_the_statistics_and_problems_of_each_destination(tmp_path, down):
    client = logdrive.Client(f"file://{tmp_path}/app.log", destination_central=down)
    assert [(it["name"], it["problems"]) for it in client.health()] == [("main", []), ("central", [])]
    client.info("hello")

    def is_settled():
        main, central = client.health()
        return main["stats"]["delivered"] and central["stats"]["stored"] and central["problems"]

    wait_until(is_settled, "the outage is noticed")
    main, central = client.stream("audit").health()
    assert (main["stats"]["delivered"], main["stats"]["stored"], main["problems"]) == (1, 0, [])
    assert (central["stats"]["delivered"], central["stats"]["stored"]) == (0, 1)
    assert central["problems"][0]["kind"] == "offline" and "refused" in central["problems"][0]["message"]
    assert client.close(0) is False


# Only the main thread can make room in the pipe, and it needs the GIL for that.
BLOCKED_OUTPUT = """
import fcntl, logging, logdrive, os, sys, threading
reader, writer = os.pipe()
os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))
os.dup2(writer, 1)
sys.setswitchinterval(1000)
handler = logdrive.Handler("stdout://", {options})
logging.root.addHandler(handler)
logging.error("starts the threads")
has_returned = False

def work():
    global has_returned
    {work}
    has_returned = True

thread = threading.Thread(target=work)
thread.start()
assert not has_returned, "the call has kept the GIL"
threading.Thread(target=lambda: list(map(len, iter(lambda: os.read(reader, 1 << 16), b""))), daemon=True).start()
thread.join()
assert handler.target.stats()["refused"] == dict()
"""


@pytest.mark.parametrize(
    ("options", "work"),
    [
        ("", "logging.critical('waits for its output')"),
        ("", "handler.target.fatal('waits for its output', code=1)"),
        (
            "ring_bytes_max='1MiB', spool_bytes_max='16MiB', spool_full='block', codec='none'",
            "for _ in range(400): logging.error('x' * 100_000)",
        ),
    ],
    ids=["flush_on", "direct flush_on", "full ring"],
)
def test_a_log_call_that_waits_releases_the_gil(programs, options, work):
    programs.run(BLOCKED_OUTPUT.format(options=options, work=work), flags=("-W", "ignore"))
