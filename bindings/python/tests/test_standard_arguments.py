"""Changing only the class of a standard handler to `logdrive.Handler` keeps its behaviour."""

from __future__ import annotations

import contextlib
import datetime
import io
import logging
import logging.handlers
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from conftest import PATIENCE_SECONDS, Programs, Receiver
from loguru import logger as loguru_logger

import logdrive
from logdrive._handler import _standard_arguments
from logdrive.loguru import Sink
from logdrive.structlog import LoggerFactory

CALLS = """
logging.getLogger("shop").info("order for %s", "Zoë", extra={"user": "ada"})
try:
    raise KeyError("lost")
except KeyError as error:
    logging.error("failed", exc_info=error.with_traceback(None))
logging.debug("below the level")
"""
DICTIONARY = """
import logging.config, sys
logging.config.dictConfig({
    "version": 1,
    "formatters": {"short": {"format": "%%(levelname)s %%(message)s"}},
    "handlers": {"out": {"class": sys.argv[1], **%r}},
    "root": {"handlers": ["out"], "level": "INFO"},
})
"""
INI = """
import io, logging.config, sys
logging.config.fileConfig(io.StringIO(f'''
[loggers]
keys=root
[handlers]
keys=out
[formatters]
keys=
[logger_root]
level=INFO
handlers=out
[handler_out]
class={sys.argv[1]}
args=%s
'''))
"""
BASIC = """
import importlib, logging, pathlib, sys, logdrive
importlib.import_module(sys.argv[1]).basicConfig(level="INFO", %s)
"""
ROTATING = "logging.handlers.RotatingFileHandler"
TIMED = "logging.handlers.TimedRotatingFileHandler"


def outcome(folder: Path, source: str, argument: str) -> tuple[bytes, bytes, dict[str, bytes]]:
    """Returns a program's standard output, standard error and files."""
    folder.mkdir()
    (folder / "app.log").write_text("earlier\n")
    command = [sys.executable, "-X", "utf8", "-c", source + CALLS, argument]
    ended = subprocess.run(command, cwd=folder, capture_output=True, timeout=PATIENCE_SECONDS)
    assert ended.returncode == 0, ended.stderr.decode()
    return ended.stdout, ended.stderr, {it.name: it.read_bytes() for it in folder.glob("[!.]*")}


@contextlib.contextmanager
def logger_with(handler: logging.Handler) -> Iterator[logging.Logger]:
    logger = logging.Logger("shop")
    logger.addHandler(handler)
    with contextlib.closing(handler):
        yield logger


@pytest.mark.parametrize(
    ("standard", "source"),
    [
        ("logging.StreamHandler", DICTIONARY % {}),
        ("logging.StreamHandler", DICTIONARY % {"stream": "ext://sys.stdout", "formatter": "short"}),
        ("logging.StreamHandler", INI % "(sys.stdout,)"),
        ("logging.FileHandler", DICTIONARY % {"filename": "what? 100%41 #1.log "}),
        ("logging.FileHandler", DICTIONARY % {"filename": "/dev/stdout"}),
        ("logging.FileHandler", DICTIONARY % {"filename": "/dev/null"}),
        ("logging.FileHandler", INI % "('app.log', 'w', 'latin-1')"),
        ("logging.handlers.WatchedFileHandler", DICTIONARY % {"filename": "app.log", "formatter": "short"}),
        ("logging.FileHandler", INI % "('app.log', 'w', 'locale', True)"),
        ("logging.FileHandler", INI % "('new', 'x')"),
        (ROTATING, INI % "('app.log', 'w', 1e6, 5, 'latin-1')"),
        (TIMED, INI % "('new.log', 'midnight', 1, 5, 'latin-1', True)"),
    ],
    ids=lambda value: value.strip().splitlines()[-3].strip() if "\n" in value else value,
)
def test_a_configuration_needs_only_another_class(tmp_path: Path, standard: str, source: str) -> None:
    assert outcome(tmp_path / "ours", source, "logdrive.Handler") == outcome(tmp_path / "standard", source, standard)


