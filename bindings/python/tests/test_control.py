"""Level directives, and `logdrive level` against `logging`."""

import logging
import os
import pathlib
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


def run(program, status=0):
    """Runs a program with `URL` as the URL of a client named `shop`, and returns the log."""
    log = pathlib.Path(os.environ["LOGDRIVE_RING_DIR"], "out.log")
    head = f"""
        import logging, logging.config, logdrive, os, subprocess, sys, time
        URL = "file://{log}?name=shop"
        def tool(name, *arguments):
            command = [{str(BINARY)!r}, name, "shop", *arguments, "--dir", os.environ["LOGDRIVE_RING_DIR"]]
            return subprocess.run(command, capture_output=True, text=True).stdout
    """
    source = textwrap.dedent(head) + textwrap.dedent(program)
    result = subprocess.run([sys.executable, "-c", source], capture_output=True, text=True, check=False)
    assert result.returncode == status, result.stderr
    return log.read_text() if log.exists() else ""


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
    # A summary follows if a second has passed.
    texts = [record.text for record in client.take_records() if "suppressed" not in record.attributes]
    assert texts == ["query 0", "query 1", "by path", "bound", "direct"]


def test_a_change_reaches_a_follower_through_the_console():
    log = run("""
        logdrive.follow(URL)
        logging.basicConfig(level="INFO")
        logging.info("started")
        answer = tool("level", "debug")
        assert "applied" in answer and "logdrive.Handler" not in answer, answer
        logging.debug("query")
    """)
    assert "DEBUG query" in log


def test_a_change_sets_the_levels_of_logging_and_the_reset_restores_them(shop, receiver):
    db, root, root_level = shop.getChild("db"), logging.getLogger(), logging.getLogger().level
    with logdrive.Client(receiver.url(), name="shop", level="info") as client:
        shop.handlers = [logdrive.Handler(client.stream("other"), logging.CRITICAL), logdrive.Handler(client)]
        shop.info("started")
        assert "applied" in level("error,control=warn,control.db=debug")
        wait_until(lambda: effective(root, shop, db) == (40, 30, 10), "the levels are set")
        db.debug("query")
        shop.setLevel(15)
        assert "applied" in level("error,control=warn,control.db=debug")
        assert effective(shop) == (15,), "the application's later change wins"
        level("--reset")
        wait_until(lambda: effective(root, shop, db) == (root_level, 15, 15), "they are restored")
        assert not db.isEnabledFor(logging.DEBUG)
    assert [text for text in receiver.messages() if not text.startswith("logdrive:")] == ["started", "query"]


def test_a_handler_that_has_not_logged_follows(shop, receiver):
    db, web = shop.getChild("db"), shop.getChild("web")
    with logdrive.Client(receiver.url(), name="shop", level="info") as client:
        shop.addHandler(logdrive.Handler(client))
        assert "applied" in level("control.db=debug,control.web=off")
        assert effective(db, web) == (10, 1000)
        db.debug("first")
        db.setLevel(db.getEffectiveLevel())
    wait_until(lambda: effective(db, web) == (20, 20), "closing restores them")
    db.setLevel(logging.NOTSET)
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


def test_the_thread_polls_slowly_again_after_a_reset():
    level("db=debug")
    run("""
        import queue
        from logdrive import _levels, _native

        pauses = queue.Queue()
        pause = _native._pause
        _native._pause = lambda seconds: pauses.put(seconds) or pause(seconds)

        def pauses_for(seconds):
            return any(pauses.get(timeout=60) == seconds for _ in range(100))

        logging.root.addHandler(logdrive.Handler(URL))
        assert pauses_for(_levels._INTERVAL_SECONDS)
        tool("level", "--reset")
        assert pauses_for(_levels._UNUSED_INTERVAL_SECONDS)
    """)


