"""A translated format writes the bytes of `logging.FileHandler`, with and without `accelerate`."""

from __future__ import annotations

import contextlib
import logging
import os
import random
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from conftest import Programs, Receiver, without_invalid_reports
from test_accelerate import Shouting, accelerated, native_clock, records_created

import logdrive

USUAL = "%(asctime)s %(levelname)-8s %(name)s: %(message)s"
TEXTS = "message asctime name levelname pathname filename module funcName threadName processName user".split()
INTEGERS = "levelno lineno process thread count".split()
FLOATS = ["msecs", "created"]
CONSTANTS = ["", " ", " - ", "[", "é€😀", "\t", "\x1b[0m", "\n", "%", "$", "{", "}"]
DATES = [None, "%Y-%m-%d %H:%M:%S", "%d/%b/%Y:%H:%M:%S %z", "%a %e %Z é", "%s"]
VALUES = ["", "ada", "é€😀 wide", "x" * 70, "a\nb", "\udc80", Shouting("a"), 0, -7, 2**70, True, None, 2.5, -0.5, [1]]


def placeholder(generator: random.Random, style: str) -> str:
    name = generator.choice([*TEXTS, *INTEGERS, *FLOATS])
    width, precision = generator.choice(["", "", "3", "12"]), generator.choice(["", "", ".0", ".3", ".20"])
    if style == "$":
        return f"${{{name}}}"
    if style == "%":
        kinds = "sssra" if name in TEXTS else "dddsif" + "x" * (name in INTEGERS)
        return f"%({name}){generator.choice(['', '', '-', '0', '-0', '+'])}{width}{precision}{generator.choice(kinds)}"
    align = generator.choice(["", "", "<", ">", "^", "*<", "0"])
    if name in INTEGERS:
        return f"{{{name}:{align}{width}{generator.choice(['', '', 'd', ','])}}}"
    kind = generator.choice(["", "f"] if name in FLOATS else ["", "s"])
    return f"{{{name}{generator.choice(['', '', '!r']) * (name in TEXTS)}:{align}{width}{precision}{kind}}}"


def generate_formatter(generator: random.Random) -> logging.Formatter:
    style = generator.choice("%%{{$")
    parts = []
    for _ in range(generator.randint(1, 6)):
        constant = generator.choice(CONSTANTS)
        parts += [constant * (2 if constant and constant in style.replace("{", "{}") else 1), placeholder(generator, style)]
    defaults = generator.choice([None, {"user": "nobody", "count": 0}])
    formatter = logging.Formatter("".join(parts), generator.choice(DATES), style, validate=False, defaults=defaults)
    if generator.random() < 0.3:
        formatter.converter = time.gmtime
    if generator.random() < 0.3:
        formatter.default_msec_format = generator.choice([None, "%s.%03dZ"])
    return formatter


def log_generated(log: logging.Logger, generator: random.Random) -> None:
    for _ in range(8):
        fraction = generator.choice([0, 0.0009999, 0.9999998, generator.random()])
        now = generator.choice([1_700_000_000, 1_711_846_799, 1_711_846_800]) + fraction
        call = generator.choice([(generator.choice(VALUES),), ("%s of %.2f", generator.choice(VALUES), generator.random())])
        extra = {"user": generator.choice(VALUES), "count": generator.choice(VALUES[7:])}
        rare = generator.choice([{}] * 8 + [{"extra": None}, {"exc_info": ValueError("a\nb")}, {"stacklevel": 2}])
        with mock.patch.multiple(time, **native_clock(now)):
            log.log(generator.choice([10, 20, 30, 40, 50, 25]), *call, **{"extra": extra, **rare})


@pytest.fixture
def berlin() -> Iterator[None]:
    with mock.patch.dict(os.environ, TZ="CET-1CEST,M3.5.0,M10.5.0/3"):
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize("query", ["", "redact=password", "destination.copy=file://{folder}/copy.log&destination.copy.format=json"])
@pytest.mark.parametrize("is_accelerated", [False, True])
def test_generated_formats_and_records(tmp_path: Path, berlin: None, is_accelerated: bool, query: str) -> None:
    def write(handler: logging.Handler, seed: int) -> tuple[logging.Logger, list[int]]:
        generator, errors = random.Random(seed), []
        log = logging.Logger(generator.choice(["shop", "é.a.long.name.of.a.logger"]))
        handler.setFormatter(generate_formatter(generator))
        handler.terminator = generator.choice(["\n", "\n", "\r\n", " <end>\n"])
        handler.handleError = lambda record: errors.append(record.levelno)
        log.handlers = [handler]
        log_generated(log, generator)
        return log, errors

    own = logging.FileHandler(tmp_path / "own.log", encoding="utf-8", errors="backslashreplace")
    error_count = 0
    with logdrive.Client(f"file://{tmp_path}/app.log?{query.format(folder=tmp_path)}") as client, accelerated(is_accelerated):
        for seed in range(150):
            (_, expected), (log, errors) = (write(handler, seed) for handler in (own, logdrive.Handler(client)))
            assert errors == expected, seed
            error_count += len(errors)
            assert not is_accelerated or logdrive.why_not_accelerated(log) is None, seed
    own.close()

    lines, invalid = without_invalid_reports((tmp_path / "app.log").read_bytes().split(b"\n"))
    assert lines == (tmp_path / "own.log").read_bytes().split(b"\n")
    assert invalid == error_count


