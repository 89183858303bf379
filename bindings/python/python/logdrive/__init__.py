"""Crash-safe log shipping. Accepted records survive a crash and are retried until acknowledged.

    import logdrive

    with logdrive.Client("receivers://127.0.0.1:9092/app-logs?name=shop") as log:
        log.info("request served", path="/cart", status=200)

Use `logdrive.follow` with the `logging` module or loguru. `logdrive.Handler`, `logdrive.structlog` and
`logdrive.loguru` are outputs that you add yourself.
"""

# The source layout. A module may use only those below it, which tests/test_layers.py checks. A
# subpackage's `__init__.py` begins with its job and its principal names.
#
# logdrive/
# ├── loguru.py          the sink for loguru
# ├── structlog.py       the logger factory for structlog
# ├── _follow/           `follow`: sends what the program's own handlers write
# ├── _handler/          `Handler`, `basicConfig` and `accelerate`
# ├── _levels/           level control: `logdrive level` and the flight recorder, in each framework
# ├── _frameworks/       reads the objects of `logging`, loguru and structlog
# ├── _middleware.py     request IDs for ASGI and WSGI
# ├── _client/           the direct API: `Client`, and its flush at the exit
# ├── _backend.py        selects one of the next two
# ├── _fallback.py       replaces the native module where that cannot be loaded
# ├── _native.pyi        the native module, from ../../src
# ├── _base/             warnings, patches, attributes, requests; all that the native module calls
# ├── _logged_record.py  `LoggedRecord`
# ├── _types.py          `DeliveryWarning`
# └── _errors.py         the exceptions
#
# A public class stays in its module, whose name is in pickles and in the attribute `exception.type`.

# A program may call `chroot` next, so all that clients and handlers need is imported here.
from logdrive import (
    _backend,  # noqa: F401 (must precede every import of _native)
    _follow,
)
from logdrive._client import Client
from logdrive._errors import (
    ConfigurationError,
    Error,
    InvalidArgumentError,
    StorageError,
    TooManyStreamsError,
    UnavailableError,
)
from logdrive._follow import Follower, follow
from logdrive._handler import Handler
from logdrive._handler._accelerate import accelerate, why_not_accelerated
from logdrive._handler._basic_config import basicConfig
from logdrive._native import VERSION as __version__
from logdrive._native import Logger
from logdrive._types import DeliveryWarning

# These need `typing`, which takes longer to import than all of logdrive.
lazy from logdrive._logged_record import LoggedRecord
lazy from logdrive._middleware import ASGIMiddleware, WSGIMiddleware, request_id

__all__ = [
    "ASGIMiddleware",
    "Client",
    "ConfigurationError",
    "DeliveryWarning",
    "Error",
    "Follower",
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
    "basicConfig",
    "follow",
    "request_id",
    "why_not_accelerated",
]

# Python reads no start-up file of ours after `pip install --target`, or in a bundle.
_follow.start_from_variable()
