"""Warns if loguru or structlog logs past both `logging` and logdrive."""

from __future__ import annotations

import contextlib
import functools
import logging
from collections.abc import Callable

from logdrive import _loguru_levels, _native, _patches, _roles

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_LOGURU_WARNING = "the records of loguru are not sent; add logdrive.loguru.Sink(url) as a sink"
_STRUCTLOG_WARNING = (
    "the records of structlog are not sent; configure it with logger_factory=structlog.stdlib.LoggerFactory(), "
    "or with logdrive.structlog.LoggerFactory(url)"
)
# The loggers of structlog that write to a file themselves.
_STRUCTLOG_CLASSES = ("PrintLogger", "WriteLogger", "BytesLogger")

# By the text of each warning that has been given.
_warned: dict[str, object] = {}


def watch_loguru(module: Any, warn: Callable[[str], None]) -> None:
    """Calls `warn` once, when no sink takes a record of loguru to `logging` or logdrive. `module` is `loguru._logger`."""
    original = module.Handler.emit
    # The handlers for which that was last ruled out.
    checked: list[Any] = []

    @functools.wraps(original)
    def emit(*arguments: Any, **keywords: Any) -> Any:
        # A test may have put mocks among the sinks.
        with contextlib.suppress(Exception):
            if (handlers := _loguru_levels.handlers()) != checked:
                checked[:] = handlers
                if not any(map(_is_followed, _loguru_levels.sinks())):
                    _warn_once(_patches.LOGURU_EMIT, warn, _LOGURU_WARNING)
        return original(*arguments, **keywords)

    _patches.LOGURU_EMIT.install(module.Handler, "emit", emit)


def watch_structlog(module: Any, warn: Callable[[str], None]) -> None:
    """Calls `warn` once, when structlog writes a line itself. `module` is `structlog._output`."""

    def wrap(original: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(original)
        def write(*arguments: Any, **keywords: Any) -> Any:
            _warn_once(_patches.STRUCTLOG_WRITE, warn, _STRUCTLOG_WARNING)
            return original(*arguments, **keywords)

        return write

    for kind in [getattr(module, it) for it in _STRUCTLOG_CLASSES if hasattr(module, it)]:
        # The method of each level is the same function.
        original = kind.msg
        for name in [name for name, method in vars(kind).items() if method is original]:
            _patches.STRUCTLOG_WRITE.install(kind, name, wrap(original))


def _warn_once(patch: _patches.Patch, warn: Callable[[str], None], text: str) -> None:
    """The patch is needed only until then."""
    # Of several threads, only one stores its own object.
    token = object()
    if _warned.setdefault(text, token) is token:
        patch.remove_all()
        warn(text)


def _is_followed(sink: Any) -> bool:
    """Returns whether one of loguru's wrappers of a sink leads to `logging` or to logdrive."""
    # `logdrive.loguru.Sink` is a stream with a handler.
    handler = getattr(getattr(sink, "_stream", sink), "_handler", None)
    if isinstance(handler, logging.Handler):
        return _roles.of(handler) in (_roles.WRITER, _roles.FORWARDER, _roles.OURS)

    function: Any = getattr(sink, "_function", None)
    names = getattr(getattr(function, "__code__", None), "co_names", ())
    used = [getattr(function, "__self__", None), *(function.__globals__.get(it) for it in names)]
    return "getLogger" in names or any(issubclass(type(it), (logging.Logger, _native.Logger)) for it in used)
