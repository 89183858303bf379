"""`logdrive.accelerate` changes no record, and hides none from an observer.

Each scenario runs twice: accelerated, and as its twin with the original `logging`.
"""

import collections
import contextlib
import copy
import functools
import inspect
import io
import json
import logging
import logging.handlers
import pickle
import sys
import types
from unittest import mock

import pytest
from conftest import without_invalid_reports

import logdrive

NOW = 1_700_000_000.123456


@contextlib.contextmanager
def accelerated(is_on=True):
    with mock.patch.object(logging.Logger, "_log", logging.Logger._log):
        if is_on:
            logdrive.accelerate()
        yield


def native_clock(now):
    """The functions of a stopped clock. Calls are not accelerated with one that is Python code."""
    return {"time": float(now).conjugate, "time_ns": int(now * 1e9).conjugate}


class App:
    """A hierarchy of its own, because pytest has handlers on the root logger."""

    def __init__(self, url="memory://", **options):
        self.root = logging.RootLogger(logging.DEBUG)
        self.log = logging.Manager(self.root).getLogger("shop.cart")
        self.handler = logdrive.Handler(logdrive.Client(url), **options)
        self.root.addHandler(self.handler)
        self.seen = []
        self.patches = contextlib.ExitStack()

    def see(self, record):
        """Observes a record, and leaves a mark that must arrive."""
        self.seen.append((record.name, record.levelno, str(record.msg), record.filename, record.funcName))
        record.mark = len(self.seen)
        return True

    def wrap(self, owner, name):
        """Replaces a method with one that observes the records among its arguments and result."""
        original = getattr(owner, name)

        @functools.wraps(original)
        def method(*arguments, **keywords):
            result = original(*arguments, **keywords)
            self.seen.append(name)
            for value in (*arguments, result):
                if isinstance(value, logging.LogRecord):
                    self.see(value)
            return result

        self.patches.enter_context(mock.patch.object(owner, name, method))

    def add_handler(self, logger, level=logging.NOTSET):
        handler = logging.Handler(level)
        handler.emit = self.see
        logger.addHandler(handler)

    def records(self):
        return [(it.severity, it.text, list(it.attributes.items())) for it in self.handler.target.take_records()]


def records_created(work):
    count = 0

    def profile(frame, event, _):
        nonlocal count
        count += event == "call" and frame.f_code is logging.LogRecord.__init__.__code__

    sys.setprofile(profile)
    try:
        work()
    finally:
        sys.setprofile(None)
    return count


def is_accelerated(app):
    app.log.info("warm-up", extra={"a": 1})
    return records_created(lambda: app.log.info("order %d", 7, extra={"user": "ada"})) == 0


def use_factory(app):
    def factory(*arguments, **keywords):
        record = logging.LogRecord(*arguments, **keywords)
        app.see(record)
        return record

    app.patches.callback(logging.setLogRecordFactory, logging.getLogRecordFactory())
    logging.setLogRecordFactory(factory)


def use_formatter_subclass(app):
    class Custom(logging.Formatter):
        def format(self, record):
            return str(app.see(record))

    app.handler.setFormatter(Custom("%(message)s"))


def derive(name):
    def change(app):
        target = app.log if name in ("makeRecord", "callHandlers") else app.handler
        target.__class__ = type("Derived", (type(target),), {})
        app.wrap(type(target), name)

    return change


def patch_plain_formatter(find_owner):
    def change(app):
        app.handler.setFormatter(logging.Formatter("%(message)s"))
        app.wrap(find_owner(app.handler.formatter), "format")

    return change


def patch_null_handler(find_owner):
    def change(app):
        app.log.addHandler(logging.NullHandler())
        app.wrap(find_owner(app.log.handlers[0]), "handle")

    return change


def mask_on_assignment(app):
    def assign(record, name, value):
        object.__setattr__(record, name, str(value).upper() if name == "name" else value)

    app.patches.enter_context(mock.patch.object(logging.LogRecord, "__setattr__", assign))


