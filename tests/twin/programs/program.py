"""Executes a plan (see ../plan.py) with logging, structlog or loguru."""

import atexit
import itertools
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, NamedTuple

ROUND_LINES = 5
SIGNAL_DELIVERIES = 2
HANDLER_EXIT_STATUS = 4
NOBODY = 65534
SECRET = "hunter2"
PLAN = {name[5:]: value for name, value in os.environ.items() if name.startswith("TWIN_")}
URL = PLAN.get("URL")
OVERRIDE = PLAN["OVERRIDE"]
# An override that formats the record also hides what it does not print.
DETAIL = SECRET if OVERRIDE in ("formatter", "format_method") else "harmless"
NUMBERS = {"debug": 10, "info": 20, "warn": 30, "error": 40}
METHODS = {"D": "debug", "I": "info", "E": "exception", "F": "critical"}
JOURNAL = os.open("journal", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
FILTER_CALLS = itertools.count(1)
# The line that each thread is logging.
CURRENT = threading.local()


def note(entry: str) -> None:
    os.write(JOURNAL, f"{entry}\n".encode())


def note_ending() -> None:
    note(f"ending {time.time_ns() // 1_000_000}")


def await_test(entry: str) -> None:
    note(entry)
    os.read(0, 1)


def counting_filter(_record: object) -> bool:
    note(f"call filter {getattr(CURRENT, 'identity', 'no.line 0')}")
    return PLAN["FILTER"] != "stateful" or next(FILTER_CALLS) % 3 != 0


class Text:
    """A line's text, which counts its conversions."""

    def __init__(self, identity: str, plain: str) -> None:
        self.identity = identity
        self.plain = plain

    def __str__(self) -> str:
        note(f"call argument {self.identity}")
        return self.plain

    __repr__ = __str__


class Adapter(NamedTuple):
    # Takes the name of a logger's method.
    log: Callable[[str, Text], None]
    set_level: Callable[[str], None]


def masked(text: str) -> str:
    return text.replace(SECRET, "[REDACTED]")


def open_logging() -> Adapter:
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

    class MaskingLogger(logging.Logger):
        def _log(self, level: int, message: str, arguments: tuple, **keywords: Any) -> None:
            super()._log(level, masked(message % arguments), (), **keywords)

    class Revealing(logging.Formatter):
        """Also shows the fields that other handlers have left in the record."""

        def format(self, record: logging.LogRecord) -> str:
            return f"{record.levelname} {record.getMessage()} {sorted(vars(record).keys() - {'message'})}"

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
    logging.basicConfig(handlers=[handler], level=NUMBERS[PLAN["LEVEL"]], format="%(message)s", force=True)
    if OVERRIDE != "formatter":
        handler.setFormatter(None)
    if PLAN["SECOND"] != "none":
        second = logging.FileHandler("second.log")
        second.setFormatter(Revealing())
        second.setLevel(logging.INFO if PLAN["SECOND"] == "with_level" else logging.NOTSET)
        logging.root.addHandler(second)
    logging.getLogger("noisy")
    if OVERRIDE == "logger_class":
        logging.setLoggerClass(MaskingLogger)
    logger = logging.getLogger("twin")
    if PLAN["FILTER"] != "none":
        logger.addFilter(counting_filter)

    def log(method: str, text: Text) -> None:
        call = getattr(logger, method)
        if PLAN["ARGUMENT"] == "object":
            call("%s", text, extra={"detail": DETAIL})
        elif PLAN["ARGUMENT"] == "none":
            call(text.plain, extra={"detail": DETAIL})
        elif logger.isEnabledFor(NUMBERS.get(method, logging.ERROR)):
            call(str(text), extra={"detail": DETAIL})

    return Adapter(log, lambda level: logger.setLevel(NUMBERS[level]))


def open_structlog() -> Adapter:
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

    def log(method: str, text: Text) -> None:
        arguments = ("%s", text) if PLAN["ARGUMENT"] == "object" else (text.plain,)
        getattr(logger, method)(*arguments, detail=DETAIL)

    def set_level(level: str) -> None:
        structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(NUMBERS[level]))

    structlog.configure(processors=processors, logger_factory=factory)
    set_level(PLAN["LEVEL"])
    # Not bound, so that each call has the current level.
    logger = structlog.get_logger()
    return Adapter(log, set_level)


