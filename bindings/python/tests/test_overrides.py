"""What an application hides from `logging.StreamHandler` is also hidden from `logdrive.Handler`."""

import contextlib
import functools
import io
import logging
import sys
from unittest import mock

import pytest

import logdrive

SECRET = "4111"


def dropping(original):
    @functools.wraps(original)
    def method(self, record):
        is_hidden = isinstance(self, logging.Handler) and SECRET in record.getMessage()
        return not is_hidden and original(self, record)

    return method


def masking(original):
    @functools.wraps(original)
    def method(self, *arguments):
        return original(self, *arguments).replace(SECRET, "****")

    return method


HANDLER_METHODS = {"handle": dropping, "filter": dropping, "emit": dropping, "format": masking}


def written(handler):
    """Logs the secret in each part of a record, and returns everything that the handler wrote."""
    logger = logging.Logger("app")
    logger.addHandler(handler)
    logger.info("order placed")
    logger.info(f"card {SECRET}")
    logger.info("card %s", SECRET)
    if isinstance(handler, logdrive.Handler):
        return [record.text for record in handler.target.take_records()]
    return handler.stream.getvalue().splitlines()


def handlers(derive=lambda base: base):
    return derive(logging.StreamHandler)(io.StringIO()), derive(logdrive.Handler)("memory://")


def assert_same_and_hidden(twin, ours):
    expected = written(twin)
    assert expected[0] == "order placed" and SECRET not in str(expected)
    assert written(ours) == expected


@pytest.mark.parametrize("name", HANDLER_METHODS)
def test_a_subclass_or_mixin(name):
    def derive(base):
        mixin = type("Mixin", (), {name: HANDLER_METHODS[name](getattr(base, name))})
        return type("Derived", (mixin, base), {})

    assert_same_and_hidden(*handlers(derive))


@pytest.mark.parametrize("name", ["handle", "filter", "format"])
def test_a_base_after_the_handler(name):
    mixin = type("Mixin", (logging.Handler,), {name: HANDLER_METHODS[name](getattr(logging.Handler, name))})
    assert_same_and_hidden(*handlers(lambda base: type("Derived", (base, mixin), {})))


@pytest.mark.parametrize("name", HANDLER_METHODS)
@pytest.mark.parametrize("is_on_class", [False, True])
def test_a_patch_of_a_handler_that_has_logged(name, is_on_class):
    twin, ours = handlers()
    before = written(ours)
    with contextlib.ExitStack() as patches:
        for handler in (twin, ours):
            method = HANDLER_METHODS[name](getattr(type(handler), name))
            if is_on_class:
                patches.enter_context(mock.patch.object(type(handler), name, method))
            else:
                patches.enter_context(mock.patch.object(handler, name, method.__get__(handler)))
        assert_same_and_hidden(twin, ours)
    assert written(ours) == before


class MaskingFormatter(logging.Formatter):
    format = masking(logging.Formatter.format)


PATCHES = {
    "Handler.handle": dropping(logging.Handler.handle),
    "Handler.filter": dropping(logging.Handler.filter),
    "Filterer.filter": dropping(logging.Filterer.filter),
    "Handler.format": masking(logging.Handler.format),
    "Formatter.format": masking(logging.Formatter.format),
    "Formatter.formatMessage": masking(logging.Formatter.formatMessage),
    "PercentStyle.format": masking(logging.PercentStyle.format),
    "LogRecord.getMessage": masking(logging.LogRecord.getMessage),
    "_defaultFormatter": MaskingFormatter(),
    "_defaultFormatter.format": MaskingFormatter().format,
}


@pytest.mark.parametrize("path", PATCHES)
def test_a_patch_of_the_logging_module(path):
    earlier = handlers()
    with mock.patch(f"logging.{path}", PATCHES[path]):
        assert_same_and_hidden(*earlier)
        assert_same_and_hidden(*handlers())


@pytest.mark.parametrize("name", ["format", "formatException"])
@pytest.mark.parametrize("formatter", [None, logging.Formatter("%(message)s")])
def test_a_patched_formatter_class_hides_extras_and_exception_details(name, formatter):
    handler = logdrive.Handler("memory://")
    handler.setFormatter(formatter)
    logger = logging.Logger("app")
    logger.addHandler(handler)
    with mock.patch.object(logging.Formatter, name, masking(getattr(logging.Formatter, name))):
        logger.error("failed", exc_info=ValueError(SECRET), extra={"card": SECRET})
    [record] = handler.target.take_records()
    assert (record.text, record.attributes) == ("failed\nValueError: ****", {"logger": "app"})


def test_a_patch_before_the_import(programs):
    source = """
        import functools, logging
        original = logging.Formatter.format
        logging.Formatter.format = functools.wraps(original)(lambda self, record: "masked")
        import logdrive
        handler = logdrive.Handler("memory://")
        logging.root.addHandler(handler)
        logging.error("secret", extra={"card": 1})
        logging.Formatter.format = original
        logging.error("public", extra={"card": 2})
        print([(record.text, record.attributes.get("card")) for record in handler.target.take_records()])
    """
    assert programs.run(source) == "[('masked', None), ('public', '2')]\n"


def test_a_message_or_record_that_masks_itself():
    class Secret(str):
        def __str__(self):
            return "****"

    handler = logdrive.Handler("memory://")
    handler.handle(logging.makeLogRecord({"name": "app", "levelno": 20, "msg": Secret(SECRET)}))
    handler.handle(logging.makeLogRecord({"name": "app", "levelno": 20, "msg": SECRET, "getMessage": lambda: "****"}))
    assert [(it.text, it.attributes) for it in handler.target.take_records()] == [("****", {"logger": "app"})] * 2


def test_a_subclass_that_overrides_nothing_keeps_the_fast_path():
    class Derived(logdrive.Handler):
        pass

    handler = Derived("memory://")
    record = logging.makeLogRecord({"levelno": 20, "msg": "plain"})
    calls = []
    sys.setprofile(lambda frame, event, _: event == "call" and calls.append(frame.f_code.co_name))
    handler.handle(record)
    sys.setprofile(None)
    assert "emit" not in calls and len(handler.target.take_records()) == 1
