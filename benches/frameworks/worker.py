"""One Python contender of run.py: `worker.py CONTENDER FILE URL`. It speaks the protocol described there."""

import logging
import sys
import time
from collections.abc import Callable
from typing import Any

import logdrive

CONTENDER, FILE, URL = sys.argv[1:]
USERS = ("ada", "grace", "edsger", "barbara")
FIELDS = {"trace": "4bf92f3577b34da6a3ce929d0e0e4736", "tenant": "acme", "route": "/orders", "status": 200, "ratio": 0.25}
BURST_CALLS = 250

Loop = Callable[[range], None]


def fail(depth: int) -> None:
    if depth == 0:
        raise ValueError("no payment")
    fail(depth - 1)


def failure() -> BaseException:
    try:
        fail(2)
    except ValueError as error:
        return error
    raise AssertionError


def logging_loop(handler: logging.Handler, workload: str) -> Loop:
    log, error = logging.getLogger("shop.orders"), failure()
    if isinstance(handler, logging.FileHandler):
        shown = [f" {name}=%({name})s" for name in FIELDS if workload == "fields"]
        handler.setFormatter(logging.Formatter("%(asctime)s %(levelname)s %(name)s %(message)s" + "".join(shown)))

    def message(numbers: range) -> None:
        for number in numbers:
            log.info("order %d of %s took %d ms", number, USERS[number & 3], number & 127)

    def fields(numbers: range) -> None:
        for number in numbers:
            log.info("order %d of %s took %d ms", number, USERS[number & 3], number & 127, extra=FIELDS)

    def exception(numbers: range) -> None:
        for number in numbers:
            log.error("order %d of %s failed", number, USERS[number & 3], exc_info=error)

    return {"message": message, "fields": fields, "exception": exception}[workload]


def loguru_loop(sink: Any, workload: str) -> Loop:
    from loguru import logger

    error = failure()

    def message(numbers: range) -> None:
        for number in numbers:
            logger.info("order {} of {} took {} ms", number, USERS[number & 3], number & 127)

    def fields(numbers: range) -> None:
        for number in numbers:
            logger.info("order {} of {} took {} ms", number, USERS[number & 3], number & 127, **FIELDS)

    def exception(numbers: range) -> None:
        for number in numbers:
            logger.opt(exception=error).error("order {} of {} failed", number, USERS[number & 3])

    line = "{message}" if sink else "{time:YYYY-MM-DD HH:mm:ss,SSS} {level} {name} {message}"
    if not sink and workload == "fields":
        line += "".join(f" {name}={{extra[{name}]}}" for name in FIELDS)
    logger.remove()
    logger.add(sink or FILE, format=line, diagnose=False, backtrace=False)
    return {"message": message, "fields": fields, "exception": exception}[workload]


def measure(mode: str, loop: Loop, count: int, flush: Callable[[], object]) -> float:
    if mode == "rate":
        start = time.perf_counter_ns()
        loop(range(count))
        flush()
        return count / (time.perf_counter_ns() - start) * 1e9
    times = []
    for first in range(0, count, BURST_CALLS):
        numbers = range(first, min(count, first + BURST_CALLS))
        start = time.thread_time_ns()
        loop(numbers)
        times.append((time.thread_time_ns() - start) / len(numbers))
        flush()
    return sorted(times)[len(times) // 2]


def main() -> None:
    client = logdrive.Client(URL) if CONTENDER.startswith("logdrive") else None
    handler = logdrive.Handler(client) if client else logging.FileHandler(FILE)
    logging.root.addHandler(handler)
    logging.root.setLevel(logging.INFO)
    if CONTENDER == "logdrive-accelerated":
        logdrive.accelerate()
    for line in sys.stdin:
        mode, workload, count = line.split()
        if "loguru" in CONTENDER:
            from logdrive.loguru import Sink

            loop = loguru_loop(Sink(client) if client else None, workload)
        else:
            loop = logging_loop(handler, workload)
        print(measure(mode, loop, int(count), lambda: client and client.flush(60)), flush=True)


main()
