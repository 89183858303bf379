"""`logdrive.follow` sends what the program's own handlers write, once."""

import contextlib
import io
import itertools
import logging
import logging.handlers
import multiprocessing
import os
import queue
import signal
import subprocess
import sys
import threading

import pytest
from conftest import PATIENCE_SECONDS, wait_until

import logdrive

SECRET = "4111111111111111"
NUMBERS = itertools.count()


@pytest.fixture
def log():
    """A logger that reaches none of pytest's handlers."""
    logger = logging.getLogger(f"followed{next(NUMBERS)}")
    logger.parent = None
    logger.setLevel("DEBUG")
    yield logger
    for handler in logger.handlers[:]:
        logger.removeHandler(handler)
        handler.close()


@pytest.fixture(params=[False, True], ids=["alone", "beside_a_handler"])
def follower(request, monkeypatch):
    """Once a process has created a `logdrive.Handler`, its records take the general path."""
    monkeypatch.setattr(logdrive._frameworks._presence, "has_our_handlers", request.param)
    following = logdrive.follow("memory://")
    yield following
    following.stop()


def console(logger=None, formatter=None, level=logging.NOTSET):
    handler = logging.StreamHandler(io.StringIO())
    handler.setFormatter(formatter)
    handler.setLevel(level)
    if logger is not None:
        logger.addHandler(handler)
    return handler


def texts(follower):
    return [it.text for it in follower.client.take_records()]


def run(programs, source, *arguments, **variables):
    command = [sys.executable, programs.write(source), *arguments]
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=PATIENCE_SECONDS)


class Masking(logging.Formatter):
    def format(self, record):
        return super().format(record).replace(SECRET, "****")


def test_it_sends_what_a_handler_accepts_once(follower, log):
    first = console(log, logging.Formatter("%(levelname)s %(message)s"), logging.INFO)
    first.addFilter(lambda record: record.msg != "filtered")
    console(log, level=logging.WARNING)
    child = log.getChild("child")
    child.addHandler(first)

    log.debug("below the level")
    log.info("filtered")
    log.warning("order %d", 7, extra={"user": "ada"})
    child.info("on two loggers")
    log.error("failed", exc_info=KeyError("sku"))

    order, twice, failed = follower.client.take_records()
    assert (order.severity, order.text, order.attributes["user"]) == ("WARN", "order 7", "ada")
    assert (twice.text, failed.attributes["exception.type"]) == ("on two loggers", "builtins.KeyError")


def test_a_reused_record_is_sent_for_each_message(follower):
    handler, record = console(), logging.makeLogRecord({"name": "shop", "levelno": logging.INFO})
    for record.msg in ("first", "second"):
        handler.handle(record)
    assert texts(follower) == ["first", "second"]


def test_the_table_of_sent_records_is_bounded(follower, log):
    console(log)
    for _ in range(1000):
        log.info("order")
    assert len(texts(follower)) == 1000 and len(logdrive._base._records.table) < 600


def test_it_is_bounded_if_the_records_have_a_context_too(follower):
    handler = console()
    for _ in range(2000):
        record = logging.makeLogRecord({"name": "shop", "levelno": logging.INFO})
        logdrive._base._creation._store(record, "request", "4711")
        handler.handle(record)
    assert len(logdrive._base._records.table) < 600


def mask_by_filter(handler):
    def mask(record):
        record.msg, record.args = record.getMessage().replace(SECRET, "****"), None
        return True

    handler.addFilter(mask)


def mask_by_replacement(handler):
    handler.addFilter(lambda record: logging.makeLogRecord({**vars(record), "args": ("****",)}))


def mask_by_field(handler):
    handler.addFilter(lambda record: setattr(record, "safe_message", record.getMessage().replace(SECRET, "****")) or True)
    handler.setFormatter(logging.Formatter("%(safe_message)s"))


MASKS = {
    "field": mask_by_field,
    "formatter": lambda handler: handler.setFormatter(Masking()),
    "filter": mask_by_filter,
    "handler's method": lambda handler: setattr(handler, "format", Masking().format),
    "formatter's method": lambda handler: setattr(handler.formatter, "format", Masking().format),
    "replacement": mask_by_replacement,
}