@pytest.mark.parametrize(
    "arguments",
    [
        "filename='app.log'",
        "filename=pathlib.Path('app.log'), filemode='w', style='{', encoding='utf-8'",
        "handlers=[logging.FileHandler('app.log'), logging.StreamHandler()]",
        "handlers=[logdrive.Handler('app.log')], format='%(name)s %(message)s'",
    ],
)
def test_basic_config_needs_only_another_module(tmp_path: Path, arguments: str) -> None:
    source = BASIC % arguments
    assert outcome(tmp_path / "ours", source, "logdrive") == outcome(tmp_path / "standard", source, "logging")


def test_basic_config_sends_to_its_url_beside_given_handlers(programs: Programs, receiver: Receiver) -> None:
    source = """
        import logging, sys, logdrive
        logdrive.basicConfig(sys.argv[1], handlers=[logging.StreamHandler(sys.stdout)])
        logging.error("hello")
    """
    assert programs.run(source, receiver.url()) == "ERROR:root:hello\n"
    assert receiver.messages() == ["hello"]


def test_a_path_with_a_formatter_is_accelerated(programs: Programs, tmp_path: Path) -> None:
    source = "import sys, logdrive; logdrive.basicConfig(filename=sys.argv[1]); print(logdrive.why_not_accelerated())"
    assert programs.run(source, str(tmp_path / "app.log")) == "None\n"


@pytest.mark.parametrize("name", ["{}/12:30:45/train.log", "12:30:45/train.log", "./a:b@c.log", "{}/host:80"])
def test_a_path_may_look_like_a_part_of_a_url(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "12:30:45").mkdir()
    with logger_with(logdrive.Handler(name.format(tmp_path))) as logger:
        logger.error("hello")
    assert Path(name.format(tmp_path)).read_text() == "hello\n"


def test_a_small_size_limit_is_honoured(tmp_path: Path) -> None:
    with logger_with(logdrive.Handler(tmp_path / "app.log", maxBytes=100, backupCount=9)) as logger:
        for number in range(6):
            logger.error("%039d", number)
    assert [it.stat().st_size for it in tmp_path.glob("app.log*")] == [80] * 3


@pytest.mark.parametrize(
    ("arguments", "message"), [({"backupCount": 1}, "is not rotated"), ({"when": "D", "interval": 400}, "366 is used")]
)
def test_an_argument_that_is_honoured_in_part_causes_a_warning(tmp_path: Path, arguments: Any, message: str) -> None:
    with pytest.warns(logdrive.DeliveryWarning, match=message):
        logdrive.Handler(tmp_path / "app.log", **arguments).close()


def test_mode_x_refuses_a_file_and_delay_keeps_it_until_the_first_record(tmp_path: Path) -> None:
    path = tmp_path / "app.log"
    path.write_text("earlier\n")
    with pytest.raises(FileExistsError):
        logdrive.Handler(path, mode="x")
    with logger_with(logdrive.Handler(path, mode="w", delay=True)) as logger:
        assert path.read_text() == "earlier\n"
        logger.error("later")
    assert path.read_text() == "later\n"


@pytest.mark.parametrize("delay", [False, True])
def test_mode_w_erases_no_recovered_line_in_silence(programs: Programs, tmp_path: Path, delay: bool) -> None:
    source = f"""
        import logging, os, sys, logdrive
        logging.root.addHandler(logdrive.Handler(sys.argv[1], mode="w", delay={delay}, direct_writes=False, linger="10s"))
        logging.warning(sys.argv[2])
        if sys.argv[2] == "killed":
            os._exit(0)
    """
    path = tmp_path / "app.log"
    programs.run(source, str(path), "killed")
    assert path.read_text() == ""
    _, warned = programs.start(source, str(path), "next", stderr=subprocess.PIPE).communicate(timeout=PATIENCE_SECONDS)
    assert (path.read_text(), "has erased 1" in warned) == (("next\n", True) if delay else ("killed\nnext\n", False))


