"""The flight recorder's two forms: a disabled call runs none of the application's code."""

from __future__ import annotations

import collections
import contextlib
import enum
import inspect
import io
import logging
import logging.handlers
import os
import pickle
import queue
import time
import types
import uuid
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import pytest
from conftest import Programs, wait_until

import logdrive
from logdrive import _levels
from logdrive._levels import _obstacles, _recording

ORIGINAL_METHODS = dict(vars(logging.Logger))


class App:
    """A logger at INFO whose only handler has a recorder."""

    def __init__(self, patches: contextlib.ExitStack, query: str = "", **options: Any) -> None:
        self.patches = patches
        self.calls: list[str] = []
        self.client = patches.enter_context(logdrive.Client(f"memory://?recorder=debug{query}"))
        self.handler = logdrive.Handler(self.client, **options)
        self.log = logging.getLogger(f"shop{uuid.uuid4().hex}")
        self.log.setLevel(logging.INFO)
        self.log.propagate = False
        self.log.addHandler(self.handler)

    def see(self, *_: object, **__: object) -> bool:
        self.calls.append("seen")
        return True

    def patch(self, owner: object, name: str) -> None:
        self.patches.enter_context(mock.patch.object(owner, name, self.see))

    def recorded(self) -> list[logdrive.LoggedRecord]:
        self.client.dump()
        return self.client.take_records()

    def clauses(self) -> str:
        return "; ".join(_obstacles.of_recorder([self.handler], logging.DEBUG))


@pytest.fixture
def make() -> Iterator[Callable[..., App]]:
    with contextlib.ExitStack() as patches:
        patches.enter_context(mock.patch.dict(_obstacles._unrecorded, clear=True))
        yield lambda *query, **options: App(patches, *query, **options)
    wait_until(lambda: _levels.update() is not None and not _recording._hooks, "the hooks are gone")


def spy(base: type, calls: list[str], *arguments: object) -> Any:
    """Returns an instance of a subclass that notes every use of it, and of its class."""

    def noting(name: str) -> Callable[..., Any]:
        return lambda *_: calls.append(name)

    names = "str repr format getitem getattribute bool len iter int index float mod rmod eq".split()
    meta = type("Meta", (type,), {"__getattribute__": noting("class"), "__eq__": noting("class")})
    return meta("Spy", (base,), {f"__{name}__": noting(name) for name in names})(*arguments)


@pytest.mark.parametrize("form", [None, "%(levelname)s %(message)s", "{message!a} {relativeCreated:e}"])
@pytest.mark.parametrize("query", ["", "&format=ecs&template=text&redact=password"])
@pytest.mark.parametrize("base", [object, str, int, float, dict, tuple, Exception])
def test_a_disabled_call_runs_no_code_of_its_arguments(make: Callable[..., App], base: type, query: str, form: str) -> None:
    app = make(query)
    if form:
        app.handler.setFormatter(logging.Formatter(form, style="%" if "%" in form else "{"))
    value = spy(base, app.calls)
    app.log.debug(value)
    app.log.debug(value, 1)
    app.log.debug("%s %r %d %5.1f", value, value, value, value)
    app.log.debug("%(a)s", value)
    app.log.debug("%(a)s", {"a": value})
    app.log.debug("extra", extra={"a": value, "request_id": value})
    app.log.debug("extra", extra=value, stack_info=value, stacklevel=value)
    app.log.debug("exception", exc_info=value)
    app.log.log(15, "%s", value, exc_info=(value, value, value))
    logging.LoggerAdapter(app.log, value).debug("%s", value)
    assert app.calls == []
    assert len(app.recorded()) == 10


class Colour(enum.IntEnum):
    RED = 1


