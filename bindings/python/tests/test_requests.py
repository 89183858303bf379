"""An error ships the recorded calls of its own request, and none of another."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import io
import logging
import logging.handlers
import queue
import wsgiref.util
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from conftest import Programs, wait_until
from opentelemetry import trace
from opentelemetry.instrumentation.asgi import OpenTelemetryMiddleware

import logdrive
from logdrive._base import _creation

TRACE_ID = 0xABC

log = logging.getLogger("requests_of_a_server")


@pytest.fixture(params=["automatic", "explicit"])
def client(request: pytest.FixtureRequest) -> Iterator[logdrive.Client]:
    with logdrive.Client("memory://?level=info&recorder=debug") as client:
        log.setLevel(logging.INFO if request.param == "automatic" else logging.DEBUG)
        log.propagate = False
        log.handlers = [logdrive.Handler(client)]
        yield client
        log.handlers = []


def shipped(client: logdrive.Client) -> list[tuple[str, str | None]]:
    return sorted((record.text, record.attributes.get("request_id")) for record in client.take_records())


def texts(client: logdrive.Client) -> list[str]:
    return [text for text, _ in shipped(client)]


async def asgi_app(scope: dict[str, Any], receive: Any, send: Any) -> None:
    log.debug("%s begins", scope["path"])
    await asyncio.to_thread(log.debug, "%s in a thread", scope["path"])
    if scope["path"] == "bad":
        raise ValueError


@pytest.mark.parametrize("kind", ["http", "websocket"])
@pytest.mark.parametrize("server_logs", ["nothing", "afterwards", "on another thread"])
def test_an_asgi_request_ships_its_own_records(client: logdrive.Client, kind: str, server_logs: str) -> None:
    async def serve(path: str) -> None:
        scope = {"type": kind, "path": path, "headers": [(b"x-request-id", f"id-{path}".encode())]}
        try:
            await logdrive.ASGIMiddleware(asgi_app)(scope, None, None)
        except ValueError as error:
            assert logdrive.request_id() is None
            if server_logs == "afterwards":
                log.error("failed", exc_info=error)
            elif server_logs == "on another thread":
                await asyncio.to_thread(log.error, "failed", exc_info=error)

    async def main() -> None:
        await asyncio.gather(*map(serve, ["a", "bad", "b"]))

    asyncio.run(main())
    expected = ["bad begins", "bad in a thread", *["failed"] * (server_logs != "nothing")]
    assert shipped(client) == [(text, "id-bad") for text in expected]


def traced(app: Any) -> Any:
    """A tracing middleware of the application's own."""

    async def call(*arguments: Any) -> None:
        with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(TRACE_ID, 1, is_remote=False))):
            await app(*arguments)

    return call


@pytest.mark.parametrize(
    "app",
    [
        OpenTelemetryMiddleware(asgi_app),
        OpenTelemetryMiddleware(logdrive.ASGIMiddleware(asgi_app)),
        logdrive.ASGIMiddleware(OpenTelemetryMiddleware(asgi_app)),
        traced(logdrive.ASGIMiddleware(asgi_app)),
    ],
    ids=["only theirs", "ours inside", "ours outside", "another tracer"],
)
def test_the_records_of_a_failed_request_have_its_trace_id(app: Any) -> None:
    async def serve() -> None:
        parent = f"00-{TRACE_ID:032x}-{1:016x}-01".encode()
        try:
            await app({"type": "http", "path": "bad", "headers": [(b"traceparent", parent)]}, None, None)
        except ValueError as error:
            server.exception("traceback")
            server.info("access line")
            await asyncio.to_thread(server.error, "error handler on a thread", exc_info=error)
        server.info("next request")

    with logdrive.Client("memory://?format=ecs") as client:
        server = logging.Logger("server")
        server.addHandler(logdrive.Handler(client))
        asyncio.run(serve())
        found = [record.attributes.get("trace_id") for record in client.take_records()]

    assert found == [*[f"{TRACE_ID:032x}"] * 3, None]


def scope_of(path: str, identifier: str | None = None) -> dict[str, Any]:
    return {"type": "http", "path": path, "headers": [(b"x-request-id", (identifier or path).encode())]}