def open_loguru() -> Adapter:
    from loguru import logger

    def masking_format(record: dict[str, Any]) -> str:
        record["extra"]["masked"] = masked(record["message"])
        return "{extra[masked]}\n"

    options: dict[str, Any] = {"format": "{message}", "diagnose": False}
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

        sink = Sink(URL)
    else:
        sink = "own.log"
    handler = logger.add(sink, level=NUMBERS[PLAN["LEVEL"]], **options)
    if PLAN["SECOND"] != "none":
        logger.add(
            "second.log",
            level=NUMBERS["info" if PLAN["SECOND"] == "with_level" else PLAN["LEVEL"]],
            format=lambda _record: "{level} {message} {extra[detail]}\n",
            filter=None if PLAN["FILTER"] == "none" else counting_filter,
        )
    bound = logger.bind(detail=DETAIL)

    def log(method: str, text: Text) -> None:
        match PLAN["ARGUMENT"]:
            case "object":
                getattr(bound, method)("{}", text)
            case "supplier":
                getattr(bound.opt(lazy=True), method)("{}", text.__str__)
            case _:
                getattr(bound, method)(text.plain)

    def set_level(level: str) -> None:
        """Only sinks have levels."""
        nonlocal handler
        logger.remove(handler)
        handler = logger.add(sink, level=NUMBERS[level], **options)

    return Adapter(log, set_level)


class Program:
    def __init__(self) -> None:
        self.role = PLAN["ROLE"]
        with open("lines") as file:
            self.lines = file.read().splitlines()
        self.handler_calls = 0

    def open(self) -> None:
        """Configures the framework, and closes the sink of an earlier call."""
        frameworks = {"logging": open_logging, "structlog": open_structlog, "loguru": open_loguru}
        self.adapter = frameworks[PLAN["FRAMEWORK"]]()

    def log(self, source: str, number: int, severity: str = "") -> None:
        line = self.lines[number % len(self.lines)]
        identity = f"{self.role}.{source} {number}"
        text = Text(identity, f"@@{identity} {line[2:]} @@")
        method = METHODS[severity or line[0]]
        CURRENT.identity = identity
        if method == "exception":
            try:
                raise ValueError(DETAIL)
            except ValueError:
                self.adapter.log(method, text)
        else:
            self.adapter.log(method, text)
        del CURRENT.identity
        note(identity)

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

    def daemonize(self) -> None:
        self.log_many("starter", ROUND_LINES)
        if os.fork() != 0:
            os._exit(0)
        os.setsid()
        if PLAN["DAEMON"] == "setuid":
            os.setgid(NOBODY)
            os.setuid(NOBODY)
        await_test(f"daemon {os.getpid()}")

    def take_steps(self) -> None:
        for index, level in enumerate(filter(None, PLAN["STEPS"].split(","))):
            if level != "keep":
                self.adapter.set_level(level)
            await_test(f"waiting {index}")
            self.log_many(f"step{index}", ROUND_LINES)

    def install_signal_action(self, moment: str) -> None:
        def handle(_number: int, _frame: object) -> None:
            self.handler_calls += 1
            note(f"call handler_{moment} host.signal {self.handler_calls}")
            self.log("handler", self.handler_calls * ROUND_LINES)
            if PLAN[moment] == "exit":
                sys.exit(HANDLER_EXIT_STATUS)

        if PLAN[moment] != "none":
            signal.signal(signal.SIGTERM, signal.SIG_IGN if PLAN[moment] == "ignore" else handle)

    def cause_signals(self) -> None:
        for delivery in range(SIGNAL_DELIVERIES):
            note_ending()
            signal.raise_signal(signal.SIGTERM)
            self.log_many(f"survivor{delivery}", ROUND_LINES)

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
    program.install_signal_action("BEFORE")
    program.open()
    program.install_signal_action("AFTER")
    atexit.register(program.log_if_late, "second_handler")
    if PLAN["DAEMON"] != "none":
        program.daemonize()
    program.take_steps()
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
    if PLAN["SIGNAL"] != "0":
        program.cause_signals()
    note_ending()
    program.end_as(PLAN["END"])
    if status:
        sys.exit(status)


PROGRAM = Program()
# The interpreter releases its modules after the exit handlers.
sys.modules["finalized"] = Finalized(PROGRAM.log_if_late)
main(PROGRAM)