@pytest.mark.parametrize("mask", MASKS)
def test_what_the_handler_masks_is_not_sent(follower, log, mask):
    handler = console(log, logging.Formatter())
    log.info("before the mask")
    MASKS[mask](handler)
    attributes = dict(vars(handler))
    log.info("card %s", SECRET)
    assert texts(follower) == ["before the mask", "card ****"] and vars(handler) == attributes


def test_the_first_handler_decides_and_what_its_line_hides_is_not_sent(follower, log):
    console(log, Masking("%(levelname)s %(message)s"))
    console(log)
    log.error("failed", extra={"card": SECRET}, exc_info=KeyError(SECRET))
    [record] = follower.client.take_records()
    assert (record.text, record.attributes["exception.stacktrace"]) == ("failed", "KeyError: '****'")
    assert SECRET not in repr(record)


def test_redact_applies_to_a_line_and_that_of_another_handler_holds(log, tmp_path):
    follower = logdrive.follow("memory://?redact=pin")
    own = console(log, Masking("%(message)s [%(pin)s]"))
    log.info("paid", extra={"pin": "sesame"})
    log.removeHandler(own)
    log.addHandler(logdrive.Handler(tmp_path / "app.log", redact="card"))
    log.info("card %(card)s", {"card": SECRET})
    paid, card = follower.client.take_records()
    follower.stop()
    assert (paid.text, paid.attributes["pin"], card.text) == ("paid", "[REDACTED]", "card [REDACTED]")


def test_a_line_is_sent_without_its_colours(follower, log):
    handler = console(log, Masking("\x1b[1;32m%(levelname)s\x1b(B\x1b[m %(message)s"))
    log.info("card [1m %s", SECRET)
    assert texts(follower) == ["INFO card [1m ****"] and "\x1b[1;32m" in handler.stream.getvalue()


def test_a_formatter_runs_once(follower, log):
    class Counting(logging.Formatter):
        numbers = itertools.count()

        def format(self, record):
            return f"{next(self.numbers)} {record.msg.upper()}"

    handler = console(log, Counting())
    log.info("first")
    log.info("second")
    assert texts(follower) == handler.stream.getvalue().splitlines() == ["0 FIRST", "1 SECOND"]


def test_a_handler_finds_no_frame_of_ours(follower, log):
    class Intercepting(logging.Handler):
        def emit(self, record):
            frame = sys._getframe(1)
            while frame.f_code.co_filename == logging.__file__:
                frame = frame.f_back
            self.caller = frame.f_code.co_filename

    log.addHandler(handler := Intercepting())
    log.info("order")
    assert (handler.caller, texts(follower)) == (__file__, ["order"])


@pytest.mark.parametrize("module", ["sentry_sdk.integrations.logging", "opentelemetry.sdk._logs", "django.utils.log", "distributed.utils"])
def test_the_handler_of_a_tool_counts_only_alone(follower, log, module):
    tool = type("Tool", (logging.Handler,), {"__module__": module, "emit": lambda *_: None})()
    tool.handle(logging.makeLogRecord({"name": log.name, "levelno": logging.INFO, "msg": "on no logger"}))
    log.addHandler(tool)
    log.info("alone")
    console(log, Masking(), logging.INFO)
    log.debug("below the console's level")
    log.info(SECRET)
    assert texts(follower) == ["alone", "****"]


def test_caplog_works_beside_it(follower, caplog):
    logging.getLogger("shop").error("order %d", 7)
    assert caplog.messages == texts(follower) == ["order 7"]


@pytest.mark.parametrize("is_queue_first", [False, True])
def test_a_queue_doubles_nothing(follower, log, is_queue_first):
    listener = logging.handlers.QueueListener(queue.Queue(), console(), console())
    handlers = [console(level=logging.INFO), logging.handlers.QueueHandler(listener.queue)]
    log.handlers += reversed(handlers) if is_queue_first else handlers
    for number in range(600):
        log.log(logging.INFO if number % 2 else logging.DEBUG, "%d", number)
    listener.start()
    listener.stop()
    assert sorted(map(int, texts(follower))) == list(range(600))