@pytest.mark.parametrize("extra", [None, {"trace_id": "same"}])
def test_requests_with_the_same_id_ship_only_their_own_records(client: logdrive.Client, extra: Any) -> None:
    async def app(scope: dict[str, Any], *_: object) -> None:
        log.debug(scope["path"], extra=extra)
        await asyncio.sleep(0)
        if scope["path"] == "bad":
            log.error("failed", extra=extra)

    async def main() -> None:
        await asyncio.gather(*(logdrive.ASGIMiddleware(app)(scope_of(it, "same"), None, None) for it in ("a", "bad")))

    asyncio.run(main())
    assert shipped(client) == [("bad", "same"), ("failed", "same")]


@pytest.mark.parametrize("kind", ["asgi", "list", "generator", "exception"])
def test_a_copied_context_does_not_keep_a_request_that_has_ended(client: logdrive.Client, kind: str) -> None:
    def app(*_: object) -> Any:
        log.debug("private")
        copies.append(contextvars.copy_context())
        if kind == "exception":
            raise KeyboardInterrupt
        return [] if kind == "list" else iter([])

    async def asynchronous(*_: object) -> None:
        app()

    copies: list[contextvars.Context] = []
    if kind == "asgi":
        asyncio.run(logdrive.ASGIMiddleware(asynchronous)(scope_of("a"), None, None))
    else:
        with contextlib.suppress(KeyboardInterrupt):
            getattr(logdrive.WSGIMiddleware(app)({}, None), "close", list)()
    copies[0].run(log.error, "failed")
    assert shipped(client) == [("failed", None)]


def test_a_failure_is_not_that_of_the_running_request_whose_context_it_inherits(client: logdrive.Client) -> None:
    async def serve_next() -> None:
        try:
            await logdrive.ASGIMiddleware(asgi_app)(scope_of("bad"), None, None)
        except ValueError:
            log.error("failed")

    async def app(*_: object) -> None:
        log.debug("private")
        await asyncio.create_task(serve_next())
        with contextlib.suppress(ValueError):
            await logdrive.ASGIMiddleware(lambda *_: int("nested"))(scope_of("nested"), None, None)
        assert logdrive.request_id() == "a"

    asyncio.run(logdrive.ASGIMiddleware(app)(scope_of("a"), None, None))
    assert shipped(client) == [("bad begins", "bad"), ("bad in a thread", "bad"), ("failed", None)]


def test_the_lifespan_is_no_request() -> None:
    async def app(*_: object) -> None:
        found.append(logdrive.request_id())

    found: list[str | None] = []
    asyncio.run(logdrive.ASGIMiddleware(app)({"type": "lifespan"}, None, None))
    assert found == [None]


@pytest.mark.parametrize("header", [None, "", "-", "a b", "a\n", 'a"', "é", "a" * 129])
def test_an_unusable_header_is_replaced(header: str | None) -> None:
    app = logdrive.WSGIMiddleware(lambda *_: [logdrive.request_id()])
    environ = {} if header is None else {"HTTP_X_REQUEST_ID": header}
    [first], [second] = app(environ, None), app(environ, None)
    assert len(first) == 32 and first != second


@pytest.mark.parametrize("failing_step", ["call", "body", "close"])
def test_a_wsgi_request_lasts_until_its_body_is_closed(client: logdrive.Client, failing_step: str) -> None:
    steps = ["call", "body", "close"]

    def app(environ: dict[str, Any], _: object) -> Iterator[bytes]:
        def step(name: str) -> None:
            log.debug(name)
            if (name, environ["HTTP_X_REQUEST_ID"]) == (failing_step, "bad"):
                raise ValueError

        def body() -> Iterator[bytes]:
            step("body")
            try:
                yield b""
            finally:
                step("close")

        step("call")
        return body()

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for request in ("a", "bad", "b"):
            try:
                body = logdrive.WSGIMiddleware(app)({"HTTP_X_REQUEST_ID": request}, None)
                assert pool.submit(next, iter(body)).result() == b""
                log.debug("between")
                body.close()
            except ValueError:
                log.exception("failed")
    expected = sorted([*steps[: steps.index(failing_step) + 1], "failed"])
    assert shipped(client) == [(text, "bad") for text in expected]


def test_a_server_still_recognizes_a_file_or_list() -> None:
    for body in ([b"a"], wsgiref.util.FileWrapper(io.BytesIO())):
        assert logdrive.WSGIMiddleware(lambda *_: body)({"wsgi.file_wrapper": wsgiref.util.FileWrapper}, None) is body


