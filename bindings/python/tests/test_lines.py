"""A file gets the bytes that the framework's own handler writes, and direct calls get their location."""

from __future__ import annotations

import json
import logging
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import structlog
from conftest import Programs, Receiver
from loguru import logger as loguru

import logdrive
from logdrive.loguru import Sink
from logdrive.structlog import LoggerFactory, to_attributes

MESSAGES = ("café", "", "first\n\tsecond\r\n", "\tINFO \x1b[2J\0", '{"order": 7}')


@pytest.fixture
def log() -> Iterator[logging.Logger]:
    log = logging.getLogger("lines")
    log.propagate = False
    yield log
    close(log)


def close(log: logging.Logger) -> None:
    for handler in list(log.handlers):
        log.removeHandler(handler)
        handler.close()


def add(log: logging.Logger, handler: logging.Handler, pattern: str, terminator: str = "\n") -> None:
    handler.setFormatter(logging.Formatter(pattern))
    handler.terminator = terminator
    log.addHandler(handler)


@pytest.mark.parametrize(
    ("pattern", "terminator", "encoding"),
    [
        ("%(message)s", "\n", None),
        ("\x1b[33m%(levelname)s\x1b[0m %(asctime)s %(message)s", "\r\n", None),
        ("%(message)s", "", "latin-1"),
        ("%(name)s %(message)s", "\n", "utf-16"),
        ("%(message)s", " <end>\n", "utf-8-sig"),
    ],
)
def test_two_runs_write_what_a_file_handler_writes(
    tmp_path: Path, log: logging.Logger, pattern: str, terminator: str, encoding: str | None
) -> None:
    for _ in range(2):
        add(log, logging.FileHandler(tmp_path / "own.log", encoding=encoding or "utf-8"), pattern, terminator)
        add(log, logdrive.Handler(f"file://{tmp_path}/app.log", encoding=encoding), pattern, terminator)
        for message in MESSAGES:
            log.warning(message)
        log.error("failed", exc_info=ValueError("bad\ncause"), stack_info=True, extra={"ms": 7})
        close(log)
    assert (tmp_path / "app.log").read_bytes() == (tmp_path / "own.log").read_bytes()


def test_hidden_extras_are_not_converted_and_take_no_room(tmp_path: Path, log: logging.Logger) -> None:
    class Query:
        runs = 0

        def __str__(self) -> str:
            Query.runs += 1
            return "rows"

    add(log, logdrive.Handler(f"file://{tmp_path}/app.log", redact="card"), "%(message)s")
    log.warning("x" * 200_000 + " 41114111", extra={"rows": Query(), "body": "y" * 400_000, "card": 41114111})
    close(log)
    assert Query.runs == 0
    assert (tmp_path / "app.log").read_text() == "x" * 200_000 + " [REDACTED]\n"


def test_a_server_beside_the_file_gets_the_message_and_extras(
    tmp_path: Path, log: logging.Logger, receiver: Receiver
) -> None:
    options = {"destination_central": f"receivers://{receiver.address}/app-logs", "redact": "password", "encoding": "utf-16-le"}
    add(log, logdrive.Handler(f"file://{tmp_path}/app.log", **options), "%(message)s", "\r\n")
    log.warning("café password=hunter2", extra={"ms": 7})
    close(log)
    assert (tmp_path / "app.log").read_bytes().decode("utf-16-le") == "café password=[REDACTED]\r\n"
    [line] = receiver.lines()
    assert json.loads(line)["value"] == "café password=[REDACTED]"
    assert '"ms"' in line and "logdrive.line" not in line and "logdrive.end" not in line


def test_a_json_file_stays_json_with_notices_and_truncation(tmp_path: Path, log: logging.Logger) -> None:
    handler = logdrive.Handler(f"file://{tmp_path}/app.log", site_rate_max="2/h", record_bytes_max="4KiB")
    add(log, handler, "%(message)s")
    for _ in range(5):
        log.warning(json.dumps({"message": '"é\\' * 3000, "status": 200}))
    close(log)
    objects = [json.loads(line) for line in (tmp_path / "app.log").read_text().splitlines()]
    written = [it for it in objects if it.get("status") == 200 and "...[truncated]..." in it["message"]]
    suppressed = sum(int(it.get("suppressed", 0)) for it in objects)
    assert written and suppressed and len(written) + suppressed == 5


