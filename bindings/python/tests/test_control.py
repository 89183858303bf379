"""Level directives, and `logdrive level` against `logging`."""

import logging
import os
import subprocess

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
        wait_until(lambda: (root.level, shop.level, db.level) == (40, 30, 10), "the levels are set")
        db.debug("query")
        shop.setLevel(15)
        wait_until(lambda: shop.level == 30, "the change outlasts a reconfiguration")
        level("--reset")
        wait_until(lambda: (root.level, shop.level, db.level) == (root_level, 15, 0), "they are restored")
    assert [text for text in receiver.messages() if not text.startswith("logdrive:")] == ["started", "query"]


def test_a_process_without_threads_applies_only_lower_levels(shop, receiver, rings):
    level("control.db=debug,control.web=off")
    with logdrive.Client(receiver.url(), name="shop", level="info") as client:
        shop.addHandler(logdrive.Handler(client))
        assert (shop.getChild("db").level, shop.getChild("web").level) == (10, 0)
        assert os.listdir(rings / "shop") == ["@control"]
        shop.getChild("db").debug("first")
        wait_until(lambda: shop.getChild("web").level > 50, "the first record applies the rest")
    wait_until(lambda: (shop.getChild("db").level, shop.getChild("web").level) == (0, 0), "closing restores them")
    assert "first" in receiver.messages()