def test_direct_calls_belong_to_the_request_and_keep_an_id_of_their_own(client: logdrive.Client) -> None:
    def app(environ: dict[str, Any], _: object) -> list[bytes]:
        client.debug("step", number=1)
        if environ["HTTP_X_REQUEST_ID"] == "bad":
            client.info("own", request_id="own")
            client.error("failed")
        return []

    for request in ("a", "bad"):
        logdrive.WSGIMiddleware(app)({"HTTP_X_REQUEST_ID": request}, None)
    assert shipped(client) == [("failed", "bad"), ("own", "own"), ("step", "bad")]


def test_a_request_stays_with_its_records_behind_a_queue(client: logdrive.Client) -> None:
    def app(environ: dict[str, Any], _: object) -> list[bytes]:
        for level in environ["levels"]:
            log.log(level, "step")
        return []

    records: queue.SimpleQueue[logging.LogRecord] = queue.SimpleQueue()
    middleware, handler = logdrive.WSGIMiddleware(app), log.handlers[0]
    log.handlers = [logging.handlers.QueueHandler(records)]
    log.setLevel(logging.DEBUG)
    wait_until(lambda: _creation.is_remembered("request"), "the queue is noticed")
    for request, levels in [("a", [logging.DEBUG]), ("bad", [logging.DEBUG, logging.ERROR])]:
        middleware({"HTTP_X_REQUEST_ID": request, "levels": levels}, None)
    listener = logging.handlers.QueueListener(records, handler)
    listener.start()
    listener.stop()
    assert shipped(client) == [("step", "bad")] * 2


def work(name: str) -> None:
    log.debug(name)
    if name == "bad":
        log.error("failed")


def in_tasks(names: list[str]) -> None:
    async def job(name: str) -> None:
        work(name)

    async def main() -> None:
        log.debug("the parent")
        for name in names:
            await asyncio.create_task(job(name))

    asyncio.run(main())


def in_greenlets(names: list[str]) -> None:
    import greenlet

    for name in names:
        greenlet.greenlet(work).switch(name)


def in_jobs_of_one_thread(names: list[str]) -> None:
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for name in names:
            pool.submit(contextvars.Context().run, work, name).result()


@pytest.mark.parametrize("run", [in_tasks, in_greenlets, in_jobs_of_one_thread])
def test_without_middleware_an_error_ships_only_its_task(client: logdrive.Client, run: Callable[..., None]) -> None:
    contextvars.Context().run(run, ["a", "b", "bad"])
    assert texts(client) == ["bad", "failed"]


def test_flask_announces_its_requests(programs: Programs) -> None:
    source = """
        import logging, flask, logdrive
        handler = logdrive.Handler("memory://?recorder=debug")
        logging.root.addHandler(handler)
        app = flask.Flask("shop")

        @app.get("/<int:number>")
        def divide(number):
            app.logger.debug("by %d", number)
            return str(1 / number)

        for number in (2, 1, 0):
            app.test_client().get(f"/{number}")
        print(sorted(record.text for record in handler.target.take_records()))
    """
    assert programs.run(source) == "['Exception on /0 [GET]', 'by 0']\n"


@pytest.mark.parametrize(
    ("module", "begin", "end"),
    [("django.core.signals", "request_started", "request_finished"), ("celery.signals", "task_prerun", "task_postrun")],
)
def test_tasks_do_not_inherit_a_request_that_has_ended(programs: Programs, module: str, begin: str, end: str) -> None:
    source = f"""
        import asyncio, contextvars, logging, logdrive, {module} as signals
        handler = logdrive.Handler("memory://?recorder=debug")
        logging.root.addHandler(handler)

        async def work(level):
            logging.log(level, "step")

        signals.{begin}.send(None)
        logging.debug("of the request")
        logging.error("failed")
        copy = contextvars.copy_context()
        signals.{end}.send(None)
        for level in (logging.DEBUG, logging.ERROR):
            asyncio.run(work(level))
        copy.run(logging.debug, "after the request")
        copy.run(asyncio.run, work(logging.ERROR))
        print(sorted(record.text for record in handler.target.take_records()))
    """
    assert programs.run(source) == "['failed', 'of the request', 'step', 'step']\n"
