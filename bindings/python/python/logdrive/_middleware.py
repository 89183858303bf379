"""ASGI and WSGI middleware that gives each request an ID."""

from __future__ import annotations

import os
import re
from collections.abc import Awaitable, Callable, Iterable, Iterator, MutableMapping
from typing import Any, TypeVar

from logdrive import _exit, _native, _requests
from logdrive._requests import Request, of_middleware

_Result = TypeVar("_Result")
# A client chooses the header's value, which then appears in every record.
_VALID_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:=+/@-]{0,127}")


def request_id() -> str | None:
    """Returns the ID that logdrive's middleware has given the current request, or None outside one."""
    request = of_middleware.get()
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
        token = of_middleware.set(request)
        try:
            return await self.app(scope, receive, send)
        except Exception:
            _ship_trail(request)
            raise
        finally:
            # An abandoned coroutine is closed in whichever context collects it.
            if of_middleware.get() is request:
                of_middleware.reset(token)


class WSGIMiddleware:
    """Gives each request an ID, like `ASGIMiddleware`, until its response is closed.

    app.wsgi_app = logdrive.WSGIMiddleware(app.wsgi_app)
    """

    def __init__(self, app: Callable[[Any, Any], Iterable[bytes]]) -> None:
        self.app = app

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        # An ASGI application may have mounted this one.
        request = of_middleware.get() or _begin(environ.get("HTTP_X_REQUEST_ID", ""))
        body = _run(request, self.app, environ, start_response)
        file_wrapper = environ.get("wsgi.file_wrapper")
        # A server recognizes these, and they run none of the application's code. uWSGI's wrapper is the file.
        if type(body) in (list, tuple) or type(body) is file_wrapper or hasattr(body, "fileno"):
            return body
        return _SizedBody(request, body) if hasattr(body, "__len__") else _Body(request, body)


class _Body:
    """A response that is produced within its request, on whichever thread reads it."""

    def __init__(self, request: Request, body: Any) -> None:
        self._request = request
        self._body = body

    def __iter__(self) -> Iterator[bytes]:
        chunks = _run(self._request, iter, self._body)
        end = object()
        while (chunk := _run(self._request, next, chunks, end)) is not end:
            yield chunk

    def close(self) -> None:
        if hasattr(self._body, "close"):
            _run(self._request, self._body.close)


class _SizedBody(_Body):
    def __len__(self) -> int:
        return len(self._body)


def _begin(header: str) -> Request:
    return _requests.new(header if _VALID_ID.fullmatch(header) else os.urandom(16).hex())


def _run(request: Request, function: Callable[..., _Result], *arguments: Any) -> _Result:
    token = of_middleware.set(request)
    try:
        return function(*arguments)
    except Exception:
        _ship_trail(request)
        raise
    finally:
        of_middleware.reset(token)


def _ship_trail(request: Request) -> None:
    """The server may log the exception to handlers of its own, or not at all."""
    for client in _exit.clients():
        client._ship_trail(request[0])


_requests.middleware_code.update((ASGIMiddleware.__call__.__code__, _run.__code__))
_native._expect_request_ids()