@pytest.mark.parametrize("force", [False, True])
def test_a_second_basic_config_warns_unless_it_is_forced(programs: Programs, tmp_path: Path, force: bool) -> None:
    source = f"""
        import sys, logdrive
        logdrive.basicConfig(filename=sys.argv[1])
        logdrive.basicConfig(force={force})
    """
    program = programs.start(source, str(tmp_path / "app.log"), stderr=subprocess.PIPE)
    assert ("program.py:4 has replaced" in program.communicate(timeout=PATIENCE_SECONDS)[1]) is not force


def test_the_second_argument_is_still_the_level(tmp_path: Path) -> None:
    for target in (tmp_path / "app.log", "memory://"):
        with contextlib.closing(logdrive.Handler(target, "WARNING")) as handler:
            assert handler.level == logging.WARNING


def test_wrong_options_do_not_empty_the_file(tmp_path: Path) -> None:
    path = tmp_path / "app.log"
    path.write_text("earlier\n")
    with pytest.raises(logdrive.ConfigurationError):
        logdrive.Handler(path, mode="w", lingr="5ms")
    assert path.read_text() == "earlier\n"


@pytest.mark.filterwarnings("ignore:.*is used literally")
@pytest.mark.parametrize(
    ("name", "backups", "size_bytes"), [("100%d.log", 2, 2000), ("{a}.log", 2, 2000), ("a.log", 0, 2000), ("a.log", 2, 0)]
)
def test_rotation_by_size_keeps_the_same_lines(tmp_path: Path, name: str, backups: int, size_bytes: int) -> None:
    kept = []
    for kind in (logging.handlers.RotatingFileHandler, logdrive.Handler):
        folder = tmp_path / kind.__name__
        folder.mkdir()
        with logger_with(kind(folder / name, maxBytes=size_bytes, backupCount=backups)) as logger:
            for number in range(30):
                logger.error("%0299d", number)
        files = list(folder.glob("[!.]*"))
        assert all(it.name.startswith(name) for it in files)
        kept.append(sorted(it.read_text() for it in files))
    assert kept[0] == kept[1]


@pytest.mark.parametrize("when", ["S", "m", "H", "D", "midnight", "W0"])
def test_rotation_by_time_gives_the_standard_names(tmp_path: Path, when: str) -> None:
    path = tmp_path / "app.log"
    path.write_text("earlier\n")
    # A week of W0 begins on such a Tuesday.
    written = datetime.datetime(2024, 1, 2, 3, 4, 5, tzinfo=datetime.timezone.utc)
    os.utime(path, (written.timestamp(), written.timestamp()))
    with contextlib.closing(logging.handlers.TimedRotatingFileHandler(path, when, delay=True)) as standard:
        rotated = tmp_path / f"app.log.{written.strftime(standard.suffix)}"
    with logger_with(logdrive.Handler(path, when=when, utc=True)) as logger:
        logger.error("later")
    assert (rotated.read_text(), path.read_text()) == ("earlier\n", "later\n")


@pytest.mark.parametrize("at_time", [None, datetime.time(2, 30, 15)])
@pytest.mark.parametrize("when", ["midnight", "W0", "W3", "W6"])
def test_rotation_by_time_begins_when_the_standard_one_does(tmp_path: Path, when: str, at_time: Any) -> None:
    arguments = {"filename": tmp_path / "app.log", "when": when, "atTime": at_time, "utc": True}
    with contextlib.closing(logging.handlers.TimedRotatingFileHandler(**arguments)) as standard:
        start = datetime.datetime.fromtimestamp(standard.computeRollover(1_700_000_000), datetime.timezone.utc)
    expected = start.strftime("%H:%M:%S" if when == "midnight" else "%a %H:%M:%S").lower()
    assert _standard_arguments.translate(None, arguments).options["rotate_at"] == expected