@pytest.mark.parametrize("kind", [queue.Queue, multiprocessing.Queue])
def test_the_formatter_of_a_queue_hides_extras(follower, log, kind):
    handler = console()
    handler.handle(logging.makeLogRecord({"name": "shop", "levelno": logging.INFO, "msg": "first"}))
    log.addHandler(queued := logging.handlers.QueueHandler(kind()))
    queued.setFormatter(Masking("%(message)s %(card)s"))
    log.info("paid", extra={"card": SECRET})
    handler.handle(queued.queue.get(timeout=PATIENCE_SECONDS))
    _, record = follower.client.take_records()
    assert record.text == "paid ****" and SECRET not in repr(record)


@pytest.mark.parametrize("place", ["first", "last", "behind a buffer", "closed", "at a higher level"])
def test_a_handler_with_the_same_address_doubles_nothing(receiver, log, place):
    follower = logdrive.follow(receiver.url())
    ours = logdrive.Handler(receiver.url(level="error" if place == "at a higher level" else "info"))
    added = logging.handlers.MemoryHandler(10, target=ours) if place == "behind a buffer" else ours
    log.handlers += [added, console()] if place == "first" else [console(), added]
    if place == "closed":
        ours.close()
    log.info("order")
    log.error("failed")
    assert ours.target.flush(30) and follower.stop(30)
    ours.close()
    assert sorted(receiver.messages()) == ["failed", "order"]


def test_a_second_call_returns_or_replaces_the_first(log, capfd, tmp_path):
    original = logging.Handler.handle
    console(log)
    first = logdrive.follow("memory://")
    assert logdrive.follow("memory://") is first and logdrive.follow() is first

    second = logdrive.follow("memory://?level=warn")
    first.stop()
    log.info("below the level")
    log.warning("once")
    assert (texts(first), texts(second), capfd.readouterr().err) == ([], ["once"], "")

    third = logdrive.follow(f"file://{tmp_path}/app.log")
    assert third.stop() and logging.Handler.handle is original
    log.warning("after the stop")
    assert (texts(second), (tmp_path / "app.log").read_text()) == ([], "")


def test_an_invalid_url_raises_and_changes_nothing(follower):
    with pytest.raises(logdrive.ConfigurationError):
        logdrive.follow("nonsense://")
    assert logdrive.follow() is follower


@pytest.mark.parametrize("formatter", [None, Masking()])
def test_a_record_that_cannot_be_formatted_is_counted(receiver, log, formatter):
    follower = logdrive.follow(receiver.url(), warnings=False)
    failures = []
    console(log, formatter).handleError = failures.append
    log.error("%d", "x")
    assert len(failures) == 1 and follower.client.stats()["refused"] == {"invalid": 1}
    assert follower.stop(30) is False


def test_the_exception_of_a_handler_stays_its_own(follower, log):
    console(log).emit = lambda record: 1 / 0
    with pytest.raises(ZeroDivisionError):
        log.info("order")
    assert texts(follower) == []


def test_threads_share_a_formatter(follower, log):
    handler = console(log, Masking())
    threads = [threading.Thread(target=lambda n=n: [log.info("%d %s", n + it, SECRET) for it in range(200)]) for n in (0, 200, 400)]
    with contextlib.ExitStack() as stack:
        stack.callback(sys.setswitchinterval, sys.getswitchinterval())
        sys.setswitchinterval(1e-5)
        for thread in threads:
            thread.start()
            stack.callback(thread.join)
    assert sorted(texts(follower)) == sorted(handler.stream.getvalue().splitlines())