@pytest.mark.parametrize(
    ("call", "text"),
    [
        (("100%",), "100%"),
        (("%s %r %5d %.2f %x%% %s %s", "a", "b", 7, 2.675, 255, None, True), "a 'b'     7 2.67 ff% None True"),
        (("%s %s %s %s", 0.1, 1e20, 2**70, b"x"), f"0.1 1e+20 {2**70} b'x'"),
        (("%d of %r, %-8s", Colour.RED, [1], {}), "<Colour> of <list>, <dict>"),
        (("%(a)03d %(b)s %(password)s", {"a": 1, "b": set(), "password": "x"}), "001 <set> [REDACTED]"),
        (("%(a)s", collections.OrderedDict(a=1)), "<OrderedDict>"),
        (("%d and %s", "text"), "text and %s"),
        (("none", 1, ()), "none 1 <tuple>"),
        ((ValueError("secret"),), "<ValueError>"),
        ((42,), "42"),
    ],
)
def test_a_recorded_line_has_the_scalars_and_the_types_of_the_rest(make: Callable[..., App], call: Any, text: str) -> None:
    app = make("&redact=password")
    app.log.debug(*call)
    assert [record.text for record in app.recorded()] == [text]


def test_extras_and_exceptions_are_recorded_likewise(make: Callable[..., App]) -> None:
    app, request = make(location=True), uuid.uuid4()
    try:
        raise ValueError("secret")
    except ValueError:
        app.log.debug("failed", exc_info=True, extra={"n": 1, "rows": [1], "request_id": request, "lineno": 0})
    [record] = app.recorded()
    assert record.attributes.pop("code.function.name") == "test_extras_and_exceptions_are_recorded_likewise"
    found = {name: value for name, value in record.attributes.items() if not name.startswith(("code.", "flight"))}
    expected = {"n": "1", "rows": "<list>", "request_id": str(request), "exception.type": "builtins.ValueError"}
    assert found == {"logger": app.log.name, **expected}


def derive(target: Any, name: str, method: object) -> None:
    target.__class__ = type("Derived", (type(target),), {name: method})


def use_factory(app: App) -> None:
    app.patches.callback(logging.setLogRecordFactory, logging.getLogRecordFactory())
    logging.setLogRecordFactory(app.see)


def use_earlier_filter(app: App) -> None:
    app.log.handlers.insert(0, logging.NullHandler())
    app.log.handlers[0].addFilter(app.see)


def use_earlier(change: Callable[[App, Any], object]) -> Callable[[App], None]:
    def use(app: App) -> None:
        app.log.handlers.insert(0, logging.StreamHandler(io.StringIO()))
        app.log.handlers[0].setFormatter(logging.Formatter())
        change(app, app.log.handlers[0])

    return use


def use_formatter(change: Callable[[App, Any], object]) -> Callable[[App], None]:
    def use(app: App) -> None:
        app.handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
        change(app, app.handler.formatter)

    return use


def use_queue(app: App) -> None:
    app.log.handlers = [logging.handlers.QueueHandler(queue.SimpleQueue())]


MASKS: dict[str, Callable[[App], object]] = {
    **{
        f"`{name}` is overridden": lambda app, name=name: derive(app.log, name, app.see)
        for name in ("_log", "makeRecord", "handle", "filter")
    },
    "`callHandlers` is overridden or patched": lambda app: app.patch(logging.Logger, "callHandlers"),
    "it has a filter": lambda app: app.log.addFilter(app.see),
    "Handler has a filter": lambda app: app.handler.addFilter(app.see),
    "filter of a NullHandler": use_earlier_filter,
    "a Derived with its own code": use_earlier(lambda app, it: derive(it, "emit", app.see)),
    "a StreamHandler with its own code": use_earlier(lambda app, it: app.patch(it, "handle")),
    "formatter class comes first": use_earlier(lambda app, it: derive(it.formatter, "format", app.see)),
    "`emit` of its": lambda app: derive(app.handler, "emit", app.see),
    "`format` of its": lambda app: app.patch(app.handler, "format"),
    "record factory": use_factory,
    "`LogRecord` is patched": lambda app: app.patch(logging.LogRecord, "__init__"),
    "formatting methods": lambda app: app.patch(logging.LogRecord, "getMessage"),
    "formatter": use_formatter(lambda app, it: derive(it, "format", app.see)),
    "formatter of": use_formatter(lambda app, it: app.patch(it, "formatTime")),
    "the formatter": use_formatter(lambda app, it: app.patch(it, "converter")),
    "behind a queue": use_queue,
}