class Pair:
    """A logger with logdrive's handler, and its twin with a `FileHandler`."""

    def __init__(self, folder: Path, **options: Any) -> None:
        self.folder = folder
        self.patches = contextlib.ExitStack()
        self.handlers = [logdrive.Handler(f"file://{folder}/app.log", **options), logging.FileHandler(folder / "own.log")]
        self.loggers = [logging.Logger("shop"), logging.Logger("shop")]
        self.formatter = logging.Formatter(USUAL + " %(user)s", defaults={"user": "nobody"})
        for log, handler in zip(self.loggers, self.handlers, strict=True):
            handler.setFormatter(self.formatter)
            log.addHandler(handler)

    def patch(self, owner: object, name: str, value: object) -> None:
        self.patches.enter_context(mock.patch.object(owner, name, value))

    def log(self) -> None:
        with mock.patch.multiple(time, **native_clock(1_700_000_000.5)):
            for log in self.loggers:
                log.info("card %d", 4111)

    def lines(self) -> list[list[str]]:
        for handler in self.handlers:
            handler.close()
        return [(self.folder / name).read_text().splitlines() for name in ("app.log", "own.log")]


def change_zone(pair: Pair) -> None:
    pair.patches.callback(time.tzset)
    pair.patches.enter_context(mock.patch.dict(os.environ, TZ="XYZ-5"))
    time.tzset()


def rename_level(pair: Pair) -> None:
    pair.patches.callback(logging.addLevelName, logging.INFO, "INFO")
    logging.addLevelName(logging.INFO, "NOTE")


def masked(*_: object) -> str:
    return "****"


CHANGES: dict[str, Callable[[Pair], object]] = {
    "another formatter": lambda pair: [it.setFormatter(logging.Formatter("%(name)s")) for it in pair.handlers],
    "a subclass": lambda pair: setattr(pair.formatter, "__class__", type("Masking", (logging.Formatter,), {"format": masked})),
    "the pattern": lambda pair: pair.patch(pair.formatter._style, "_fmt", "%(name)s"),
    "the style": lambda pair: pair.patch(pair.formatter, "_style", logging.StrFormatStyle("{name}")),
    "a default": lambda pair: pair.formatter._style._defaults.update(user="ada"),
    "the date": lambda pair: pair.patch(pair.formatter, "datefmt", "%Y"),
    "the terminator": lambda pair: [pair.patch(it, "terminator", ";\n") for it in pair.handlers],
    "a converter": lambda pair: pair.patch(pair.formatter, "converter", lambda _: time.gmtime(0)),
    "all converters": lambda pair: pair.patch(logging.Formatter, "converter", lambda *_: time.gmtime(0)),
    "the time format": lambda pair: pair.patch(logging.Formatter, "default_time_format", "%H"),
    "the milliseconds": lambda pair: pair.patch(logging.Formatter, "default_msec_format", "%s.%d"),
    "strftime": lambda pair: pair.patch(time, "strftime", masked),
    "the time zone": change_zone,
    "a level name": rename_level,
    "getLevelName": lambda pair: pair.patch(logging, "getLevelName", masked),
    "getMessage": lambda pair: pair.patch(logging.LogRecord, "getMessage", masked),
    **{
        f"{name} of {owner}": lambda pair, owner=owner, name=name: pair.patch(eval(owner, {"pair": pair, **globals()}), name, masked)
        for owners, names in [
            (("pair.formatter", "logging.Formatter"), ("format", "formatMessage", "formatTime")),
            (("pair.formatter._style", "logging.PercentStyle"), ("format", "_format")),
        ]
        for owner in owners
        for name in names
    },
}


@pytest.mark.parametrize("is_accelerated", [False, True])
@pytest.mark.parametrize("name", CHANGES)
def test_a_later_change_applies_at_once(tmp_path: Path, name: str, is_accelerated: bool) -> None:
    pair = Pair(tmp_path)
    with accelerated(is_accelerated), pair.patches:
        pair.log()
        CHANGES[name](pair)
        pair.log()
    ours, own = pair.lines()
    assert ours == own and own[0] != own[1]


