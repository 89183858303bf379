"""structlog integration: a logger factory and a final processor.

    import logdrive, structlog
    from logdrive.structlog import LoggerFactory, to_attributes

    client = logdrive.Client("receivers://127.0.0.1:9092/app-logs?name=shop")
    structlog.configure(
        processors=[structlog.contextvars.merge_contextvars, to_attributes],
        logger_factory=LoggerFactory(client),
    )
    structlog.get_logger().info("request served", path="/cart", status=200)

To send rendered output instead, replace `to_attributes` with a renderer such as `JSONRenderer`. A
file or stream gets exactly its line.

If structlog already writes through `logging`, use `logdrive.follow`, or a `logdrive.Handler` without a
formatter. The keys of `wrap_for_formatter`'s events then become attributes, and the message is `event`,
`message` or `msg`. For such a handler, mask secrets in `structlog.configure`, because the processors of
another handler's formatter do not apply.
"""

from __future__ import annotations

import functools
import logging
import sys
from collections.abc import MutableMapping
from types import FrameType
from typing import Any

from logdrive import _levels
from logdrive._base._formatting import OWN_LEVEL_FIELD
from logdrive._client import SharedClient
from logdrive._frameworks import _events
from logdrive._levels import _structlog_levels
from logdrive._native import Logger

_CACHED_LOGGERS_MAX = 1024
# The name of a logger that was created without one.
_UNNAMED = "root"


class NamedLogger:
    """A logger with the attributes that the processors in `structlog.stdlib` expect."""

    disabled = False

    def __init__(self, target: Logger, name: str) -> None:
        self.name = name
        self._target = target
        writer = target._for_adapter(functools.partial(_find_origin, name), renders=True)
        self.msg = writer.info
        # The event says whether there is an exception: a processor may have masked or removed it.
        self.exception = writer.error
        for method in ("trace", "debug", "info", "warn", "warning", "error", "fatal", "critical", "log"):
            setattr(self, method, getattr(writer, method))

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_target"), name)

    def __reduce__(self) -> tuple[Any, ...]:
        return NamedLogger, (self._target, self.name)

    def _is_named_by_rule(self, level: int, file: str) -> bool:
        return self._target._override_enables(level, self.name, file)

    def isEnabledFor(self, level: int) -> bool:
        """Returns whether the client logs this level."""
        return self._target.is_enabled(level)

    def getEffectiveLevel(self) -> int:
        """Returns the lowest level that the client logs."""
        return next(filter(self.isEnabledFor, range(logging.NOTSET, logging.CRITICAL + 1, 10)))


class LoggerFactory:
    """Creates structlog loggers that write to a client, a stream or a URL and truncate oversized records.

    For a URL it opens a client with `options`, as `logdrive.Handler` does.
    """

    def __init__(self, target: Logger | str, **options: Any) -> None:
        if isinstance(target, str):
            target = SharedClient(target, **options)
        elif options:
            raise TypeError("client options require a URL as the target")
        self.target = target
        self._loggers: dict[str, NamedLogger] = {}
        target._expect_lines()
        _levels.register(self)

    def __reduce__(self) -> tuple[Any, ...]:
        return LoggerFactory, (self.target,)

    def __call__(self, *names: Any) -> NamedLogger:
        name = str(names[0]) if names else _UNNAMED
        if not self._loggers:
            # structlog is configured by now, and has yet to filter the first call.
            _levels.update()
        logger = self._loggers.get(name) or NamedLogger(self.target, name)
        if len(self._loggers) < _CACHED_LOGGERS_MAX:
            self._loggers[name] = logger
        return logger


def to_attributes(
    logger: Any, method: str, event: MutableMapping[str, Any]
) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Final processor that sends the event as the message, and the logger name and all other keys as attributes."""
    message = _events.pop_message(event)
    attributes = {str(name): value for name, value in event.items()}
    if method == "exception" and "exception" not in event and not _had_exc_info():
        attributes.setdefault("exc_info", True)
    if isinstance(logger, NamedLogger) and logger.name != _UNNAMED:
        attributes.setdefault("logger", logger.name)
    if isinstance(logger, NamedLogger) and not attributes:
        # A call without keywords would be a renderer's line.
        attributes["extra"] = {}
    return (message,), attributes


def _had_exc_info() -> bool:
    """Returns whether the current event was given `exc_info`, so that only a processor can have removed it.

    `stdlib.BoundLogger.exception` adds it, but the generic `BoundLogger` leaves that to its logger.
    """
    frame: FrameType | None = sys._getframe()
    while frame is not None and frame.f_globals.get("__name__") != "structlog._base":
        frame = frame.f_back
    if frame is None:
        return False

    variables = frame.f_locals
    set_exc_info = getattr(sys.modules.get("structlog.dev"), "set_exc_info", None)
    return "exc_info" in variables.get("event_kw", ()) or set_exc_info in getattr(variables.get("self"), "_processors", ())


def _find_origin(name: str) -> dict[str, object]:
    """Returns the logger name and the caller, for level rules, the rate limit and `logdrive sites`."""
    frame: FrameType | None = sys._getframe().f_back
    while frame is not None and (module := frame.f_globals.get("__name__", "")).startswith("structlog"):
        frame = frame.f_back
    if frame is not None and module == "concurrent.futures.thread":
        # structlog's own search finds the caller of `ainfo`, which logs on another thread.
        find_frame = getattr(sys.modules.get("structlog._frames"), "_find_first_app_frame_and_name", None)
        frame = None if find_frame is None else find_frame(["logdrive."])[0]
    file, line = ("", 0) if frame is None else (frame.f_code.co_filename, frame.f_lineno)
    return {
        "name": name,
        "pathname": file,
        "lineno": line,
        "funcName": "" if frame is None else frame.f_code.co_name,
        OWN_LEVEL_FIELD: _structlog_levels.own_level,
    }


_structlog_levels.our_factories.append(LoggerFactory)
