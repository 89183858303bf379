"""Warns when the program's log has records that do not reach the `Handler` of a server.

`logging` tells a handler neither that it is added nor that it is removed. So this module looks at the
loggers: at a handler's first record and close, from the polling thread, and at the exit.
"""

from __future__ import annotations

import collections
import contextlib
import io
import sys
import weakref
from collections.abc import Callable
from logging import CRITICAL, Logger, getHandlerByName, root
from types import FrameType

from logdrive import _levels
from logdrive._base import _warnings
from logdrive._client import _exit
from logdrive._frameworks import _presence, _roles
from logdrive._levels import _temporary
from logdrive._types import DeliveryWarning

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_LOCAL_SCHEMES = ("file:", "stdout:", "stderr:", "memory:")
_WATCHES_MAX = 64
_NAMES_MAX = 4
# Set-ups change while a program starts. After so many polls, only one in so many looks at the loggers.
_POLLS_PER_CHECK = 16

_watches: collections.deque[_Watch] = collections.deque(maxlen=_WATCHES_MAX)
_polls = 0
# The kinds of problem that the latest poll has found, and those that have had their warning.
_suspected: set[str] = set()
_reported: set[str] = set()


class _Watch:
    """Where a handler has been. It outlives the handler, which its logger may have been alone to hold."""

    def __init__(self, handler: Any, is_configured: bool) -> None:
        self.handler = weakref.ref(handler)
        # Each logger that has had the handler, with the other handlers that got its records then.
        self._homes: dict[Logger, list[Callable[[], Any]]] = {}
        # Celery assigns a new list, perhaps before any look. The old one still shows the handler.
        self._root_handlers: list[Any] = root.handlers
        # A configuration first removes the root logger's handlers, which replaces that list. So no
        # list that is known here may ever show a configured handler.
        self._configured_names = _names_configured_with_root() if is_configured else []
        # While the handler is unused, the root logger's handlers at its creation. A configuration may
        # define a handler that it does not use.
        self._first_handlers = [] if is_configured else _references(root)

    def look_nearby(self, may_search: bool) -> None:
        """Looks at the root logger and the known ones. There may be too many others to search for each handler."""
        self.look([root, *self._homes])
        if may_search and not self._homes:
            self.look(_temporary.loggers())

    def look(self, loggers: list[Logger]) -> None:
        """Notes which of these loggers have the handler now."""
        handler = self.handler()
        for logger in loggers:
            if handler in logger.handlers:
                self._homes[logger] = _references(logger)

        previous, self._root_handlers = self._root_handlers, root.handlers
        if previous is not root.handlers and handler not in root.handlers:
            # `removeHandler` assigns a new list too, so the handlers that were beside ours are no successors.
            if handler in previous:
                self._homes[root] = [_reference(it) for it in previous]
            elif self._configured_names and root not in self._homes:
                self._homes[root] = [_reference(getHandlerByName(it)) for it in self._configured_names]
        if self._homes or getattr(handler, "_has_records", False):
            self._first_handlers = []

    def note_removal_from_root(self) -> None:
        self._homes[root] = []

    def presume_root(self) -> None:
        """An unused handler was probably removed with all others, unless it is a sink of loguru."""
        first = [reference() for reference in self._first_handlers]
        if first and "loguru" not in sys.modules and not any(it in root.handlers for it in first):
            self.note_removal_from_root()

    def lost_loggers(self) -> list[str]:
        """Returns the loggers on which other handlers have taken its place."""
        lost = []
        for logger, references in list(self._homes.items()):
            handlers = _roles.handlers_of(logger, CRITICAL)
            known = [reference() for reference in references]
            has_successor = any(_roles.of(it) is _roles.WRITER and it not in known for it in handlers)
            if has_successor and not _may_send(handlers):
                lost.append(logger.name)
        return lost


def _names_configured_with_root() -> list[str]:
    """Returns the names of the root logger's handlers in the configuration that is creating one of them."""
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        function = frame.f_code.co_name if frame.f_globals.get("__name__") == "logging.config" else None
        if function == "configure":
            config = frame.f_locals["config"]
            loggers = config.get("loggers", {})
            of_root = config.get("root") or loggers.get("") or loggers.get("root") or {}
            names = list(of_root.get("handlers") or ())
            return names if frame.f_locals["name"] in names else []

        if function == "_install_handlers":
            names = [it.strip() for it in frame.f_locals["cp"]["logger_root"]["handlers"].split(",")]
            return names if frame.f_locals["hand"] in names else []

        frame = frame.f_back
    return []


def watch(handler: Any, is_configured: bool) -> None:
    """Watches a new handler if it has a server. `is_configured` says that `logging.config` has created it."""
    global _polls
    # Any object can be among a logger's handlers.
    with contextlib.suppress(Exception):
        # A program with its own callback has asked for no text on standard error.
        if _has_server(handler) and handler.target._warns and getattr(handler.target, "_on_warning", None) is None:
            _watches.append(_Watch(handler, is_configured))
            _polls = 0


def note_use(handler: Any, is_closing: bool = False, is_forced_off: bool = False) -> None:
    """Notes where a handler is. `is_forced_off` says that `basicConfig(force=True)` has just removed it."""
    global _polls
    for watched in _watches_of(handler):
        # A test may have put mocks among the loggers.
        with contextlib.suppress(Exception):
            watched.look_nearby(may_search=is_closing)
        if is_forced_off:
            watched.note_removal_from_root()
        _polls = 0