@pytest.mark.parametrize("options", [{}, {"redact": "password"}, {"level": "error"}])
@pytest.mark.parametrize("call", [("plain",), ("é %d", 1), ("%(password)s", {"password": "x"})])
def test_a_record_keeps_what_the_formatter_sets(tmp_path: Path, options: dict[str, str], call: tuple[Any, ...]) -> None:
    with logdrive.Client(f"file://{tmp_path}/app.log", **options) as client:
        handler, formatter = logdrive.Handler(client), logging.Formatter(USUAL)
        handler.setFormatter(formatter)
        record = logging.LogRecord("shop", logging.INFO, "", 0, call[0], call[1:], None)
        handler.handle(record)
    assert (record.message, record.asctime) == (record.getMessage(), formatter.formatTime(record))


@pytest.mark.parametrize("level", [None, 25.5, "high"])
def test_a_record_without_an_integer_level_is_written(tmp_path: Path, level: object) -> None:
    pair = Pair(tmp_path)
    record = logging.makeLogRecord({"msg": "remote", "levelno": level})
    for handler in pair.handlers:
        handler.handle(record)
    ours, own = pair.lines()
    assert ours == own != []


@pytest.mark.parametrize(
    ("owner", "name", "value"),
    [(logging, "_srcfile", None), (logging, "currentframe", lambda: None), (os, "getpid", lambda: 7)],
)
def test_a_patch_applies_to_accelerated_calls_while_it_lasts(tmp_path: Path, owner: object, name: str, value: object) -> None:
    pair = Pair(tmp_path)
    pair.formatter._style._fmt = "%(process)d %(filename)s %(funcName)s"
    with accelerated():
        for patch in (mock.patch.object(owner, name, value), contextlib.nullcontext()) * 2:
            with patch:
                pair.log()
        assert logdrive.why_not_accelerated(pair.loggers[0]) is None
    ours, own = pair.lines()
    assert ours == own and own[0] != own[1]


@pytest.mark.parametrize("now", ["100", "100.5", "-1.0"])
def test_an_enabled_call_reads_a_patched_clock_once(programs: Programs, now: str) -> None:
    source = f"""
        import logging, time, logdrive
        from unittest import mock
        logging.root.addHandler(logdrive.Handler("memory://"))
        logdrive.accelerate()
        clock = mock.Mock(return_value={now})
        with mock.patch.multiple(time, time=clock, time_ns=clock):
            logging.warning("first", extra=dict(a=1))
        print(clock.call_count)
    """
    assert programs.run(source) == "1\n"


def test_a_formatter_without_its_private_names_is_called(tmp_path: Path) -> None:
    pair = Pair(tmp_path)
    pair.formatter._style = mock.Mock(spec=["format", "usesTime"], format=masked)
    pair.log()
    assert pair.lines() == [["****"]] * 2


def calls_of_formatters(work: Callable[[], object]) -> int:
    calls = []
    sys.setprofile(lambda frame, event, _: calls.append(event == "call" and frame.f_code is logging.Formatter.format.__code__))
    try:
        work()
    finally:
        sys.setprofile(None)
    return sum(calls)


@pytest.mark.parametrize("options", [{}, {"redact": "password"}, {"encoding": "utf8"}, {"recorder": "debug"}, {"site_rate_max": "99/s"}])
def test_the_usual_set_ups_need_neither_formatter_nor_record(tmp_path: Path, options: dict[str, str]) -> None:
    log = logging.Logger("shop", logging.INFO)
    for name in ("a", "b"):
        log.addHandler(logdrive.Handler(f"file://{tmp_path}/{name}.log", **options))
        log.handlers[-1].setFormatter(logging.Formatter("%(module)s:%(lineno)d " + USUAL))

    def work() -> None:
        log.debug("recorded")
        log.info("login with %s", "sesame", extra={"password": "sesame"})

    work()
    assert calls_of_formatters(work) == 0
    with accelerated():
        work()
        assert records_created(work) == 0
        log.info("%(password)s", {"password": "sesame"})
    for name, handler in zip("ab", log.handlers, strict=True):
        handler.close()
        written = (tmp_path / f"{name}.log").read_text()
        assert written.count("test_translation:") == 5 and written.count("sesame") == (0 if "redact" in options else 5)


def test_a_filter_sees_the_record_before_it_is_translated(tmp_path: Path) -> None:
    pair = Pair(tmp_path)
    for handler in pair.handlers:
        handler.addFilter(lambda record: vars(record).update(args=(0,), user="ada") or True)
    assert calls_of_formatters(pair.log) == 1
    ours, own = pair.lines()
    assert ours == own and own[0].endswith("card 0 ada")