RECONFIGURING = """
    import logging, logging.config, logging.handlers, multiprocessing, os, sys, threading
    logging.getLogger("shop").warning("without a handler")
    logging.basicConfig(level="INFO", format="%(message)s")
    logging.info("basic")
    console = {"console": {"class": "logging.StreamHandler"}}
    logging.config.dictConfig({"version": 1, "handlers": console, "root": {"handlers": ["console"], "level": "INFO"}})
    logging.info("configured")
    logging.root.handlers = [logging.StreamHandler()]

    class Fields(logging.Formatter):
        def format(self, record):
            return f"{record.msg} {sorted(vars(record))} {type(record.relativeCreated)}"

    records = multiprocessing.Queue()
    if (child := os.fork()) == 0:
        logging.root.handlers.insert(0, logging.handlers.QueueHandler(records))
        logging.info("forked")
        sys.exit()
    os.waitpid(child, 0)
    listener = logging.StreamHandler(sys.stdout)
    listener.setFormatter(Fields())
    listener.handle(records.get())

    thread = threading.Thread(target=lambda: 1 / 0, name="worker")
    thread.start()
    thread.join()
    raise KeyError("sku")
"""


def test_the_variable_sends_the_log_and_leaves_the_console(programs, receiver):
    alone = run(programs, RECONFIGURING, PYTHONWARNINGS="ignore::DeprecationWarning")
    followed = run(programs, RECONFIGURING, PYTHONWARNINGS="ignore::DeprecationWarning", PYTHON_LOGDRIVE_URL=receiver.url(name="shop"))
    assert (followed.returncode, followed.stdout, followed.stderr) == (1, alone.stdout, alone.stderr)

    records = receiver.records()
    sent = sorted(it["attributes"].get("exception.type", it["value"]) for it in records)
    assert sent == ["basic", "builtins.KeyError", "builtins.ZeroDivisionError", "configured", "forked", "without a handler"]
    assert all('"service.name":"shop"' in line for line in receiver.lines())
    receiver.verified()


def test_without_the_variable_nothing_is_imported(programs, down):
    ended = run(programs, "import sys; print({'logdrive', 'logging'} & set(sys.modules))", LOGDRIVE_URL=down)
    assert ended.stdout == "set()\n"


def test_an_invalid_variable_costs_one_line(programs):
    source = "import logging; logging.error('first'); logging.error('second')"
    ended = run(programs, source, PYTHON_LOGDRIVE_URL="nonsense://", PYTHONWARNINGS="error")
    warning, first, second = ended.stderr.splitlines()
    assert (ended.returncode, first, second) == (0, "ERROR:root:first", "ERROR:root:second")
    assert warning.startswith("logdrive: no records are sent to PYTHON_LOGDRIVE_URL: ")


@pytest.mark.parametrize(
    ("before", "after", "message"),
    [
        ("sys.excepthook = lambda *error: logging.error('own', exc_info=error)", "", "own"),
        ("", "sys.excepthook = lambda *error: logging.error('own', exc_info=error)", "own"),
        ("", "sys.excepthook = lambda *error: print('pretty')", "uncaught exception"),
    ],
)
def test_an_uncaught_exception_is_sent_once_beside_another_hook(programs, receiver, before, after, message):
    source = f"import logging, sys, logdrive\n{before}\nlogdrive.follow(sys.argv[1])\n{after}\nraise KeyError('sku')"
    assert run(programs, source, receiver.url()).returncode == 1
    assert [(it["value"], it["attributes"]["exception.type"]) for it in receiver.records()] == [(message, "builtins.KeyError")]


@pytest.mark.parametrize("url", ["sys.argv[1]", "None"])
def test_basic_config_keeps_its_console_and_doubles_nothing(programs, receiver, url):
    source = f"""
        import logging, os, sys, logdrive
        logdrive.basicConfig({url}, level="INFO", format="%(message)s", stream=sys.stdout)
        logging.getLogger("audit").addHandler(logging.FileHandler(os.devnull))
        logging.info("order")
        logging.getLogger("audit").info("audited")
    """
    ended = run(programs, source, receiver.url(), PYTHON_LOGDRIVE_URL=receiver.url())
    assert (ended.stdout, ended.stderr) == ("order\naudited\n", "")
    assert sorted(receiver.messages()) == ["audited", "order"]


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_a_silent_parent_delivers_for_its_pool(programs, receiver, method):
    source = """
        import logging, multiprocessing, sys
        if __name__ == "__main__":
            with multiprocessing.get_context(sys.argv[1]).Pool(1) as pool:
                pool.map(logging.warning, ["first", "second"])
    """
    run(programs, source, method, PYTHON_LOGDRIVE_URL=receiver.url(name="shop").replace("linger=1ms", "linger=10s"))
    assert sorted(receiver.messages()) == ["first", "second"]


