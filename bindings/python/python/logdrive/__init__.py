"""Crash-safe log shipping. Accepted records survive a crash and are retried until acknowledged.

    import logdrive

    with logdrive.Client("receivers://127.0.0.1:9092/app-logs") as log:
        log.info("request served", path="/cart", status=200)

Use `logdrive.Handler` with the `logging` module, `logdrive.structlog` with structlog, and
`logdrive.loguru` with loguru.
"""

from typing import TYPE_CHECKING

from logdrive import _backend  # noqa: F401 (must precede every import of _native)
from logdrive._accelerate import accelerate
from logdrive._client import Client
from logdrive._errors import (
    ConfigurationError,
    Error,
    InvalidArgumentError,
    StorageError,
    TooManyStreamsError,
    UnavailableError,
)
from logdrive._handler import Handler
from logdrive._native import VERSION as __version__
from logdrive._native import Logger
from logdrive._types import DeliveryWarning, LoggedRecord

if TYPE_CHECKING:
    from logdrive._middleware import ASGIMiddleware, WSGIMiddleware, request_id

__all__ = [
    "ASGIMiddleware",
    "Client",
    "ConfigurationError",
    "DeliveryWarning",
    "Error",
    "Handler",
    "InvalidArgumentError",
    "LoggedRecord",
    "Logger",
    "StorageError",
    "TooManyStreamsError",
    "UnavailableError",
    "WSGIMiddleware",
    "__version__",
    "accelerate",
    "request_id",
]


def __getattr__(name: str) -> object:
    if name not in ("ASGIMiddleware", "WSGIMiddleware", "request_id"):
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from logdrive import _middleware

    return getattr(_middleware, name)