def test_a_format_does_not_show_a_redacted_extra(tmp_path: Path) -> None:
    pair = Pair(tmp_path, redact="user")
    with accelerated():
        pair.loggers[0].info("login", extra={"user": "x"})
    assert pair.lines()[0][0].endswith("login [REDACTED]")


def test_the_reason_for_the_usual_path_is_told_and_warned_of_once(programs: Programs) -> None:
    source = """
        import logging, warnings, logdrive
        why = logdrive.why_not_accelerated
        assert "not in effect" in why()
        with warnings.catch_warnings(record=True) as issued:
            warnings.simplefilter("always")
            logdrive.accelerate()
            assert "no logdrive.Handler" in why("shop") and not issued
            handler, other = logdrive.Handler("memory://"), logging.Handler()
            other.emit = id
            logging.root.handlers = [handler, other]
            logging.warning("first")
            logdrive.accelerate()
        [warning] = issued
        assert "a Handler also gets its records" in str(warning.message)
        other.setLevel(logging.ERROR)
        assert why() is None and why(level=logging.ERROR)
        handler.setFormatter(logging.Formatter("%(relativeCreated)d"))
        assert why(logging.root) == "its format shows `relativeCreated`"
    """
    programs.run(source)


def test_basic_config_formats_the_console_and_sends_attributes(programs: Programs, receiver: Receiver) -> None:
    source = """
        import logging, os, sys, logdrive
        os.dup2(1, 2)
        logdrive.basicConfig("memory://")
        logdrive.basicConfig(sys.argv[1], level="INFO", format="%(levelname)s %(message)s", redact="password")
        assert len(logging.root.handlers) == 1 and logdrive.why_not_accelerated("shop") is None
        logging.debug("hidden")
        logging.info("order %d password=sesame", 7, extra={"user": "ada"})
        logging.error("failed", exc_info=ValueError("cause"))
    """
    assert programs.run(source, receiver.url()) == "INFO order 7 password=[REDACTED]\nERROR failed\nValueError: cause\n"
    order, failed = receiver.records()
    assert (order["value"], order["attributes"]) == ("order 7 password=[REDACTED]", {"logger": "root", "user": "ada"})
    assert (failed["value"], failed["attributes"]["exception.message"]) == ("failed", "cause")


@pytest.mark.parametrize("url", ["None", "'stdout://'"])
def test_basic_config_has_one_console(programs: Programs, url: str) -> None:
    source = f"""
        import logging, os, logdrive
        os.dup2(1, 2)
        logdrive.basicConfig({url}, format="{{message}}", style="{{")
        logging.warning("once")
    """
    assert programs.run(source) == "once\n"


@pytest.mark.parametrize("url", ["None", "'memory://'"])
@pytest.mark.parametrize(("name", "stream"), [("stdout", "sys.stdout"), ("stderr", "None")])
def test_basic_config_follows_a_redirected_stream(programs: Programs, url: str, name: str, stream: str) -> None:
    source = f"""
        import contextlib, io, logging, sys, logdrive
        with contextlib.redirect_{name}(io.StringIO()) as console:
            for _ in range(2):
                logdrive.basicConfig({url}, format="%(message)s", stream={stream}, redact="password")
            logging.warning("a %s password=open", "sesame", extra=dict(password="sesame"))
        print(repr(console.getvalue()))
    """
    assert programs.run(source) == "'a [REDACTED] password=[REDACTED]\\n'\n"


def test_the_import_loads_no_large_module(programs: Programs) -> None:
    source = """
        import logging, sys
        before = set(sys.modules)
        import logdrive
        print(*set(sys.modules) - before)
    """
    loaded = programs.run(source).split()
    others = {name for name in loaded if not name.startswith(("logdrive", "_"))}
    assert others <= {"atexit", "contextlib", "contextvars", "gc", "select"}


@pytest.mark.parametrize(
    "set_up",
    [
        "logging.root.addHandler(logdrive.Handler(sys.stdout))",
        "logdrive.basicConfig(format='%(message)s', stream=sys.stdout)",
        "logdrive.basicConfig('stdout://?format=json&recorder=debug&redact=card')",
    ],
)
def test_a_handler_needs_no_later_import(programs: Programs, set_up: str) -> None:
    source = f"""
        import logging, sys, logdrive
        # As after chroot, no module can be found.
        sys.meta_path.clear()
        {set_up}
        logging.error("order %d", 7, extra=dict(card=1234))
    """
    assert "order 7" in programs.run(source)