def crash(programs, receiver, before, after, place):
    """Returns the records that follow the first two, after which records take the shortcut."""
    source = f"""
        import atexit, logging, sys, threading, logdrive
        def fail():
            raise KeyError("{SECRET}")
        {before}
        logdrive.follow(sys.argv[1])
        {after}
        logging.error("first"), logging.error("second")
        {"fail()" if place == "sys" else "threading.Thread(target=fail).start()"}
    """
    run(programs, source, receiver.url())
    return [it for it in receiver.records() if it["value"] not in ("first", "second")]


HOOKS = [("sys", True), ("sys", False), ("threading", True)]


@pytest.mark.parametrize(("place", "is_earlier"), HOOKS)
def test_a_hook_that_may_mask_hides_the_message(programs, receiver, place, is_earlier):
    hook = f"{place}.excepthook = lambda *error: print('****')"
    [record] = crash(programs, receiver, hook * is_earlier, hook * (not is_earlier), place)
    assert record["attributes"]["exception.type"] == "builtins.KeyError" and SECRET not in repr(record)
    assert record["attributes"]["exception.stacktrace"].endswith("line 4, in fail\nKeyError")


@pytest.mark.parametrize(("place", "is_earlier"), HOOKS)
def test_a_record_of_the_hook_stands_for_the_exception(programs, receiver, place, is_earlier):
    hook = f"{place}.excepthook = lambda *error: logging.critical('died')"
    records = crash(programs, receiver, hook * is_earlier, hook * (not is_earlier), place)
    assert [it["value"] for it in records] == ["died"]


def test_a_record_of_an_exit_handler_does_not(programs, receiver):
    after = "sys.excepthook = lambda *error: None; atexit.register(logging.error, 'stopping')"
    assert sorted(it["value"] for it in crash(programs, receiver, "", after, "sys")) == ["stopping", "uncaught exception"]


SENTRY = "sys.excepthook = eval('lambda old_excepthook: lambda *it: old_excepthook(*it)', {'__name__': 'sentry_sdk.hook'})"


@pytest.mark.parametrize(
    ("before", "after", "is_shown"),
    [
        ("", "", True),
        ("", "sys.excepthook = lambda *error, earlier=sys.excepthook: earlier(*error)", True),
        ("", "sys.excepthook = eval('lambda *error: None', {'__name__': 'rich.traceback'})", True),
        (f"{SENTRY}(sys.excepthook)", "", True),
        (f"{SENTRY}(lambda *error: None)", "", False),
    ],
)
def test_the_message_is_sent_if_it_is_printed_plainly(programs, receiver, before, after, is_shown):
    [record] = crash(programs, receiver, before, after, "sys")
    assert (SECRET in repr(record)) == is_shown


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_the_exception_of_a_child_is_sent(programs, receiver, method):
    source = """
        import multiprocessing, sys
        if __name__ == "__main__":
            for target in (int, sys.exit):
                child = multiprocessing.get_context(sys.argv[1]).Process(target=target, args=["sku"])
                child.start()
                child.join()
    """
    ended = run(programs, source, method, PYTHON_LOGDRIVE_URL=receiver.url(name="shop"))
    assert [it["attributes"]["exception.type"] for it in receiver.records()] == ["builtins.ValueError"]
    assert "ValueError" in ended.stderr and "_uncaught.py" not in ended.stderr