def test_another_destination_wins_over_the_stream_that_jupyter_merges(tmp_path: Path) -> None:
    stream = io.StringIO()
    handler = logdrive.Handler("memory://", stream=stream)
    with logger_with(handler) as logger:
        logger.error("hello")
        assert [it.text for it in handler.target.take_records()] == ["hello"]
    with logger_with(logdrive.Handler(filename=tmp_path / "app.log", stream=stream)) as logger:
        logger.error("hello")
    assert (stream.getvalue(), (tmp_path / "app.log").read_text()) == ("", "hello\n")


def test_any_text_stream_gets_the_lines_without_secrets() -> None:
    stream = io.StringIO()
    handler = logdrive.Handler(stream=stream, redact="password")
    handler.setFormatter(logging.Formatter("%(message)s %(password)s"))
    with logger_with(handler) as logger:
        logger.error("login with hunter2", extra={"password": "hunter2"})
    assert stream.getvalue() == "login with [REDACTED] [REDACTED]\n"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"mode": "ab"}, "mode='ab' is not supported; use"),
        ({"when": "W7"}, "when='W7' is not supported; use"),
        ({"when": "D", "interval": 0}, "interval=0 is not supported; use"),
        ({"atTime": "02:30"}, "atTime='02:30' is not a datetime.time"),
        ({"target": "memory://"}, "`filename` and the URL"),
        ({"filename": None, "target": "memory://", "maxBytes": 4096}, "`maxBytes` needs a path"),
        ({"filename": None, "stream": "sys.stdout"}, "use ext://sys.stdout"),
    ],
)
def test_an_argument_that_cannot_be_honoured_is_named(tmp_path: Path, arguments: dict[str, Any], message: str) -> None:
    with pytest.raises(logdrive.ConfigurationError, match=message):
        logdrive.Handler(**{"filename": tmp_path / "app.log", **arguments})
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    "text", ["shop.invalid:9092", "shop.invalid/logs", "${LOG.URL}", "app.log?name=shop", "ada:secret@shop.invalid"]
)
def test_a_mistyped_url_does_not_become_a_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(logdrive.ConfigurationError):
        logdrive.Handler(text)


@pytest.mark.parametrize("text", ["logs/app.log", "./logs/app", "{}/logs/app"])
def test_the_directory_of_a_path_is_created(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    monkeypatch.chdir(tmp_path)
    path = text.format(tmp_path)
    with contextlib.closing(logdrive.Handler(path, when="midnight")) as handler:
        handler.handle(logging.makeLogRecord({"msg": "started", "levelno": logging.INFO, "name": "shop"}))
    assert "started" in Path(path).read_text()


def test_the_adapters_of_structlog_and_loguru_write_in_the_call(tmp_path: Path) -> None:
    path = tmp_path / "app.log"
    factory = LoggerFactory(f"file://{path}", linger="10s")
    with contextlib.closing(factory.target):
        factory().info("structlog")
        assert path.read_text() == "structlog\n"
    stream = io.StringIO()
    sinks = [loguru_logger.add(it, format="{message}") for it in (Sink(path, linger="10s"), Sink(stream))]
    try:
        loguru_logger.info("loguru")
        assert (path.read_text(), stream.getvalue()) == ("structlog\nloguru\n", "loguru\n")
    finally:
        for sink in sinks:
            loguru_logger.remove(sink)


def test_without_the_native_module_the_file_stays_as_it_is(tmp_path: Path) -> None:
    source = "import sys; sys.modules['logdrive._native'] = None\n" + BASIC % "filename='app.log', filemode='w', fail_fast=False"
    source += "logdrive.Handler('app.log', 'a', 4096, 3, fail_fast=False)\n"
    source += "try: logdrive.basicConfig(filename='app.log', filemode='w')\nexcept logdrive.UnavailableError: print('raised')\n"
    output, printed, files = outcome(tmp_path / "ours", source, "logdrive")
    assert output == b"raised\n"
    assert "INFO order for Zoë" in printed.decode()
    assert files == {"app.log": b"earlier\n"}