def patch(owner, name):
    return lambda app: app.wrap(getattr(app, owner) if isinstance(owner, str) else owner, name)


OBSERVERS = {
    "a handler of the logger": lambda app: app.add_handler(app.log),
    "a handler of the root": lambda app: app.add_handler(app.root),
    "a handler for warnings": lambda app: app.add_handler(app.root, logging.WARNING),
    "a new logger in between": lambda app: app.add_handler(app.log.manager.getLogger("shop")),
    "the same handler twice": lambda app: app.log.addHandler(app.handler),
    "a filter of the logger": lambda app: app.log.addFilter(app.see),
    "a filter of the handler": lambda app: app.handler.addFilter(app.see),
    "a formatter that needs more": lambda app: app.handler.setFormatter(logging.Formatter("%(funcName)s %(message)s")),
    "a formatter subclass": use_formatter_subclass,
    "a patched formatter": patch_plain_formatter(lambda formatter: formatter),
    "a patched style": patch_plain_formatter(lambda formatter: formatter._style),
    "a patched NullHandler": patch_null_handler(lambda handler: handler),
    "a patched NullHandler class": patch_null_handler(type),
    "a record factory": use_factory,
    "a patch of LogRecord.__setattr__": mask_on_assignment,
    "the handler's level": lambda app: app.handler.setLevel(logging.WARNING),
    "a disabled logger": lambda app: setattr(app.log, "disabled", True),
    "no propagation": lambda app: (app.add_handler(app.log), setattr(app.log, "propagate", 0)),
    **{f"a subclass with {name}": derive(name) for name in ("makeRecord", "callHandlers", "handle", "emit")},
    **{
        f"a patch of {getattr(owner, '__name__', owner)}.{name}": patch(owner, name)
        for owners, names in [
            (("log", logging.Logger), ("_log", "makeRecord", "handle", "filter", "callHandlers")),
            (("handler", logdrive.Handler), ("handle", "filter", "emit", "format")),
            ((logging.Handler,), ("handle", "filter", "format")),
            ((logging.Filterer,), ("filter",)),
            ((logging.LogRecord,), ("__init__", "getMessage")),
            ((logging.Formatter,), ("format", "formatMessage")),
            ((logging.PercentStyle,), ("format", "_format")),
        ]
        for owner in owners
        for name in names
    },
}


def place_order(log):
    log.info("order %d", 7, extra={"user": "ada"})
    log.warning("slow")


def observed(observer, is_on, is_later):
    app = App()
    with contextlib.ExitStack() as stack:
        if is_later:
            stack.enter_context(accelerated(is_on))
            assert is_accelerated(app) is is_on
        stack.enter_context(app.patches)
        observer(app)
        if not is_later:
            stack.enter_context(accelerated(is_on))
        place_order(app.log)
    return app.records(), app.seen


@pytest.mark.parametrize("is_later", [False, True], ids=["earlier", "later"])
@pytest.mark.parametrize("name", OBSERVERS)
def test_an_observer_sees_and_changes_the_same(name, is_later):
    expected = observed(OBSERVERS[name], False, is_later)
    assert expected != observed(lambda app: None, False, is_later), "the observer has no effect"
    assert observed(OBSERVERS[name], True, is_later) == expected


def test_caplog_gets_its_records(caplog):
    log = logging.getLogger("accelerated")
    with accelerated(), mock.patch.object(log, "handlers", [logdrive.Handler("memory://")]):
        log.warning("order %d", 7)
    assert [(it.getMessage(), it.funcName) for it in caplog.records] == [("order 7", "test_caplog_gets_its_records")]


HARMLESS = {
    "a library's NullHandler": lambda app: app.log.addHandler(logging.NullHandler()),
    "a handler for higher levels": lambda app: app.add_handler(app.root, logging.ERROR),
    "a filter of the root": lambda app: app.root.addFilter(app.see),
    "the format of basicConfig": lambda app: app.handler.setFormatter(logging.Formatter("%(message)s")),
    "a logger subclass": lambda app: setattr(app.log, "__class__", type("Derived", (logging.Logger,), {})),
    "a second call": lambda app: logdrive.accelerate(),
}