@pytest.mark.parametrize(
    "options",
    [
        {"format": "{message}"},
        {"format": "<red>{level}</red> {message}", "colorize": True},
        {"format": lambda record: "{message};"},
        {"serialize": True},
    ],
)
def test_loguru_writes_what_its_file_sink_writes(tmp_path: Path, options: dict[str, Any]) -> None:
    sinks = [loguru.add(sink, **options) for sink in (tmp_path / "own.log", Sink(f"file://{tmp_path}/app.log"))]
    for message in MESSAGES:
        loguru.bind(ms=7).warning(message)
    loguru.opt(raw=True).info("raw")
    try:
        len(sinks) / 0
    except ZeroDivisionError:
        loguru.exception("failed")
    for sink in sinks:
        loguru.remove(sink)
    assert (tmp_path / "app.log").read_bytes() == (tmp_path / "own.log").read_bytes()


def test_loguru_has_its_colours_on_a_terminal_only(programs: Programs) -> None:
    source = """
        import os
        from loguru import logger
        from logdrive.loguru import Sink
        os.environ["TERM"] = "xterm"
        os.environ.pop("NO_COLOR", None)
        for read, write in (os.openpty(), os.pipe()):
            os.dup2(write, 2)
            logger.remove()
            logger.add(Sink("stderr://"), format="<level>{message}</level>")
            logger.warning("slow")
            logger.remove()
            print(os.read(read, 100).strip())
    """
    assert programs.run(source).splitlines() == [r"b'\x1b[33m\x1b[1mslow\x1b[0m'", "b'slow'"]


def test_structlog_writes_what_its_own_logger_writes(tmp_path: Path) -> None:
    with logdrive.Client(f"file://{tmp_path}/app.log") as client, open(tmp_path / "own.log", "w", newline="") as own:
        for output in (LoggerFactory(client)(), structlog.WriteLogger(own)):
            log = structlog.wrap_logger(output, [structlog.dev.ConsoleRenderer()], structlog.BoundLogger)
            for message in MESSAGES:
                log.warning(message, ms=7)
            log.exception("failed", exc_info=ValueError("bad"))
    assert (tmp_path / "app.log").read_bytes() == (tmp_path / "own.log").read_bytes()


def test_a_layout_gets_the_location_of_a_direct_call(tmp_path: Path) -> None:
    def wrapper(log: Callable[..., object]) -> None:
        log("wrapped", stacklevel=2)

    with logdrive.Client(f"file://{tmp_path}/app.log", layout="{file}:{line} {function} {message} {fields}") as client:
        first = sys._getframe().f_lineno + 1
        client.info("plain")
        client.bind(ms=7).info("keywords", ms=7)
        client.info("keywords", ms=7)
        wrapper(client.info)
        structlog.wrap_logger(LoggerFactory(client)(), [to_attributes]).info("event")
    texts = ["plain", "keywords ms=7", "keywords ms=7", "wrapped", "event"]
    function = sys._getframe().f_code.co_name
    expected = [f"test_lines.py:{line} {function} {text}" for line, text in enumerate(texts, first)]
    assert (tmp_path / "app.log").read_text().splitlines() == expected


def test_a_django_project_gets_the_files_of_its_own_handlers(tmp_path: Path, programs: Programs) -> None:
    source = """
        import logging, sys
        import django
        from django.conf import settings
        from django.urls import path

        def pay(request):
            logging.getLogger("shop").info("order for %s", "Zoë", extra={"request": request})
            raise ValueError("declined\\nby the bank") from KeyError("card")

        urlpatterns = [path("pay", pay)]
        formatters = {
            "verbose": {"format": "{levelname} {asctime} {module} {process:d} {thread:d} {message}", "style": "{"},
            "bare": {"format": "%(message)s"},
            "server": {"()": "django.utils.log.ServerFormatter", "format": "[{server_time}] {message}", "style": "{"},
        }
        handlers = {}
        for name in formatters:
            file = f"{sys.argv[1]}/{name}"
            common = {"formatter": name, "encoding": "utf-8"}
            handlers[f"{name}-own"] = {"class": "logging.FileHandler", "filename": f"{file}.own", **common}
            handlers[name] = {"class": "logdrive.Handler", "target": f"file://{file}.log", **common}
        root = {"handlers": list(handlers), "level": "INFO"}
        common = {"version": 1, "disable_existing_loggers": False}
        settings.configure(
            ROOT_URLCONF=__name__,
            ALLOWED_HOSTS=["testserver"],
            SECRET_KEY="test",
            LOGGING={**common, "formatters": formatters, "handlers": handlers, "root": root},
        )
        django.setup()

        from django.test import Client

        browser = Client(raise_request_exception=False)
        assert [browser.get(page).status_code for page in ("/pay", "/missing")] == [500, 404]
    """
    programs.run(source, str(tmp_path))
    for name in ("verbose", "bare", "server"):
        own = (tmp_path / f"{name}.own").read_bytes()
        assert b"\nTraceback" in own and b"Not Found: /missing" in own
        assert (tmp_path / f"{name}.log").read_bytes() == own