@pytest.mark.parametrize("clause", MASKS)
def test_a_logger_whose_dispatch_could_mask_is_reported_and_not_recorded(make: Callable[..., App], clause: str) -> None:
    app = make()
    assert app.clauses() == ""
    MASKS[clause](app)
    app.log.debug("card %s", "4111")
    assert (app.calls, app.recorded()) == ([], [])
    assert clause in app.clauses()


def test_ordinary_earlier_handlers_and_any_later_ones_are_no_obstacle(make: Callable[..., App], tmp_path: Any, caplog: Any) -> None:
    from django.utils.log import AdminEmailHandler

    app = make()
    kinds = (logging.FileHandler, logging.handlers.RotatingFileHandler, logging.handlers.TimedRotatingFileHandler)
    earlier = [kind(tmp_path / "own.log", delay=True) for kind in kinds]
    earlier += [logging.StreamHandler(), logging.NullHandler(), logging.handlers.QueueHandler(queue.SimpleQueue())]
    earlier += [caplog.handler, AdminEmailHandler.__new__(AdminEmailHandler), logdrive.Handler("memory://")]
    logging.Handler.__init__(earlier[-2])
    later = logging.Handler()
    derive(later, "emit", app.see)
    app.log.handlers = [*earlier, app.handler, later]
    app.log.debug("recorded")
    app.log.handlers = []
    assert [record.text for record in app.recorded()] == ["recorded"]


@pytest.mark.parametrize("form", ["%(process)d %(message)s", "%(process)d %(message)s%(relativeCreated).0s"])
def test_a_disabled_call_reads_no_patched_clock_or_process_id(make: Callable[..., App], form: str) -> None:
    app = make()
    app.handler.setFormatter(logging.Formatter(form))
    with mock.patch.multiple(time, time=app.see, time_ns=app.see), mock.patch.object(os, "getpid", app.see):
        app.log.debug("recorded")
    assert app.calls == []
    assert [record.text for record in app.recorded()] == [f"{os.getpid()} recorded"]


def test_an_adapter_or_level_check_of_the_application_runs_as_without_a_recorder(make: Callable[..., App]) -> None:
    app = make()
    adapter = logging.LoggerAdapter(app.log, {})
    derive(adapter, "process", app.see)
    adapter.debug("card")
    assert app.calls == [] and "overrides `process`" in app.clauses()
    derive(app.log, "isEnabledFor", lambda *_: not app.see())
    app.log.debug("card")
    assert (app.calls, app.recorded()) == (["seen"], [])


@pytest.mark.parametrize("name", ["_logRecordFactory", "_defaultFormatter"])
def test_nothing_is_recorded_without_a_private_name_of_logging(make: Callable[..., App], name: str) -> None:
    app = make()
    with mock.patch.dict(vars(logging)):
        del vars(logging)[name]
        app.log.debug("card")
    assert app.recorded() == [] and app.clauses()


def test_the_private_caches_of_logging_are_only_shortcuts(make: Callable[..., App]) -> None:
    app = make()
    app.log.manager = types.SimpleNamespace(disable=0)
    app.log._cache = collections.UserDict()
    app.log.debug("recorded")
    assert [record.text for record in app.recorded()] == ["recorded"]
    app.log.manager = logging.root.manager


def test_an_unrecorded_logger_causes_one_warning(make: Callable[..., App], tmp_path: Any) -> None:
    app, warnings = make(), []
    app.client.close()
    with logdrive.Client(f"file://{tmp_path}/app.log?recorder=debug", on_warning=warnings.append) as client:
        app.log.handlers = [logdrive.Handler(client)]
        app.log.addFilter(app.see)
        app.log.info("started")
        wait_until(lambda: (app.log.debug("card"), client.flush(), warnings)[-1], "it warns")
    [warning] = map(str, warnings)
    assert f"`{app.log.name}`, because it has a filter" in warning


def test_hooked_methods_behave_like_the_originals(make: Callable[..., App]) -> None:
    app = make(location=True)
    assert vars(logging.Logger)["debug"] is not ORIGINAL_METHODS["debug"]
    assert inspect.signature(logging.Logger.debug) == inspect.signature(ORIGINAL_METHODS["debug"])
    assert pickle.loads(pickle.dumps(app.log.debug)) == app.log.debug
    with pytest.raises(TypeError):
        app.log.debug()
    app.log.info(msg="enabled")
    with mock.patch.object(logging.Logger, "debug", autospec=True) as debug:
        app.log.debug("mocked")
    debug.assert_called_once_with(app.log, "mocked")
    [record] = app.recorded()
    assert record.attributes["code.function.name"] == "test_hooked_methods_behave_like_the_originals"