@pytest.mark.parametrize("name", HARMLESS)
def test_calls_stay_accelerated_with(name):
    app = App()
    with accelerated():
        HARMLESS[name](app)
        assert is_accelerated(app)


def test_calls_are_accelerated_again_when_the_observer_is_gone():
    app = App()
    with accelerated():
        app.log.addFilter(app.see)
        assert not is_accelerated(app)
        app.log.removeFilter(app.see)
        assert is_accelerated(app)


class Unprintable:
    def __str__(self):
        raise RuntimeError("no text")


class Shouting(str):
    def __str__(self):
        return self.upper()


def log_everything(log):
    log.debug("plain, 100%")
    log.info("%s of %d, %r, %5.1f%%", "one", 2, "three", 4.25)
    log.info("%s %s %s %d %d %s %s", None, True, 0.1, True, 2.9, 2**70, Shouting("a"))
    log.info("%d%% of %s", -(2**63), "grüße \udc80\0")
    log.info("%d%s%s, %s", -(2**63), "grüße %d", 0, "")
    for template in ("%s%%", "%%%s", "%3d", "%r", "%x"):
        log.info(template, 10)
    for number in (0.0, -0.0, 0.05, 0.25, 0.999, 2.675, 1.005, 1 / 3, -2.5, 999999.9999996, 1e20, float("nan"), 7):
        log.info("%.1f %.2f %.6f %s", *[number] * 4)
    for argument in (True, None, 2.5, 2**64, Shouting("a"), "\udc80"):
        log.info("%s", argument)
    log.info("%(user)s", {"user": "ada"})
    log.info("%(user)s", types.MappingProxyType({"user": "ada"}))
    log.info("%s", {})
    log.info("%s", {"user": "ada"})
    log.info("%s", (1, 2))
    for message in (None, True, b"bytes", {"a": 1}, ValueError("an object"), Shouting("text")):
        log.warning(message)
    log.warning(Shouting("%%"), extra=None, exc_info=False, stack_info=False, stacklevel=2)
    log.error("extras", extra={"n": 1, "x": 0.5, "none": None, "list": [1, {"a": 2}], "extra": {"inner": 1}, "logger": "x"})
    log.error("names", extra={"logdrive.id": 1, 7: "number", "color_message": "hidden"})
    log.error("mapping", extra=collections.OrderedDict(a=1))
    log.critical("x" * 300_000)
    log.log(25, "custom level")
    log.error("failed", exc_info=ValueError("the cause"))
    log.exception("no exception")
    logging.LoggerAdapter(log, {"tenant": "acme"}).info("adapted %s", "call")
    for arguments in [("%d", "x"), ("%s", 1, 2), ("%s %s", 1), ("none", 1), ("%", 1), ("%s", Unprintable()), (Unprintable(),)]:
        log.info(*arguments)
    log.info("bad value", extra={"value": Unprintable()})
    for keywords, error in [({"extra": {"name": 1}}, KeyError), ({"extra": {"message": 1}}, KeyError), ({"a": 1}, TypeError)]:
        with pytest.raises(error):
            log.info("refused", **keywords)


