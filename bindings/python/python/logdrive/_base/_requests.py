"""Tells which request a record belongs to, so that an error ships no record of another one.

In this order, the request is: the one of logdrive's middleware; the one that a framework has
announced; the one that an ID among the record's fields names; or the task or greenlet.
"""

from __future__ import annotations

import itertools
import sys
import threading
import weakref
from contextvars import ContextVar
from types import CodeType

from logdrive._base import _creation

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# A request's number or 0, its ID from the middleware, and the context variables that may hold an ID.
# The latter are None if the number is final. Otherwise an ID comes before the number.
Request = tuple[int, str | None, dict[str, object] | None]
# Holds a request until it ends. Tasks and a server's callbacks keep copies of its context for longer.
Lifetime = list[Request]

# The module of each framework's signals, and those that it sends before and after a request or task.
_SIGNALS = (
    ("django.core.signals", "request_started", "request_finished"),
    ("flask.signals", "request_started", "request_tearing_down"),
    ("celery.signals", "task_prerun", "task_postrun"),
)
no_variables: dict[str, Any] = {}
_UNKNOWN: Request = (0, None, no_variables)
ENDED: Lifetime = []

of_middleware: ContextVar[Lifetime] = ContextVar("logdrive_request", default=ENDED)
# The functions of the middleware that have the variable `request`, and after an exception `span`.
middleware_code: set[CodeType] = set()
_announced: ContextVar[Lifetime] = ContextVar("logdrive_announced", default=ENDED)
# A context is inherited, so this also names the task or thread that it was set for.
_implied: ContextVar[tuple[weakref.ref[Any] | int, Request]] = ContextVar("logdrive_task", default=(0, _UNKNOWN))
# The native module calls these itself.
getters = (of_middleware.get, _announced.get)
_numbers = itertools.count(1)
# By module. The signals refer to them only weakly.
_receivers: dict[str, _Receiver] = {}
_modules = sys.modules
_get_ident = threading.get_ident
_MAIN_THREAD = threading.main_thread().ident


def new(identifier: str | None = None) -> Request:
    """Returns a request with a number of its own."""
    return next(_numbers), identifier, None


def current(variable: ContextVar[Lifetime] = of_middleware) -> Request | None:
    """Returns the request of the current context, unless it has ended."""
    for request in variable.get():
        return request
    return None


def current_task() -> object:
    """Returns the running task of asyncio, or None."""
    try:
        asyncio = _modules["asyncio"]
        loop = asyncio._get_running_loop()
        return loop and asyncio.current_task(loop)
    except (AttributeError, KeyError):
        return None


def identify(record: dict[str, Any] | None) -> Request:
    """Returns the request of the record with this `__dict__`, or of the current call."""
    if record is not None and (request := _of_record(record)):
        return request
    request = current() or current(_announced)
    if request is not None:
        return request
    if "asyncio" not in _modules and "greenlet" not in _modules:
        # Each of the libraries below imports one of them.
        return _UNKNOWN
    if "asgiref.sync" in _modules and (request := _of_asgiref()):
        return request
    # Each greenlet has a context of its own, and so has each job that an event loop gives to a thread.
    task = current_task()
    owner, request = _implied.get()
    if owner != _get_ident() if task is None else isinstance(owner, int) or owner() is not task:
        request = _imply(task)
    if "structlog.contextvars" in _modules or "asgi_correlation_id" in _modules:
        return request[0], None, _variables()
    return request


def _of_record(record: dict[str, Any]) -> Request | None:
    """Returns None if the record belongs to the current context."""
    request: Request | None = _creation.recall("request", record)
    if request is not None:
        return request
    thread = record.get("thread")
    is_foreign = type(thread) is int and thread != threading.get_ident()
    if record.get("exc_info") and (is_foreign or current() is None):
        request = _of_exception(record["exc_info"])
    if request is None and is_foreign:
        return abs(hash((thread, record.get("taskName")))), None, no_variables
    return request


def _of_exception(exc_info: Any) -> Request | None:
    """A server logs an exception after the middleware has returned, but its frame is in the traceback."""
    trace = exc_info[-1] if type(exc_info) is tuple and middleware_code else None
    request = None
    while trace is not None:
        if trace.tb_frame.f_code in middleware_code:
            request = trace.tb_frame.f_locals.get("request", request)
        trace = trace.tb_next
    return request


def _of_asgiref() -> Request | None:
    """Under ASGI, Django sends its signal in a task of its own. But each request has this object."""
    variable = getattr(getattr(_modules["asgiref.sync"], "SyncToAsync", None), "thread_sensitive_context", None)
    context = None if variable is None else variable.get(None)
    if not hasattr(context, "__dict__"):
        return None
    request: Request = vars(context).get("_logdrive_request") or vars(context).setdefault("_logdrive_request", new())
    return request


def _imply(task: object) -> Request:
    """Makes a request of this task, or else of the current thread in its current context."""
    thread = _get_ident()
    is_plain = task is None and thread == _MAIN_THREAD and "greenlet" not in _modules
    request: Request = _UNKNOWN if is_plain else (next(_numbers), None, no_variables)
    _implied.set((thread if task is None else weakref.ref(task), request))
    return request


def _variables() -> dict[str, Any]:
    """A renderer of structlog leaves its context only in the text."""
    variables: dict[str, Any] = getattr(_modules.get("structlog.contextvars"), "get_contextvars", dict)()
    correlation_id = getattr(_modules.get("asgi_correlation_id"), "correlation_id", None)
    if correlation_id is not None:
        variables.setdefault("correlation_id", correlation_id.get())
    return variables


def follow_frameworks() -> None:
    """Numbers the requests of the frameworks that are imported."""
    for module, *names in _SIGNALS:
        signals = [getattr(_modules.get(module), name, None) for name in names]
        # Flask's signals are stubs without blinker.
        is_usable = all(hasattr(it, "connect") for it in signals) and (module != "flask.signals" or "blinker" in _modules)
        if is_usable and module not in _receivers:
            receiver = _receivers[module] = _Receiver()
            for signal, method in zip(signals, (receiver.begin, receiver.end), strict=True):
                getattr(signal, "connect")(method)


def follow_queues() -> None:
    """Keeps the middleware's request for records that reach a handler through another."""
    if not _creation.is_remembered("request"):
        _creation.remember("request", current)


class _Receiver:
    """Gets the signals of one framework. A request must end, or later tasks would inherit it."""

    def __init__(self) -> None:
        # An eager task of Celery runs within another request.
        self._outer: ContextVar[Lifetime] = ContextVar("logdrive_outer", default=ENDED)

    def begin(self, *_: Any, **__: Any) -> None:
        self._outer.set(_announced.get())
        _announced.set([new()])

    def end(self, *_: Any, **__: Any) -> None:
        _announced.get().clear()
        _announced.set(self._outer.get())
