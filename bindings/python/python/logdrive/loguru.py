"""loguru integration: a sink that keeps an event's time, thread and traceback with `enqueue=True`.

    from logdrive.loguru import Sink
    from loguru import logger

    logger.add(Sink("receivers://127.0.0.1:9092/app-logs"), format="{message}", diagnose=False)
"""

from __future__ import annotations

import logging
from typing import Any

from logdrive import _exceptions
from logdrive._handler import Handler
from logdrive._native import Logger


class Sink:
    """A loguru sink. It takes the arguments of `logdrive.Handler`.

    With `format="{message}"`, bound values and exception details become attributes. Any other format
    may hide data, so only its output is sent.
    """

    def __init__(self, target: Logger | str | None = None, **options: Any) -> None:
        self._handler = Handler(target, **options)

    def write(self, message: Any) -> None:
        """Sends a message, which is the formatted text with loguru's record as an attribute."""
        event = message.record
        text, extra = self._content(str(message), event)
        record = logging.makeLogRecord(
            {
                "name": event["name"],
                "levelno": event["level"].no,
                "levelname": event["level"].name,
                "pathname": event["file"].path,
                "lineno": event["line"],
                "funcName": event["function"],
                "created": event["time"].timestamp(),
                "threadName": event["thread"].name,
                "msg": text,
                "extra": extra,
            }
        )
        self._handler.handle(record)

    def _content(self, formatted: str, event: dict[str, Any]) -> tuple[str, dict[str, Any]]:
        text, extra, exception = event["message"], event["extra"], event["exception"]
        if formatted in (text, text + "\n"):
            return text, extra
        if exception and formatted.startswith(text + "\n"):
            # Only the formatted text has the frames: loguru's queue drops the traceback object.
            trace = formatted[len(text) :].strip("\n")
            return text, {**_exceptions.described(exception.type, exception.value, trace), **extra}
        # The core needs the values of redacted names, to remove them from the text.
        is_redacted = self._handler.target._is_redacted
        return formatted.removesuffix("\n"), {name: value for name, value in extra.items() if is_redacted(str(name))}

    def stop(self) -> None:
        """Flushes, and closes the client if this sink opened it."""
        # loguru can empty its queue after the flush at exit, when `close` no longer waits.
        self._handler._flush_target(None)
        self._handler.close()