@pytest.mark.parametrize(
    ("query", "options"),
    [
        ("format=text", {}),
        ("format=ecs&template=text", {}),
        ("format=otel&level=info", {}),
        ("format=otel&level=warn,shop=debug", {}),
        ("format=otel&level=warn,test_accelerate.py=debug", {}),
        ("format=otel&redact=user", {}),
        ("format=otel", {"location": True, "thread_name": True}),
        ("format=otel", {"location": True}),
        ("format=otel", {"extras": False}),
    ],
)
def test_the_output_and_the_errors_are_the_same(tmp_path, query, options):
    def run(is_on):
        path = tmp_path / f"{is_on}.log"
        app = App(f"file://{path}?name=shop&{query}", **options)
        app.handler.handleError = lambda record: app.seen.append((repr(sys.exc_info()[1]), record.lineno, record.funcName))
        clock = types.SimpleNamespace(**native_clock(NOW))
        with accelerated(is_on), mock.patch.object(logging, "time", clock):
            log_everything(app.log)
        instance = app.handler.target.stats()["instance"]
        assert app.handler.target.close()
        lines, invalid = without_invalid_reports(path.read_bytes().replace(instance.encode(), b"").splitlines())
        return lines, app.seen, invalid

    lines, errors, invalid = run(False)
    assert len(lines) > 15 and len(errors) >= 7 and (b"2023-11-14T22:13:20.123" in lines[0] or b"1700000000123456" in lines[0])
    # The calls that cannot be formatted. The records of the other errors are written.
    assert invalid == 7
    assert run(True) == (lines, errors, invalid)


def test_the_rate_limit_tells_call_sites_apart():
    app = App("memory://?site.rate_max=5/s")
    with accelerated():
        app.log.info("first")
        for _ in range(1000):
            app.log.info("noisy")
        app.log.info("quiet")
    texts = collections.Counter(text for _, text, _ in app.records())
    assert texts["noisy"] < 500 and texts["quiet"] == 1


def test_a_closed_handler_reopens(tmp_path):
    app = App()
    app.root.handlers = [logdrive.Handler(f"file://{tmp_path}/app.log", format="otel")]
    with accelerated():
        for text in ("before", "after"):
            app.log.info(text)
            app.root.handlers[0].close()
    assert [json.loads(line)["body"] for line in (tmp_path / "app.log").read_text().splitlines()] == ["before", "after"]


def test_the_method_can_still_be_inspected():
    log = logging.getLogger("inspected")
    function, method = logging.Logger._log, log._log
    with accelerated():
        assert inspect.signature(logging.Logger._log) == inspect.signature(function)
        assert inspect.signature(log._log) == inspect.signature(method)
        assert logging.Logger._log.__code__ is function.__code__
        assert (log._log.__name__, log._log.__self__) == ("_log", log)
        assert {log._log, copy.deepcopy(log._log), pickle.loads(pickle.dumps(log._log))} == {method}
        assert log._log != logging.root._log


def test_a_spy_with_autospec_gets_the_logger():
    app = App()
    with accelerated(), mock.patch.object(logging.Logger, "_log", autospec=True, side_effect=logging.Logger._log) as spy:
        app.log.info("order %d", 7)
    spy.assert_called_once_with(app.log, logging.INFO, "order %d", (7,))
    assert [text for _, text, _ in app.records()] == ["order 7"]


def test_the_usual_path_finds_the_caller():
    log, stream = logging.Logger("app"), io.StringIO()
    log.addHandler(logging.StreamHandler(stream))
    log.handlers[0].setFormatter(logging.Formatter("%(funcName)s"))

    def helper():
        log.info("x")
        log.info("x", stacklevel=2)

    with accelerated():
        helper()
    assert stream.getvalue().split() == ["helper", "test_the_usual_path_finds_the_caller"]


def test_the_span_is_kept_without_a_record(programs):
    source = """
        import logging, sys, types, logdrive
        context = types.SimpleNamespace(trace_id=1, span_id=2, is_valid=True)
        span = types.SimpleNamespace(get_span_context=lambda: context)
        sys.modules["opentelemetry"] = types.ModuleType("opentelemetry")
        sys.modules["opentelemetry.trace"] = types.SimpleNamespace(get_current_span=lambda: span)
        handler = logdrive.Handler("memory://?format=otel")
        logging.root.addHandler(handler)
        logging.warning("traced")
        logdrive.accelerate()
        logging.Logger.findCaller = None
        logging.warning("traced")
        usual, fast = handler.target.take_records()
        print(usual == fast, fast.attributes["span_id"])
    """
    assert programs.run(source) == "True 0000000000000002\n"