@pytest.mark.parametrize("set_up", ["follow(url)", "follow(url, recorder='debug')", "basicConfig(url, stream=sys.stdout)"])
def test_ctrl_c_ends_the_run_and_is_no_failure(programs, receiver, rings, set_up):
    source = f"""
        import atexit, sys
        atexit.register(lambda: logging.warning("last"))
        import logging, logdrive
        url = sys.argv[1]
        logdrive.{set_up}
        logging.debug("recorded")
        logging.warning("first")
        raise KeyboardInterrupt
    """
    assert run(programs, source, receiver.url(name="shop")).returncode == -signal.SIGINT
    assert receiver.messages() == ["first", "last"]
    assert list(rings.rglob("arena")) == []
    receiver.verified()


def test_ctrl_c_ends_the_run_after_the_finalizers(programs, receiver):
    source = """
        import logging, sys, logdrive
        logging.root.addHandler(logdrive.Handler(sys.argv[1]))
        class Pool:
            def __del__(self, warning=logging.warning):
                warning("closed")
        pool = Pool()
        logging.warning("first")
        raise KeyboardInterrupt
    """
    assert run(programs, source, receiver.url(name="shop")).returncode == -signal.SIGINT
    assert receiver.messages() == ["first", "closed"]
    receiver.verified()


@pytest.mark.parametrize("line", ["prnt(1)", "1 +* 2"])
@pytest.mark.parametrize("imports", ["code, logdrive", "logdrive"])
def test_an_embedded_console_shows_its_errors(programs, receiver, imports, line):
    source = f"""
        import logging, sys, {imports}
        if sys.argv[2:]:
            logdrive.follow(sys.argv[2])
        import code
        class Remote(code.InteractiveConsole):
            def write(self, text):
                print(text)
        logging.warning("started")
        Remote(globals(), "remote").push(sys.argv[1])
    """
    alone = run(programs, source, line)
    followed = run(programs, source, line, receiver.url())

    assert "Error" in followed.stdout
    assert (followed.stdout, followed.stderr) == (alone.stdout, alone.stderr)
    assert receiver.messages() == ["started"]


def test_a_console_still_sets_the_variables_of_sys(programs, receiver):
    source = """
        import code, sys
        class Remote(code.InteractiveConsole):
            lines = ["prnt(1)"]
            def raw_input(self, prompt):
                print(prompt == sys.ps1, hasattr(sys, "last_value"))
                if not self.lines:
                    raise EOFError
                return self.lines.pop()
        Remote().interact()
        print(hasattr(sys, "ps1"))
    """
    alone = run(programs, source)
    followed = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())

    assert (followed.returncode, followed.stdout) == (0, alone.stdout)


