"""Tells which handlers of `logging` get a record, and what each does with it."""

from __future__ import annotations

import logging
from logging import Logger

from logdrive import _native

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Writes to the program's own log: the console, a file, syslog and so on.
WRITER = "writer"
# Passes records to other handlers, as `QueueHandler` and `MemoryHandler` do.
FORWARDER = "forwarder"
# Belongs to an error tracker, an exporter, a dashboard or a test. It gets records whatever the console hides.
TOOL = "tool"
DISCARDER = "discarder"
OURS = "ours"
# The roles of the handlers that make the program's log.
OF_LOG = (WRITER, FORWARDER, OURS)

_MODULES_OF_TOOLS = ("sentry_sdk.", "opentelemetry.", "_pytest.", "unittest.", "django.utils.log", "distributed.")
CLASSES_MAX = 256

_roles: dict[type, str] = {}


def of(handler: logging.Handler) -> str:
    """Returns the role of a handler, which depends only on its class."""
    kind = type(handler)
    role = _roles.get(kind)
    if role is None:
        role = _of_class(kind)
        if len(_roles) < CLASSES_MAX:
            _roles[kind] = role
    return role


def _of_class(kind: type) -> str:
    if issubclass(kind, _native.RecordHandler):
        return OURS

    # By name, because tests replace these classes.
    names = {base.__name__ for base in kind.__mro__}
    if names & {"QueueHandler", "MemoryHandler"}:
        return FORWARDER
    if "NullHandler" in names:
        return DISCARDER
    is_tool = any(str(base.__module__).startswith(_MODULES_OF_TOOLS) for base in kind.__mro__)
    return TOOL if is_tool else WRITER


def pickles(handler: Any) -> bool:
    """Returns whether a handler sends records through a socket, for the handlers of another process."""
    method = getattr(type(handler), "makePickle", None)
    return getattr(method, "__module__", None) == "logging.handlers"


def handlers_of(start: Logger, level: int) -> list[Any]:
    """Returns the handlers that get a logger's records of this level."""
    found = []
    logger: Logger | None = None if start.disabled else start
    while logger is not None:
        found += [it for it in list(logger.handlers) if isinstance(it.level, int) and level >= it.level]
        logger = logger.parent if logger.propagate else None
    return found
