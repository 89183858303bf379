"""Level directives, and `logdrive level` against `logging`."""

import logging
import os
import subprocess
import sys
import textwrap

import pytest
from conftest import BINARY, wait_until

import logdrive


@pytest.fixture
def shop():
    logger = logging.getLogger("control")
    logger.setLevel(logging.INFO)
    logger.propagate = False
    yield logger
    logger.handlers.clear()


def level(*arguments):
    command = [BINARY, "level", "shop", *arguments, "--dir", os.environ["LOGDRIVE_RING_DIR"]]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def effective(*loggers):
    return tuple(logger.getEffectiveLevel() for logger in loggers)


def run(program):
    """Runs a program in a process of its own, with `URL` as the URL of a client named `shop`."""
    url = f"file://{os.environ['LOGDRIVE_RING_DIR']}/out.log?name=shop"
    source = f"import logging, logging.config, logdrive\nURL = {url!r}\n{textwrap.dedent(program)}"
    result = subprocess.run([sys.executable, "-c", source], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr


def test_directives_apply_by_logger_and_path_and_the_rate_limit_by_line(shop):
    client = logdrive.Client("memory://", level="error,control.db=debug,other.py=info", site_rate_max="2/s")
    shop.setLevel(logging.DEBUG)
    shop.addHandler(logdrive.Handler(client))
    for number in range(5):
        shop.getChild("db.pool").debug("query %d", number)
    shop.getChild("dbus").warning("hidden")
    shop.handle(shop.makeRecord(shop.name, logging.INFO, "/app/other.py", 1, "by path", (), None))
    assert client.bind(logger="control.db").debug("bound")
    assert [client.debug("direct", logger=name) for name in ("web", "web", "control.db")] == [False, False, True]
    assert [record.text for record in client.take_records()] == ["query 0", "query 1", "by path", "bound", "direct"]


def test_a_change_sets_the_levels_of_logging_and_the_reset_restores_them(shop, receiver):
    db, root, root_level = shop.getChild("db"), logging.getLogger(), logging.getLogger().level
    with logdrive.Client(receiver.url(), name="shop", level="info") as client:
        shop.handlers = [logdrive.Handler(client.stream("other"), logging.CRITICAL), logdrive.Handler(client)]
        shop.info("started")
        assert "applied" in level("error,control=warn,control.db=debug")
        wait_until(lambda: effective(root, shop, db) == (40, 30, 10), "the levels are set")
        db.debug("query")
        shop.setLevel(15)
        assert effective(shop) == (30,), "the change outlasts a reconfiguration"
        level("--reset")
        wait_until(lambda: effective(root, shop, db) == (root_level, 15, 15), "they are restored")
        assert not db.isEnabledFor(logging.DEBUG)
    assert [text for text in receiver.messages() if not text.startswith("logdrive:")] == ["started", "query"]


def test_a_process_without_threads_applies_only_lower_levels(shop, receiver, rings):
    level("control.db=debug,control.web=off")
    with logdrive.Client(receiver.url(), name="shop", level="info") as client:
        shop.addHandler(logdrive.Handler(client))
        assert effective(shop.getChild("db"), shop.getChild("web")) == (10, 20)
        assert os.listdir(rings / "shop") == ["@control"]
        shop.getChild("db").debug("first")
        wait_until(lambda: not shop.getChild("web").isEnabledFor(50), "the first record applies the rest")
    wait_until(lambda: effective(shop.getChild("db"), shop.getChild("web")) == (20, 20), "closing restores them")
    assert "first" in receiver.messages()


def test_dict_config_does_not_disable_a_logger_that_a_rule_names():
    level("db=debug")
    run("""
        logging.config.dictConfig({
            "version": 1,
            "handlers": {"drive": {"class": "logdrive.Handler", "target": URL}},
            "root": {"level": "INFO", "handlers": ["drive"]},
        })
        assert logging.getLogger("db").isEnabledFor(logging.DEBUG)
    """)


def test_later_loggers_get_their_class_and_their_level():
    level("db=debug,web=debug")
    run("""
        logging.root.addHandler(logdrive.Handler(URL))
        class Verbose(logging.Logger): ...
        logging.setLoggerClass(Verbose)
        db, pool, quiet = map(logging.getLogger, ["db", "web.client.pool", "web.quiet"])
        quiet.setLevel(logging.ERROR)
        assert type(db) is Verbose and db.level == logging.NOTSET
        assert db.isEnabledFor(logging.DEBUG) and pool.isEnabledFor(logging.DEBUG)
        assert not quiet.isEnabledFor(logging.INFO) and not logging.getLogger("webs").isEnabledFor(logging.INFO)
    """)


def test_closing_a_handler_that_never_logged_reverts():
    level("debug")
    run("""
        handler = logdrive.Handler(URL)
        assert logging.root.isEnabledFor(logging.DEBUG)
        handler.close()
        assert not logging.root.isEnabledFor(logging.DEBUG)
    """)


@pytest.mark.parametrize("directives", ["error,root=debug", "debug,root=error"])
def test_the_revert_keeps_the_levels_of_the_application(shop, receiver, directives):
    root, root_level = logging.getLogger(), logging.getLogger().level
    with logdrive.Client(receiver.url(), name="shop") as client:
        shop.addHandler(logdrive.Handler(client))
        shop.info("started")
        level(f"{directives},control=debug")
        wait_until(lambda: effective(root, shop) == (10, 10), "the levels are set")
        shop.setLevel(logging.DEBUG)
        level("--reset")
        wait_until(lambda: effective(root) == (root_level,), "root is restored")
        assert effective(shop) == (10,)