def test_the_explicit_form_hooks_nothing_and_records_guarded_calls(make: Callable[..., App]) -> None:
    app = make("&level=info")
    app.log.getChild("db").setLevel(logging.DEBUG)
    app.log.debug("still disabled")
    app.log.addFilter(app.see)
    wait_until(lambda: dict(vars(logging.Logger)) == ORIGINAL_METHODS, "the hooks are gone")
    if app.log.getChild("db").isEnabledFor(logging.DEBUG):
        app.log.getChild("db").debug("guarded %s", [1])
    assert app.client.take_records() == []
    assert [record.text for record in app.recorded()] == ["guarded [1]"]


def test_lowering_loguru_and_structlog_is_reported(programs: Programs) -> None:
    source = """
        import logging, types, loguru, structlog, logdrive, logdrive.loguru, logdrive.structlog
        from logdrive import _native
        from logdrive._levels import _loguru_levels, _structlog_levels
        from logdrive._levels._wanted import Wanted
        client, wanted = logdrive.Client("memory://?recorder=debug"), Wanted(_native.Rules([]), logging.DEBUG)
        structlog.configure(
            wrapper_class=structlog.make_filtering_bound_logger(logging.INFO),
            logger_factory=logdrive.structlog.LoggerFactory(client),
        )
        loguru.logger.add(logdrive.loguru.Sink(client), level="INFO")
        assert "lowered" in _structlog_levels.apply(wanted)
        while not (clause := _loguru_levels.apply(wanted)):
            pass
        assert "lowered" in clause
        structlog.configure([structlog.stdlib.filter_by_level], logger_factory=structlog.stdlib.LoggerFactory())
        assert "does not record" in _structlog_levels.apply(wanted)
        loguru.logger = types.SimpleNamespace()
        assert "keeps its levels" in _loguru_levels.apply(wanted)
    """
    programs.run(source)


@pytest.mark.parametrize("moment", ["import", "opening", "later"])
def test_our_thread_calls_nothing_that_a_test_patches(programs: Programs, moment: str) -> None:
    source = """
        import _thread, contextlib, logging, os, sys, threading, time
        from unittest import mock
        main, callers, patches = _thread.get_ident(), set(), contextlib.ExitStack()

        def spy(owner, name):
            original = getattr(owner, name)
            def call(*arguments, **keywords):
                if _thread.get_ident() != main:
                    callers.add(name)
                return original(*arguments, **keywords)
            patches.enter_context(mock.patch.object(owner, name, call))

        def patch_at(moment):
            if moment == sys.argv[1]:
                for owner in (time, os, logging, threading, logging.Logger):
                    for name, value in list(vars(owner).items()):
                        if callable(value) and not isinstance(value, type) and not name.startswith("_"):
                            spy(owner, name)
                spy(threading, "Event")

        patch_at("import")
        import logdrive
        from logdrive import _levels
        patch_at("opening")
        logging.root.addHandler(logdrive.Handler("memory://?recorder=debug"))
        patch_at("later")
        polls, update = threading.Semaphore(0), _levels._update_in_thread
        _levels._update_in_thread = lambda: (update(), polls.release())[0]
        assert polls.acquire(timeout=60) and polls.acquire(timeout=60)
        patches.close()
        print(*callers)
    """
    assert programs.run(source, moment) == "\n"


def test_a_record_in_a_span_has_no_attribute_of_ours(make: Callable[..., App]) -> None:
    from opentelemetry import trace

    from logdrive._base import _creation, _records

    app, records = make("&format=ecs"), []
    app.log.addFilter(records.append)
    app.log.info("outside")
    with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(1, 2, False))):
        app.log.info("inside")
        app.log.filters.clear()
        for _ in range(2000):
            app.log.info("forgotten")
    assert vars(records[0]).keys() == vars(records[1]).keys()
    assert _creation.recall("span", vars(records[1])) and len(_records.table) < 600
