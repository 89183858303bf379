"""Executes a plan (see ../plan.py) with logging, structlog or loguru."""

import atexit
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

ROUND_LINES = 5
SECRET = "hunter2"
PLAN = {name[5:]: value for name, value in os.environ.items() if name.startswith("TWIN_")}
URL = PLAN.get("URL")
OVERRIDE = PLAN["OVERRIDE"]
# An override that formats the record also hides what it does not print.
DETAIL = SECRET if OVERRIDE in ("formatter", "format_method") else "harmless"


def masked(text: str) -> str:
    return text.replace(SECRET, "[REDACTED]")


def open_logging() -> tuple[Any, dict[str, Any]]:
    """Returns a logger, and the keyword arguments that attach DETAIL to a record."""
    import logging

    if URL:
        from logdrive import Handler as Base
        from logdrive import accelerate

        # Overrides and the lines with an exception still take the usual path.
        accelerate()
    else:
        from logging import FileHandler as Base

    class Filtering(Base):
        def filter(self, record: logging.LogRecord) -> bool:
            return "card" not in record.getMessage()

    class Formatting(Base):
        def format(self, record: logging.LogRecord) -> str:
            return masked(record.getMessage())

    class Formatter(logging.Formatter):
        def format(self, record: logging.LogRecord) -> str:
            return masked(super().format(record))

    def mask(record: logging.LogRecord) -> bool:
        record.msg = masked(record.getMessage())
        record.args = ()
        return True

    def emit_unless_card(record: logging.LogRecord) -> None:
        if "card" not in record.getMessage():
            Base.emit(handler, record)

    handler = {"filter_method": Filtering, "format_method": Formatting}.get(OVERRIDE, Base)(URL or "own.log")
    match OVERRIDE:
        case "filter":
            handler.addFilter(lambda record: "card" not in record.getMessage())
        case "mask":
            handler.addFilter(mask)
        case "formatter":
            handler.setFormatter(Formatter())
        case "patched_emit":
            handler.emit = emit_unless_card
    logging.basicConfig(handlers=[handler], level=logging.INFO, format="%(message)s", force=True)
    if OVERRIDE != "formatter":
        handler.setFormatter(None)
    return logging.getLogger("twin"), {"extra": {"detail": DETAIL}}


def open_structlog() -> tuple[Any, dict[str, Any]]:
    import logging

    import structlog

    def drop_cards(_logger: Any, _method: str, event: dict[str, Any]) -> dict[str, Any]:
        if "card" in event["event"]:
            raise structlog.DropEvent
        return event

    def mask(_logger: Any, _method: str, event: dict[str, Any]) -> dict[str, Any]:
        return {**event, "event": masked(event["event"])}

    processors = {"filter": [drop_cards], "mask": [mask]}.get(OVERRIDE, [])
    if URL:
        from logdrive import Client
        from logdrive.structlog import LoggerFactory, to_attributes

        processors += [to_attributes]
        factory = LoggerFactory(Client(URL))
    else:
        processors += [structlog.processors.format_exc_info, lambda *arguments: repr(arguments[2]).encode()]
        # Unbuffered, because Python aborts at exit if a daemon thread holds the lock of a buffer.
        factory = structlog.BytesLoggerFactory(open("own.log", "ab", buffering=0))
    level = structlog.make_filtering_bound_logger(logging.INFO)
    structlog.configure(processors=processors, logger_factory=factory, wrapper_class=level)
    return structlog.get_logger().bind(), {"detail": DETAIL}


def open_loguru() -> tuple[Any, dict[str, Any]]:
    from loguru import logger

    def masking_format(record: dict[str, Any]) -> str:
        record["extra"]["masked"] = masked(record["message"])
        return "{extra[masked]}\n"

    options: dict[str, Any] = {"level": "INFO", "format": "{message}", "diagnose": False}
    match OVERRIDE:
        case "filter":
            options["filter"] = lambda record: "card" not in record["message"]
        case "mask":
            logger.configure(patcher=lambda record: record.update(message=masked(record["message"])))
        case "formatter":
            options["format"] = masking_format
    logger.remove()
    if URL:
        from logdrive.loguru import Sink

        logger.add(Sink(URL), **options)
    else:
        logger.add("own.log", **options)
    return logger.bind(detail=DETAIL), {}


