"""Warns if loguru or structlog logs past both `logging` and logdrive."""

from __future__ import annotations

import contextlib
import functools
import gc
import logging
import threading
from collections.abc import Callable

from logdrive import _exit, _loguru_levels, _native, _patches, _roles

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_LOGURU_WARNING = "records of loguru are not sent, or not in full; add logdrive.loguru.Sink(url) as a sink, with a level that admits them"
_STRUCTLOG_WARNING = (
    "the records of structlog are not sent; configure it with logger_factory=structlog.stdlib.LoggerFactory(), "
    "or with logdrive.structlog.LoggerFactory(url)"
)
# The loggers of structlog that write to a file themselves.
_STRUCTLOG_CLASSES = ("PrintLogger", "WriteLogger", "BytesLogger")

# By the text of each warning that has been given or ruled out.
_settled: dict[str, object] = {}
# By each thread in which one of the libraries is writing, whether a handler of `logging` has had a record meanwhile.
listening: dict[int, bool] = {}


class _Probe:
    """Tells whether a record may have reached `logging` or logdrive while a library writes."""

    def __init__(self, observe_all: Callable[[], None]) -> None:
        self._observe_all = observe_all
        self.has_arrived = False

    def __enter__(self) -> None:
        listening[threading.get_ident()] = False
        self._observe_all()

    def __exit__(self, *_: object) -> None:
        # A nested probe has removed the entry, and has decided.
        self.has_arrived = listening.pop(threading.get_ident(), True) or _has_own_client()


def note_record() -> None:
    """Notes that a handler of `logging` has a record."""
    if threading.get_ident() in listening:
        listening[threading.get_ident()] = True


def warn_of_loguru(warn: Callable[[str], None]) -> None:
    """Calls `warn`, unless the process has had this warning."""
    if _settle(_patches.LOGURU_EMIT, _LOGURU_WARNING):
        warn(_LOGURU_WARNING)


def watch_loguru(module: Any, warn: Callable[[str], None], observe_all: Callable[[], None], is_from_logging: Callable[[], bool]) -> None:
    """Calls `warn` once, when no sink takes a record of loguru to `logging` or logdrive. `module` is `loguru._logger`.

    After `observe_all`, each record must reach `note_record` for as long as `listening` has an entry.
    A call for which `is_from_logging` holds does not count, because the follower may send that record itself.
    """
    original = module.Handler.emit
    # The handlers for which that was last ruled out.
    checked: list[Any] = []

    def is_in_doubt(handlers: list[Any]) -> bool:
        # A test may have put mocks among the sinks.
        with contextlib.suppress(Exception):
            if handlers != checked and not any(map(is_followed, _loguru_levels.sinks())):
                return True

        checked[:] = handlers
        return False

    @functools.wraps(original)
    def emit(handler: Any, *arguments: Any, **keywords: Any) -> Any:
        handlers = _loguru_levels.handlers()
        if is_from_logging() or not is_in_doubt(handlers):
            return original(handler, *arguments, **keywords)

        probe = _Probe(observe_all)
        with probe:
            result = original(handler, *arguments, **keywords)

        if probe.has_arrived:
            checked[:] = handlers
        elif handler in handlers[-1:]:
            warn_of_loguru(warn)
        return result

    _patches.LOGURU_EMIT.install(module.Handler, "emit", emit)


def watch_structlog(module: Any, warn: Callable[[str], None], observe_all: Callable[[], None]) -> None:
    """Like `watch_loguru`, for the first line that structlog writes itself. `module` is `structlog._output`."""

    def wrap(original: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(original)
        def write(*arguments: Any, **keywords: Any) -> Any:
            if not _settle(_patches.STRUCTLOG_WRITE, _STRUCTLOG_WARNING):
                return original(*arguments, **keywords)

            # The file may be a proxy for a logger.
            probe = _Probe(observe_all)
            with probe:
                result = original(*arguments, **keywords)

            if not probe.has_arrived:
                warn(_STRUCTLOG_WARNING)
            return result

        return write

    for kind in [getattr(module, it) for it in _STRUCTLOG_CLASSES if hasattr(module, it)]:
        # The method of each level is the same function.
        original = kind.msg
        for name in [name for name, method in vars(kind).items() if method is original]:
            _patches.STRUCTLOG_WRITE.install(kind, name, wrap(original))


def _settle(patch: _patches.Patch, text: str) -> bool:
    """Returns True to the first caller, which decides on the warning. The patch is needed only until then."""
    # Of several threads, only one stores its own object.
    token = object()
    if _settled.setdefault(text, token) is not token:
        return False

    patch.remove_all()
    return True


def _has_own_client() -> bool:
    """A sink may call it. That is not visible at once, because a client counts its records in the background."""
    return any(not it._is_shared and not it.closed for it in _exit.clients())


def is_followed(sink: Any) -> bool:
    """Returns whether one of loguru's wrappers of a sink visibly leads to `logging` or to logdrive.

    A probe misses a sink with a higher level or with `enqueue=True`.
    """
    # `logdrive.loguru.Sink` is a stream with a handler.
    handler = getattr(getattr(sink, "_stream", sink), "_handler", None)
    if isinstance(handler, logging.Handler):
        return _roles.of(handler) in (_roles.WRITER, _roles.FORWARDER, _roles.OURS)

    function: Any = getattr(sink, "_function", None)
    names = getattr(getattr(function, "__code__", None), "co_names", ())
    used = [getattr(function, "__self__", None), *(function.__globals__.get(it) for it in names)]
    used += gc.get_referents(*(getattr(function, "__closure__", None) or ()))
    return "getLogger" in names or any(issubclass(type(it), (logging.Logger, _native.Logger)) for it in used)
