"""ASGI and WSGI middleware that gives each request an ID.

The middleware gives each request and WebSocket connection an ID: its `X-Request-ID`, if that is a
word of up to 128 characters, or else a random one. Its records get the attribute `request_id`, and
`logdrive.request_id()` returns it. An exception that leaves the application ships the request's
records, wherever the server logs it. The ID follows `contextvars`, as in tasks and
`asyncio.to_thread`, until the request ends. Requests with the same ID still ship only their own
records.

Without the middleware, a request is a Django or Flask request, a Celery task, or an ID in `extra=`,
structlog's context or asgi-correlation-id. Otherwise an error ships only the records of its own
task, greenlet or thread.
"""

from __future__ import annotations

import os
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator, MutableMapping
from contextvars import ContextVar
from typing import Any, TypeVar

from logdrive import _native
from logdrive._base import _requests, _trace
from logdrive._base._requests import Request, of_middleware
from logdrive._client import _exit

_Result = TypeVar("_Result")
# A client chooses the header's value, which then appears in every record.
_VALID_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:=+/@-]{0,127}")
# The `id` of the task in which the ASGI middleware has set the context's request.
_task: ContextVar[int] = ContextVar("logdrive_serving_task", default=0)


def request_id() -> str | None:
    """Returns the ID that logdrive's middleware has given the current request, or None outside one."""
    request = _requests.current()
    return None if request is None else request[1]


class ASGIMiddleware:
    """Gives each HTTP request and WebSocket connection an ID: its `X-Request-ID`, or a random one.

        app.add_middleware(logdrive.ASGIMiddleware)  # or: app = logdrive.ASGIMiddleware(app)

    Its records get the attribute `request_id`. An error that it logs or raises ships its records
    from the flight recorder, and no others.
    """

    def __init__(self, app: Callable[[Any, Any, Any], Awaitable[None]]) -> None:
        self.app = app

    async def __call__(self, scope: MutableMapping[str, Any], receive: Any, send: Any) -> None:
        if scope["type"] not in ("http", "websocket"):
            return await self.app(scope, receive, send)
        headers = scope.get("headers")
        # Any other iterable may be readable only once.
        pairs = headers if isinstance(headers, (list, tuple)) else ()
        request = _begin(next((value.decode("latin-1") for name, value in pairs if name == b"x-request-id"), ""))
        lifetime, outer = [request], of_middleware.get()
        task, outer_task = id(_requests.current_task()), _task.get()
        of_middleware.set(lifetime)
        _task.set(task)
        try:
            return await self.app(scope, receive, send)
        except Exception:
            span = _trace.current()  # noqa: F841 (`_trace` finds it in the traceback)
            _ship_trail(request)
            # A server may start this task in the context of the connection's previous request, which
            # may still be running. Whoever logs this exception must not do so in that request.
            if task != outer_task:
                outer = _requests.ENDED
            raise
        finally:
            lifetime.clear()
            # An abandoned coroutine is closed in whichever context collects it.
            if of_middleware.get() is lifetime:
                of_middleware.set(outer)
                _task.set(outer_task)


class WSGIMiddleware:
    """Gives each request an ID, like `ASGIMiddleware`, until its response is closed.

    app.wsgi_app = logdrive.WSGIMiddleware(app.wsgi_app)
    """

    def __init__(self, app: Callable[[Any, Any], Iterable[bytes]]) -> None:
        self.app = app

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        request = _WSGIRequest(environ.get("HTTP_X_REQUEST_ID", ""))
        try:
            body = request.run(self.app, environ, start_response)
        except BaseException:
            request.end()
            raise
        file_wrapper = environ.get("wsgi.file_wrapper")
        # A server recognizes these, and they run none of the application's code. uWSGI's wrapper is the file.
        if type(body) in (list, tuple) or type(body) is file_wrapper or hasattr(body, "fileno"):
            request.end()
            return body
        return _SizedBody(request, body) if hasattr(body, "__len__") else _Body(request, body)


class _WSGIRequest:
    """A request whose steps the server runs one by one."""

    def __init__(self, header: str) -> None:
        # An ASGI application may have mounted this one.
        outer = _requests.current()
        self._is_own = outer is None
        self._request = outer or _begin(header)
        self._lifetime = [self._request] if self._is_own else of_middleware.get()

    def run(self, function: Callable[..., _Result], *arguments: Any) -> _Result:
        request = self._request
        token = of_middleware.set(self._lifetime)
        try:
            return function(*arguments)
        except Exception:
            span = _trace.current()  # noqa: F841 (`_trace` finds it in the traceback)
            _ship_trail(request)
            raise
        finally:
            of_middleware.reset(token)

    def end(self) -> None:
        if self._is_own:
            self._lifetime.clear()


class _Body:
    """A response that is produced within its request, on whichever thread reads it."""

    def __init__(self, request: _WSGIRequest, body: Any) -> None:
        self._request = request
        self._body = body

    def __iter__(self) -> Iterator[bytes]:
        chunks = self._request.run(iter, self._body)
        end = object()
        while (chunk := self._request.run(next, chunks, end)) is not end:
            yield chunk

    def close(self) -> None:
        try:
            if hasattr(self._body, "close"):
                self._request.run(self._body.close)
        finally:
            self._request.end()


class _SizedBody(_Body):
    def __len__(self) -> int:
        return len(self._body)


def _begin(header: str) -> Request:
    return _requests.new(header if _VALID_ID.fullmatch(header) else os.urandom(16).hex())


def _ship_trail(request: Request) -> None:
    """The server may log the exception to handlers of its own, or not at all."""
    for client in _exit.clients():
        client._ship_trail(request[0])


_requests.middleware_code.update((ASGIMiddleware.__call__.__code__, _WSGIRequest.run.__code__))
_native._expect_request_ids()