class Program:
    def __init__(self) -> None:
        self.role = PLAN["ROLE"]
        with open("lines") as file:
            self.lines = file.read().splitlines()
        self.journal = os.open("journal", os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    def open(self) -> None:
        """Configures the framework, and closes the sink of an earlier call."""
        frameworks = {"logging": open_logging, "structlog": open_structlog, "loguru": open_loguru}
        self.logger, self.keywords = frameworks[PLAN["FRAMEWORK"]]()

    def note(self, entry: str) -> None:
        os.write(self.journal, f"{entry}\n".encode())

    def log(self, source: str, number: int, severity: str = "") -> None:
        line = self.lines[number % len(self.lines)]
        identity = f"{self.role}.{source} {number}"
        text = f"@@{identity} {line[2:]} @@"
        match severity or line[0]:
            case "D":
                self.logger.debug(text, **self.keywords)
            case "I":
                self.logger.info(text, **self.keywords)
            case "E":
                try:
                    raise ValueError(DETAIL)
                except ValueError:
                    self.logger.exception(text, **self.keywords)
            case "F":
                self.logger.critical(text, **self.keywords)
        self.note(identity)

    def log_many(self, source: str, count: int) -> None:
        for number in range(count):
            self.log(source, number)

    def log_if_late(self, logger: str) -> None:
        if logger in PLAN["LATE"]:
            self.log_many(logger, ROUND_LINES)

    def log_forever(self, source: str, busy: threading.Semaphore) -> None:
        self.log_many(source, ROUND_LINES)
        busy.release()
        for number in range(ROUND_LINES, sys.maxsize):
            self.log(source, number)
            time.sleep(int(PLAN["PAUSE_MS"]) / 1000)

    def run_child(self) -> int:
        """Returns the child's status as a shell reports it."""
        child = os.fork()
        if child == 0:
            self.role = "child"
            self.log_many("main", ROUND_LINES)
            sys.exit(0)
        status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        return status if status >= 0 else 128 - status

    def end_as(self, end: str) -> None:
        match end:
            case "exit":
                sys.exit(3)
            case "exception":
                raise RuntimeError("uncaught")
            case "fatal":
                self.log("fatal", ROUND_LINES - 1, "F")
                os.abort()
            case "abort":
                os.abort()
            case "sigterm":
                signal.raise_signal(signal.SIGTERM)
            case "exec":
                os.execv("/bin/sh", ["sh", "-c", "exit 5"])


class Finalized:
    def __init__(self, action: Callable[[str], None]) -> None:
        self.action = action

    def __del__(self) -> None:
        self.action("destructor")


def main(program: Program) -> None:
    count = int(PLAN["COUNT"])
    # Before the imports, so that it runs after the exit handlers of the framework and of logdrive.
    atexit.register(program.log_if_late, "first_handler")
    program.open()
    atexit.register(program.log_if_late, "second_handler")
    status = 0
    if PLAN["END"] == "fork":
        program.log_many("parent", count)
        status = program.run_child()
    if PLAN["END"] == "unload":
        program.log_many("unloaded", count)
        program.open()
    busy = threading.Semaphore(0)
    threads = range(int(PLAN["THREADS"]))
    for index in threads:
        threading.Thread(target=program.log_forever, args=(f"thread{index}", busy), daemon=True).start()
    program.log_many("main", count)
    for _ in threads:
        busy.acquire()
    program.note(f"ending {time.time_ns() // 1_000_000}")
    program.end_as(PLAN["END"])
    if status:
        sys.exit(status)


PROGRAM = Program()
# The interpreter releases its modules after the exit handlers.
sys.modules["finalized"] = Finalized(PROGRAM.log_if_late)
main(PROGRAM)