def forget(handler: Any) -> None:
    """Stops watching a handler that the program has closed, and those that it may have replaced."""
    for watched in list(_watches):
        # Another thread may have removed it, or a test may have replaced a handler's target.
        with contextlib.suppress(Exception):
            other = watched.handler()
            is_predecessor = other is None or getattr(other.target, "closed", False)
            if other is handler or (is_predecessor and _has_server(handler)):
                _watches.remove(watched)


def poll() -> bool:
    """Warns of what two polls in a row find: one may see half a configuration. Returns whether one must follow."""
    global _polls, _suspected
    _polls += 1
    if _suspected or _polls < _POLLS_PER_CHECK or _polls % _POLLS_PER_CHECK == 0:
        problems = _problems(is_exit=False)
        _report({kind: text for kind, text in problems.items() if kind in _suspected})
        _suspected = problems.keys() - _reported
    return bool(_suspected)


def check_at_exit() -> None:
    """Warns of any problem that has had no warning."""
    _report(_problems(is_exit=True))


def _report(problems: dict[str, str]) -> None:
    for kind in problems.keys() - _reported:
        _reported.add(kind)
        # Not by `warnings`, which can raise, or lead to the log that is not sent.
        text = f"logdrive: {problems[kind]}; use logdrive.follow(url) in place of the handler"
        if not _warnings.is_filtered(DeliveryWarning(text), __name__):
            _warnings.write_to_real_stderr(text)


def _problems(is_exit: bool) -> dict[str, str]:
    """Returns the description of each kind of problem that exists now."""
    problems: dict[str, str] = {}
    if not _watches or _presence.is_following:
        return problems

    # A test may have put mocks among the loggers.
    with contextlib.suppress(Exception):
        loggers = _temporary.loggers()
        if names := _displacing_loggers([it for it in loggers if it.handlers], is_exit):
            problems["displaced"] = f"the records of {_listed(names)} are not sent, because a later set-up has removed logdrive.Handler"
        if names := _bypassing_loggers(loggers):
            problems["bypassed"] = f"the records of {_listed(names)} are not sent, because they do not propagate to logdrive.Handler"
    return problems


def _displacing_loggers(loggers: list[Logger], is_exit: bool) -> list[str]:
    names = []
    for watched in list(_watches):
        # Held, because `look` may drop the last reference.
        handler = watched.handler()
        if handler is not None and handler._own is None and getattr(handler.target, "closed", False):
            # The program has closed the client in place of the handler.
            forget(handler)
            continue

        watched.look(loggers)
        if is_exit:
            watched.presume_root()
        names += watched.lost_loggers()
    return names


def _bypassing_loggers(loggers: list[Logger]) -> list[str]:
    """Returns the loggers that have written to a console past the root logger's handler."""
    levels = [max(it.level, it.target._level * 10) for it in _roles.handlers_of(root, CRITICAL) if _has_server(it)]
    if not levels:
        return []

    names = []
    for logger in loggers:
        if logger.propagate and logger.parent is root:
            continue

        # The cache of `isEnabledFor` has the levels of the logger's calls.
        used = [level for level, is_enabled in list(vars(logger).get("_cache", {}).items()) if is_enabled]
        if not used or max(used) < min(levels):
            continue

        handlers = _roles.handlers_of(logger, max(used))
        if any(map(_is_console, handlers)) and not _may_send(_roles.handlers_of(logger, CRITICAL)):
            names.append(logger.name)
    return names


def _is_console(handler: Any) -> bool:
    """A logger with a file of its own, such as an audit log, is kept apart on purpose."""
    names = {base.__name__ for base in type(handler).__mro__}
    is_stream = bool(names & {"StreamHandler", "RichHandler"}) and "FileHandler" not in names
    stream = getattr(handler, "stream", None)
    is_in_memory = isinstance(getattr(stream, "buffer", stream), (io.StringIO, io.BytesIO))
    return is_stream and not is_in_memory and _roles.of(handler) is _roles.WRITER


def _may_send(handlers: list[Any]) -> bool:
    return any(_has_server(it) or _roles.of(it) is _roles.FORWARDER for it in handlers)


def _has_server(handler: Any) -> bool:
    if _roles.of(handler) is not _roles.OURS or not hasattr(handler, "_addresses"):
        return False

    target = handler.target
    # The address of a stream or of OpenTelemetry's variables is unknown.
    is_local = all(it.startswith(_LOCAL_SCHEMES) for it in handler._addresses or [""])
    return bool(target._has_outputs and not (is_local or target._is_console or target._writes_only_lines))


def _references(logger: Logger) -> list[Callable[[], Any]]:
    return [_reference(it) for it in _roles.handlers_of(logger, CRITICAL)]


def _reference(handler: Any) -> Callable[[], Any]:
    try:
        return weakref.ref(handler)
    except TypeError:
        # Its class has `__slots__`.
        return lambda: handler


def _watches_of(handler: Any) -> list[_Watch]:
    return [it for it in list(_watches) if it.handler() is handler]


def _listed(names: list[str]) -> str:
    shown = sorted(set(names))
    return ", ".join(f"`{it}`" for it in shown[:_NAMES_MAX]) + (" and others" if len(shown) > _NAMES_MAX else "")


_levels.before_poll.append(poll)
_exit.before_flush.append(check_at_exit)