def test_later_loggers_get_their_class_and_their_level():
    level("db=debug,web=debug")
    run("""
        logging.root.addHandler(logdrive.Handler(URL))
        class Verbose(logging.Logger): ...
        logging.setLoggerClass(Verbose)
        db, pool, quiet = map(logging.getLogger, ["db", "web.client.pool", "web.quiet"])
        quiet.setLevel(logging.CRITICAL + 1)
        assert type(db) is Verbose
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


def test_a_forked_worker_and_a_logger_with_its_own_level_follow():
    log = run("""
        logging.root.addHandler(logdrive.Handler(URL))
        app = logging.getLogger("app")
        app.setLevel(logging.WARNING)
        if (child := os.fork()) == 0:
            deadline = time.monotonic() + 20
            while not app.isEnabledFor(logging.DEBUG) and time.monotonic() < deadline:
                time.sleep(0.01)
            app.debug("from the worker")
            sys.exit()
        assert "applied" in tool("level", "debug")
        os.waitpid(child, 0)
    """)
    assert "DEBUG from the worker" in log


def test_the_command_reports_a_handler_level_and_sites_names_the_line():
    run("""
        logging.basicConfig(level=logging.INFO, handlers=[logdrive.Handler(URL, logging.INFO)])
        logging.getLogger("db").info("started")
        assert "its logdrive.Handler has the level INFO" in tool("level", "debug")
        deadline = time.monotonic() + 20
        while "<string>:" not in tool("sites"):
            assert time.monotonic() < deadline
    """)


def test_run_time_text_names_no_site() -> None:
    run("""
        import loguru, structlog, logdrive.loguru, logdrive.structlog
        secret = "-".join(["made", "up"])
        client = logdrive.Client(URL, template="text")
        logging.basicConfig(level=logging.INFO, handlers=[logdrive.Handler(client)])
        logging.getLogger("plain").info(f"{secret} took %d ms", 5)
        loguru.logger.configure(handlers=[{"sink": logdrive.loguru.Sink(client)}])
        loguru.logger.info(secret + " took {} ms", 5)
        factory = logdrive.structlog.LoggerFactory(client)
        structlog.configure([logdrive.structlog.to_attributes], logger_factory=factory)
        structlog.get_logger().info(f"{secret} took %d ms", 5)
        client.info(secret, target=secret)
        logdrive.accelerate()
        for _ in range(3):
            logging.getLogger("accelerated").info(f"{secret} took %d ms", 5)
        client.flush()
        logging.getLogger("marker").info("the others are counted")
        deadline = time.monotonic() + 60
        while "marker" not in (sites := tool("sites")):
            assert time.monotonic() < deadline
        assert "accelerated" in sites and secret not in sites, sites
    """)


@pytest.mark.parametrize(("end", "cause"), [("1 / 0", "exception"), ("sys.exit(1)", "exit")])
def test_the_recorder_gets_calls_below_the_level_that_other_handlers_do_not(end, cause):
    program = """
        other = logging.FileHandler(os.environ["LOGDRIVE_RING_DIR"] + "/other.log", delay=True)
        logging.root.handlers = [logdrive.Handler(URL, recorder="debug"), other]
        logging.root.setLevel(logging.INFO)
        log = logging.getLogger("db")
        for request in "ab":
            log.debug("query of %s", request, extra={"request_id": request})
        assert not log.isEnabledFor(logging.DEBUG) and other.stream is None
        log.error("failed", extra={"request_id": "a"})
        logging.root.handlers[0].flush()
    """
    lines = run(textwrap.dedent(program) + end, status=1).splitlines()
    causes = {line.split("query of ")[1][0]: line.rpartition("=")[2] for line in lines if "query of" in line}
    assert causes == {"a": "error", "b": cause}


def test_structlog_and_loguru_follow_a_rule():
    log = run("""
        import loguru, structlog, logdrive.loguru, logdrive.structlog
        client = logdrive.Client(URL)
        structlog.configure(
            processors=[logdrive.structlog.to_attributes],
            wrapper_class=structlog.make_filtering_bound_logger(logging.INFO),
            logger_factory=logdrive.structlog.LoggerFactory(client),
        )
        loguru.logger.remove()
        loguru.logger.add(logdrive.loguru.Sink(client), level="INFO", format="{level} {message}")
        structlog.get_logger("db").info("started")
        for arguments, text in [(["db=debug,__main__=debug"], "raised"), (["--reset"], "hidden")]:
            assert "but" not in tool("level", *arguments)
            structlog.get_logger("db").debug(text)
            structlog.get_logger("web").debug("hidden")
            loguru.logger.debug(text)
    """)
    assert log.count("DEBUG raised") == 2 and "hidden" not in log


def test_the_application_sets_rules_and_asks_for_a_dump():
    client = logdrive.Client("memory://", level="info", recorder="debug")
    client.set_levels("warn,db=info")
    client.info("shipped", logger="db")
    client.info("recorded", logger="web")
    assert [record.text for record in client.take_records()] == ["shipped"]
    client.dump()
    assert [record.text for record in client.take_records()] == ["recorded"]
    with pytest.raises(logdrive.Error):
        client.set_levels("db=loud")
    client.close()


def test_recorded_calls_stay_disabled_for_the_application():
    log = run("""
        logging.root.setLevel(logging.INFO)
        logging.root.addHandler(logdrive.Handler(URL, recorder="debug"))
        logging.Handler.handleError = lambda *_: os._exit(1)
        log = logging.getLogger("db")
        log.debug("reserved", extra={"filename": "a"})
        log.debug("unknown keyword", user=1)
        log.debug("wrong format %d", "text")
        logging.getLogger("django.template").debug("secret")
        adapter = logging.LoggerAdapter(log, {"user": "ada"})
        assert not adapter.isEnabledFor(logging.DEBUG)
        adapter.debug("adapted %s", 1)
        log.error("failed")
    """)
    assert "DEBUG adapted 1 logger=db user=ada flight_recorder=error" in log and "secret" not in log


@pytest.mark.parametrize(
    ("begin", "extra"),
    [
        ("None", "{'request_id': request}"),
        ("celery.signals.task_prerun.send(None)", "None"),
        ("structlog.contextvars.bind_contextvars(request_id=request)", "None"),
    ],
)
def test_an_error_ships_only_its_request_without_sent_attributes(begin, extra):
    log = run(f"""
        import celery.signals, structlog
        handler = logdrive.Handler(URL, recorder="debug")
        logging.basicConfig(level=logging.INFO, handlers=[handler], format="%(message)s")
        for request in "ab":
            {begin}
            logging.debug("query of %s", request, extra={extra})
        logging.error("failed", extra={extra})
    """)
    assert sorted(log.splitlines()) == ["failed", "query of b"]


def test_structlog_feeds_the_recorder_through_logging():
    log = run("""
        import structlog
        logging.root.setLevel(logging.INFO)
        logging.root.addHandler(logdrive.Handler(URL, recorder="debug"))
        for last in (structlog.stdlib.render_to_log_kwargs, structlog.stdlib.ProcessorFormatter.wrap_for_formatter):
            structlog.configure([last], logger_factory=structlog.stdlib.LoggerFactory())
            structlog.get_logger("db").debug("query", rows=[1])
        structlog.get_logger("db").error("failed")
    """)
    assert log.count("DEBUG query logger=db rows=<list> flight_recorder=error") == 2


def test_a_rule_for_a_file_or_logger_formats_no_other_call():
    log = run("""
        import structlog, logdrive.structlog
        class Loud:
            def __str__(self):
                os._exit(1)
        other = logging.FileHandler(os.environ["LOGDRIVE_RING_DIR"] + "/other.log", delay=True)
        logging.root.handlers = [logdrive.Handler(URL), other]
        structlog.configure(
            processors=[lambda _, __, event: str(event["event"])],
            wrapper_class=structlog.make_filtering_bound_logger(logging.INFO),
            logger_factory=logdrive.structlog.LoggerFactory(logging.root.handlers[0].target),
        )
        logging.root.handlers[0].target.info("started")
        tool("level", "named.py=debug,db=debug")
        calls = "logging.getLogger('web').debug('%s', value); structlog.get_logger('web').debug(value)"
        for file, value in [("/app/named.py", ["enabled"]), ("/app/other.py", Loud())]:
            exec(compile(calls, file, "exec"))
        assert other.stream is None
    """)
    assert log.count("['enabled']") == 2


def test_a_change_replaces_no_method_and_leaves_nothing_behind():
    run("""
        import gc, weakref
        logging.root.addHandler(logdrive.Handler(URL))
        db, web, dropped = map(logging.getLogger, ["db", "web", "db.dropped"])
        dropped.setLevel(logging.INFO)
        logging.warning("started")
        methods, attributes = dict(vars(logging.Logger)), set(vars(db.manager))
        tool("level", "db=debug")
        assert (db.level, dropped.level, web.level, logging.root.level) == (10, 10, 0, 30)
        assert dict(vars(logging.Logger)) == methods
        saved, dropped = db.level, weakref.ref(db.manager.loggerDict.pop("db.dropped"))
        gc.collect()
        assert dropped() is None
        tool("level", "--reset")
        assert set(vars(db.manager)) == attributes
        db.setLevel(saved)
        deadline = time.monotonic() + 20
        while db.level != logging.NOTSET:
            assert time.monotonic() < deadline, "a saved temporary level stays"
            time.sleep(0.01)
    """)


def test_a_process_that_starts_during_a_change_follows_despite_its_configuration():
    level("debug")
    log = run("""
        logging.basicConfig(level=logging.INFO, handlers=[logdrive.Handler(URL, recorder="debug")])
        log = logging.getLogger("db")
        assert log.isEnabledFor(logging.DEBUG)
        log.debug("followed")
        logging.root.setLevel(logging.INFO)
        tool("level", "debug")
        log.debug("disabled again")
    """)
    assert "followed" in log and "disabled again" not in log


def test_the_command_reports_a_logger_whose_records_reach_no_handler_of_ours():
    run("""
        logging.basicConfig(level=logging.INFO, handlers=[logdrive.Handler(URL)])
        logging.getLogger("apart").propagate = False
        logging.getLogger("db").info("started")
        assert "no logdrive.Handler gets the records of apart" in tool("level", "apart=debug")
        assert "applied" in tool("level", "db=debug")
    """)


@pytest.mark.parametrize("setup", ["None", "logdrive.accelerate()"])
@pytest.mark.parametrize("change", ["app=error", "app=off", "error"])
def test_a_later_level_of_the_application_wins_in_our_outputs_too(change, setup):
    log = run(f"""
        logging.basicConfig(level=logging.INFO, handlers=[logdrive.Handler(URL + "&level=info")])
        {setup}
        app, child, db = map(logging.getLogger, ["app", "app.child", "app.db"])
        db.setLevel(logging.INFO)
        app.info("started")
        tool("level", "{change},quiet.py=error")
        app.setLevel(logging.DEBUG)
        app.info("shown")
        child.info("shown")
        app.debug("hidden by the client's own level")
        db.info("hidden by the change")
        exec(compile("app.info('hidden by its file')", "/app/quiet.py", "exec"))
    """)
    assert log.count("shown") == 2 and "hidden" not in log


def test_a_rule_for_a_file_does_not_bypass_an_earlier_handler_that_masks():
    log = run("""
        class Masking(logging.Handler):
            def emit(self, record):
                record.msg = "masked"
        logging.root.handlers = [Masking(), logdrive.Handler(URL)]
        logging.warning("secret")
        tool("level", "named.py=debug")
        exec(compile("logging.debug('secret')", "/app/named.py", "exec"))
    """)
    assert "masked" in log and "secret" not in log