@pytest.mark.parametrize("typo", ["prnt(1)", "1 +* 2"])
@pytest.mark.parametrize("options", [{}, {"recorder": "debug"}])
@pytest.mark.parametrize("arguments", [["-i"], ["-c", "import code; code.interact(local=globals())"]])
def test_a_typo_at_a_prompt_is_no_crash(receiver, arguments, options, typo):
    variables = os.environ | {"PYTHON_LOGDRIVE_URL": receiver.url(**options)}
    typed = f"import logging; logging.warning('typed')\n{typo}\n"
    ended = subprocess.run([sys.executable, *arguments], input=typed, env=variables, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert "Error" in ended.stderr and receiver.messages() == ["typed"]


@pytest.mark.parametrize(("source", "error"), [("1 +* 2", "SyntaxError"), ("import sys; sys.ps1 = '>>> '; prnt(1)", "NameError")])
def test_a_crash_that_resembles_a_typo_is_sent(programs, receiver, source, error):
    run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    assert [it["attributes"]["exception.type"] for it in receiver.records()] == [f"builtins.{error}"]


def test_a_crash_is_sent_while_another_thread_keeps_the_process_alive(programs, receiver):
    source = """
        import concurrent.futures, sys, logdrive
        logdrive.follow(sys.argv[1])
        executor = concurrent.futures.ThreadPoolExecutor()
        executor.submit(sys.stdin.read)
        raise KeyError("sku")
    """
    program = programs.start(source, receiver.url(), stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
    wait_until(receiver.messages, "the crash has arrived")
    program.communicate(timeout=PATIENCE_SECONDS)
    assert receiver.messages() == ["uncaught exception"]


@pytest.mark.parametrize(
    ("body", "is_shown"),
    [
        ("print('alert')\n earlier(kind, error, trace)", True),
        ("if kind is OSError:\n  print('alert')\n earlier(kind, error, trace)\n print('done')", True),
        ("if issubclass(kind, KeyboardInterrupt):\n  return\n earlier(kind, error, trace)", True),
        ("if not isinstance(error, KeyboardInterrupt):\n  earlier(kind, error, trace)", True),
        ("if kind is not KeyboardInterrupt:\n  earlier(kind, error, trace)", True),
        ("if kind == KeyboardInterrupt:\n  return\n earlier(kind, error, trace)", True),
        ("earlier(kind, error.with_traceback(None), None)", True),
        ("if kind is KeyError:\n  earlier(kind, error, trace)", True),
        ("if kind is OSError:\n  return\n earlier(kind, error, trace)", True),
        ("sys.__excepthook__(kind, error, trace)", False),
        ("if kind is not KeyboardInterrupt:\n  return\n earlier(kind, error, trace)", False),
        ("if issubclass(kind, KeyboardInterrupt):\n  earlier(kind, error, trace)", False),
        ("if issubclass(kind, (KeyError, KeyboardInterrupt)):\n  return\n earlier(kind, error, trace)", False),
        ("if kind is KeyboardInterrupt:\n  earlier(kind, error, trace)", False),
        ("if kind is KeyError:\n  return\n earlier(kind, error, trace)", False),
    ],
)
def test_a_hook_shows_the_message_only_if_it_passes_the_exception_on(programs, receiver, body, is_shown):
    hook = f"earlier = sys.excepthook\ndef hook(kind, error, trace):\n {body}\nsys.excepthook = hook"
    [record] = crash(programs, receiver, "", f"exec({hook!r})", "sys")
    assert (SECRET in repr(record)) == is_shown


@pytest.mark.parametrize(
    "body",
    [
        "earlier(kind, kind('****'), trace)",
        "earlier(kind, kind('****').with_traceback(trace), trace)",
        "earlier(RuntimeError, RuntimeError('****'), None)",
        "error = kind('****')\n earlier(kind, error, trace)",
        "error.args = ('****',)\n earlier(kind, error, trace)",
    ],
)
@pytest.mark.parametrize("later", ["", "logdrive.Client('memory://', recorder='debug')"])
def test_a_changed_exception_is_sent_in_place_of_the_crash(programs, receiver, body, later):
    hook = f"earlier = sys.excepthook\ndef hook(kind, error, trace):\n {body}\nsys.excepthook = hook"
    [record] = crash(programs, receiver, "", f"exec({hook!r}); {later}", "sys")

    assert "****" in record["attributes"]["exception.message"]
    # The source line has the secret in double quotes, and the console shows that line too.
    assert SECRET not in repr(record).replace(f'raise KeyError("{SECRET}")', "")


def test_a_hook_that_prints_with_that_of_python_and_then_logs_doubles_nothing(programs, receiver):
    after = "sys.excepthook = lambda *error: (sys.__excepthook__(*error), logging.critical('died'))"
    assert [it["value"] for it in crash(programs, receiver, "", after, "sys")] == ["died"]


def test_a_later_hook_that_restores_ours_still_hides_the_message(programs, receiver):
    hook = "sys.excepthook = lambda *error, earlier=sys.excepthook: setattr(sys, 'excepthook', earlier)"
    [record] = crash(programs, receiver, "", hook, "sys")
    assert SECRET not in repr(record)


def test_an_earlier_hook_that_restores_that_of_python_still_hides_the_message(programs, receiver):
    hook = "sys.excepthook = lambda *error: setattr(sys, 'excepthook', sys.__excepthook__)"
    [record] = crash(programs, receiver, hook, "", "sys")
    assert SECRET not in repr(record)


@pytest.mark.parametrize(("before", "is_shown"), [("", True), ("sys.excepthook = lambda *error: None", False)])
def test_a_crash_that_a_runner_passes_to_the_hook_is_sent(programs, receiver, before, is_shown):
    after = "exec('try: fail()\\nexcept KeyError: sys.excepthook(*sys.exc_info()); sys.exit(1)')"
    [record] = crash(programs, receiver, before, after, "sys")
    assert (record["value"], SECRET in repr(record)) == ("uncaught exception", is_shown)


@pytest.mark.parametrize(("hook", "sent"), [("excepthook", ["'first'", "'second'"]), ("__excepthook__", [])])
def test_a_loop_that_goes_on_sends_what_it_passes_to_the_current_hook(programs, receiver, hook, sent):
    source = f"""
        import sys
        for key in ("first", "second"):
            try:
                raise KeyError(key)
            except KeyError:
                sys.{hook}(*sys.exc_info())
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())

    assert (ended.returncode, ended.stderr.count("Traceback")) == (0, 2)
    assert [it["attributes"]["exception.message"] for it in receiver.records()] == sent


@pytest.mark.parametrize("call", ["report()", "thread = threading.Thread(target=report); thread.start(); thread.join()"])
@pytest.mark.parametrize("arguments", [["-i"], ["-c", "import code; code.interact(local=globals())"]])
def test_what_a_program_passes_to_the_hook_is_sent_beside_a_prompt(receiver, arguments, call):
    variables = os.environ | {"PYTHON_LOGDRIVE_URL": receiver.url()}
    typed = f"import sys, threading\nreport = lambda: sys.excepthook(KeyError, KeyError('sku'), None)\nprnt(1)\n{call}\n"

    subprocess.run([sys.executable, *arguments], input=typed, env=variables, capture_output=True, text=True, timeout=PATIENCE_SECONDS)

    assert [it["attributes"]["exception.type"] for it in receiver.records()] == ["builtins.KeyError"]


@pytest.mark.parametrize("passed", ["error", "kind('****')"])
@pytest.mark.parametrize("arguments", [["-i"], ["-c", "import code; code.interact(local=globals())"]])
def test_a_typo_is_no_crash_beside_a_later_hook(receiver, arguments, passed):
    variables = os.environ | {"PYTHON_LOGDRIVE_URL": receiver.url()}
    hook = f"sys.excepthook = lambda kind, error, trace, earlier=sys.excepthook: earlier(kind, {passed}, trace)"
    typed = f"import logging, sys\n{hook}\nlogging.warning('typed')\nprnt(1)\n1 +* 2\n"

    ended = subprocess.run([sys.executable, *arguments], input=typed, env=variables, capture_output=True, text=True, timeout=PATIENCE_SECONDS)

    assert "NameError" in ended.stderr and "SyntaxError" in ended.stderr
    assert receiver.messages() == ["typed"]


@pytest.mark.parametrize("arguments", [["-i"], ["-c", "import code; code.interact(local=globals())"]])
def test_a_typo_is_no_crash_beside_an_earlier_hook(receiver, arguments):
    typed = f"""if True:
        import code, logging, sys, logdrive
        sys.excepthook = lambda kind, *_: print(kind.__name__)
        logdrive.follow({receiver.url()!r})
        logging.warning("typed")
        code.InteractiveConsole().push("prnt(1)")\n\nprnt(1)\n1 +* 2\n"""
    ended = subprocess.run([sys.executable, *arguments], input=typed, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    assert (ended.stdout.count("Error"), receiver.messages()) == (3, ["typed"])


@pytest.mark.parametrize("end", ["os._exit(1)", "logdrive.follow().flush(50), os.kill(os.getpid(), 9)"])
def test_a_crash_is_sent_if_its_hook_ends_the_process(programs, receiver, end):
    after = f"import os; sys.excepthook = lambda *error, earlier=sys.excepthook: (earlier(*error), {end})"
    crash(programs, receiver, "", after, "sys")
    assert receiver.drained().count("uncaught exception") == 1
