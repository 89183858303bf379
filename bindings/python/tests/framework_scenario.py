"""An application that logs to two files, one of them masked: `framework_scenario.py NAME [URL]`.

With a URL, it also logs to logdrive. It waits for a line before each round, so that the test can
change the receiver's state.
"""

import datetime
import logging
import logging.config
import re
import sys
import threading

URL = sys.argv[2] if len(sys.argv) > 2 else None
MASKED_URL = URL and URL.replace("/app-logs", "/masked")
CARD = "4111111111111111"
TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736"
ORDERS = 10


def mask(text):
    return re.sub(r"\d{12}", "****", text)


class Columns(logging.Formatter):
    def format(self, record):
        time = datetime.datetime.fromtimestamp(record.created, datetime.timezone.utc).isoformat()
        trace = self.formatException(record.exc_info) if record.exc_info else ""
        origin = [record.name, record.threadName, record.pathname, record.funcName, str(record.lineno)]
        return "|".join([time, record.levelname, *origin, getattr(record, "trace_id", ""), record.getMessage(), trace + "(end)"])


class Masking(logging.Formatter):
    def format(self, record):
        return mask(record.getMessage()) + "(end)"


class Logging:
    def configure(self):
        handlers = {
            "full": {"class": "logging.FileHandler", "filename": "full.log", "formatter": "columns"},
            "masked": {"class": "logging.FileHandler", "filename": "masked.log", "formatter": "masking"},
        }
        if URL:
            handlers["drive"] = {"class": "logdrive.Handler", "target": URL, "location": True, "thread_name": True}
            handlers["masked_drive"] = {"class": "logdrive.Handler", "target": MASKED_URL, "formatter": "masking"}
        formatters = {"columns": {"()": Columns}, "masking": {"()": Masking}}
        root = {"handlers": sorted(handlers), "level": "INFO"}
        logging.config.dictConfig({"version": 1, "formatters": formatters, "handlers": handlers, "root": root, "disable_existing_loggers": False})
        self.log = logging.getLogger("shop.cart")

    def warn_in_trace(self, text):
        self.log.warning(text, extra={"trace_id": TRACE_ID})

    def flush(self):
        for handler in logging.root.handlers:
            handler.flush()

    def stop(self):
        for handler in logging.root.handlers:
            handler.close()


class Loguru:
    def configure(self):
        from loguru import logger

        def masking(record):
            record["extra"]["masked"] = mask(record["message"])
            return "{extra[masked]}(end)\n"

        columns = "{time:YYYY-MM-DDTHH:mm:ss.SSSSSSZ}|{level}|{name}|{thread.name}|{file.path}|{function}|{line}"
        columns += "|{extra[trace_id]}|{message}|{exception}(end)\n"
        settings = {"level": "INFO", "diagnose": False, "backtrace": False, "enqueue": True}
        logger.remove()
        logger.add("full.log", format=lambda _: columns, **settings)
        logger.add("masked.log", format=masking, **settings)
        if URL:
            from logdrive.loguru import Sink

            logger.add(Sink(URL, location=True, thread_name=True), format="{message}", **settings)
            logger.add(Sink(MASKED_URL), format=masking, **settings)
        self.log = logger.bind(trace_id="")

    def warn_in_trace(self, text):
        self.log.bind(trace_id=TRACE_ID).warning(text)

    def flush(self):
        self.log.complete()

    def stop(self):
        self.log.remove()


class Structlog(Logging):
    """structlog has one output, so files and logdrive are handlers of `logging`."""

    def configure(self):
        import structlog

        super().configure()
        structlog.configure(
            processors=[structlog.stdlib.filter_by_level, structlog.stdlib.render_to_log_kwargs],
            logger_factory=structlog.stdlib.LoggerFactory(),
            wrapper_class=structlog.stdlib.BoundLogger,
        )
        self.log = structlog.get_logger("shop.cart")

    def warn_in_trace(self, text):
        self.log.bind(trace_id=TRACE_ID).warning(text)


def fail(number):
    try:
        raise OSError("root cause")
    except OSError as cause:
        raise ValueError(f"round {number}") from cause


def main(app):
    app.configure()
    app.log.info("started")
    for round in (1, 2):
        print(f"before round {round}", flush=True)
        input()
        for number in range(ORDERS):
            app.log.info(f"order {round}.{number} for Zoë")
            app.flush()
        app.log.debug("hidden")
        worker = threading.Thread(target=app.warn_in_trace, args=(f"card {CARD}\ndeclined",), name=f"worker {round}")
        worker.start()
        worker.join()
        app.configure()
        try:
            fail(round)
        except ValueError:
            app.log.exception("failed")
    app.stop()
    print("stopped", flush=True)
    input()


main({"logging": Logging, "loguru": Loguru, "structlog": Structlog}[sys.argv[1]]())
