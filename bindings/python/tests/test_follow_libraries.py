"""`logdrive.follow` beside loguru and structlog."""

import pytest
from test_follow import run

PASSING_ON = {
    "a global": "logger.log(record.levelname, record.getMessage())",
    "an import": "import loguru as library; library.logger.log(record.levelname, record.getMessage())",
    "a function": "pass_on(record)",
    "an attribute": "getattr(self.target, record.levelname.lower())(record.getMessage())",
    "a computed name": "getattr(globals()['log' + 'ger'], record.levelname.lower())(record.getMessage())",
    "a changed message": "logger.log(record.levelname, record.getMessage().replace('sesame', '***'))",
    "a formatted line": "logger.opt(depth=1).log(record.levelname, self.format(record))",
}


def warnings_of(ended):
    assert ended.returncode == 0, ended.stderr
    return [it for it in ended.stderr.splitlines() if it.startswith("logdrive:")]


@pytest.mark.parametrize("options", [{}, {"follow.fields": "true"}])
@pytest.mark.parametrize("way", PASSING_ON)
def test_a_record_that_is_passed_to_loguru_arrives_once_as_loguru_shows_it(programs, receiver, way, options):
    source = f"""
        import logging, os
        from loguru import logger
        from logdrive.loguru import Sink
        def pass_on(record):
            logger.log(record.levelname, record.getMessage())
        class Intercepting(logging.StreamHandler):
            def emit(self, record):
                {PASSING_ON[way]}
        handler = Intercepting()
        if {way == "an attribute"}:
            handler.target = logger.bind()
        logging.basicConfig(handlers=[handler], level=0, format="%(message)s")
        logger.configure(patcher=lambda it: it.update(message=it["message"].replace("sesame", "***")))
        logger.remove()
        logger.add(os.devnull, level="INFO")
        logger.add(Sink(os.environ["PYTHON_LOGDRIVE_URL"]), level="INFO", format="{{message}}")
        for _ in range(3):
            logging.debug("hidden")
            logging.info("token sesame")
        logger.info("own")
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url(**options))
    assert (receiver.messages(), warnings_of(ended)) == (["token ***"] * 3 + ["own"], [])


INTERCEPTING = """
        import logging, os, sys, logdrive
        from loguru import logger
        from logdrive.loguru import Sink
        url = os.environ["PYTHON_LOGDRIVE_URL"]
        class Intercepting(logging.Handler):
            def emit(self, record):
                logger.opt(exception=record.exc_info).bind(card=getattr(record, "card", None)).log(record.levelname, record.getMessage())
        logging.basicConfig(handlers=[Intercepting()], level=0)
        logger.remove()
        def mask(event):
            event["message"] = event["message"].replace("sesame", "***")
            return True
        def add(sink=sys.stdout, **options):
            logger.add(sink, level="INFO", **options)
        other = logging.getLogger("other")
        other.propagate = False
        other.addHandler(logging.StreamHandler())
        class Stream:
            def write(self, text):
                other.warning(text.strip())
"""
BOTH = ['order "1"', "token sesame"]
# Each set-up, the messages that arrive, and the number of warnings.
INTERCEPTED = [
    ("add()", BOTH, 0),
    ("add(enqueue=True)", BOTH, 0),
    ("add(serialize=True)", BOTH, 0),
    ("add(colorize=True); logger.disable('library'); logger.configure(patcher=lambda it: it['extra'].update(id=1))", BOTH, 0),
    ("add(filter=lambda it: 'token' not in it['message'])", BOTH[:1], 0),
    ("add(); logger.disable('__main__')", [], 0),
    ("add(); logger.configure(patcher=mask)", BOTH[:1], 1),
    ("add(); logger = logger.patch(mask); audit = logdrive.Client(url)", BOTH[:1], 1),
    ("add(filter=mask)", BOTH[:1], 1),
    ("add(format='{message:.9}')", BOTH[:1], 1),
    ("add(format=lambda it: '{level}')", [], 1),
    ("add(); add(Sink(url), format='{message}')", BOTH, 0),
    ("add(); add(Stream(), format='{message}')", BOTH, 0),
    ("add(); logger.add(Sink(url), level='ERROR')", [], 1),
    ("add(Sink('memory://'))", [], 1),
    ("add(format='{level}'); logging.root.addHandler(logging.StreamHandler()); logging.root.handlers[1].setLevel('INFO')", BOTH, 0),
]


@pytest.mark.parametrize(("set_up", "messages", "warning_count"), INTERCEPTED)
def test_a_record_that_is_passed_to_loguru_is_sent_if_loguru_shows_it_unmasked(programs, receiver, set_up, messages, warning_count):
    source = f"""{INTERCEPTING}
        {set_up}
        logging.debug("hidden")
        logging.info('order "%d"', 1)
        logging.info("token sesame")
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    assert (receiver.messages(), len(warnings_of(ended))) == (messages, warning_count)


@pytest.mark.parametrize(
    ("set_up", "is_whole"),
    [
        ("add()", True),
        ("add(serialize=True)", True),
        ("add(); logger.configure(patcher=lambda it: it.update(exception=None))", False),
        ("add(); logger.configure(patcher=lambda it: it['extra'].update(card='****'))", False),
        # loguru appends the exception only to a format that is no function.
        ("add(format=lambda it: '{message}')", False),
        ("add(format=lambda it: '{message}{exception}')", True),
        ("add(); add(format=lambda it: '{message}')", True),
        # Every record of `logging` has a `name`, which is no extra.
        ("add(); logger.configure(extra=dict(name='shop'))", True),
        ("add(format=lambda it: '{message}'); logging.root.addHandler(logging.StreamHandler())", True),
        ("add(format=lambda it: '{message}'); logging.root.handlers.insert(0, logging.StreamHandler())", True),
    ],
)
def test_only_the_message_is_sent_if_loguru_changes_the_exception_or_an_extra(programs, receiver, set_up, is_whole):
    source = f"""{INTERCEPTING}
        {set_up}
        logging.error("failed", exc_info=KeyError("sesame"), extra=dict(card="card 4111"))
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    [line] = receiver.lines()
    assert (receiver.messages(), "sesame" in line, "card 4111" in line) == (["failed"], is_whole, is_whole)
    assert len(warnings_of(ended)) == (0 if is_whole else 1)


@pytest.mark.parametrize(
    ("layout", "is_sent"), [("'{message}'", True), ("lambda it: '{message}{exception}'", True), ("lambda it: '{message}'", False)]
)
@pytest.mark.parametrize(
    "error",
    # No traceback has the `str` of the first, the second has none, and that of the others is in any line.
    ["SyntaxError('bad', ('a.py', 1, 1, '1 +'))", "type('Broken', (Exception,), dict(__str__=None))()", "TimeoutError()", "ValueError('failed')"],
)
def test_any_exception_is_sent_if_the_format_of_loguru_has_it(programs, receiver, error, layout, is_sent):
    source = f"""{INTERCEPTING}
        add(format={layout}, colorize=True)
        try:
            raise {error} from KeyError("sesame")
        except Exception:
            logging.exception("failed with TimeoutError")
    """
    run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    [line] = receiver.lines()
    assert (receiver.messages(), "sesame" in line) == (["failed with TimeoutError"], is_sent)


@pytest.mark.parametrize("serialize", [False, True])
@pytest.mark.parametrize("error", ["KeyError('sesame')", "KeyError() from KeyError('sesame')", "SyntaxError('bad', ('a.py', 1, 1, 'sesame +'))"])
def test_an_exception_that_a_format_function_masks_is_not_sent(programs, receiver, error, serialize):
    source = f"""{INTERCEPTING}
        import traceback
        def layout(event):
            event["extra"]["trace"] = "".join(traceback.format_exception(*event["exception"])).replace("sesame", "***")
            return "{{message}} {{extra[trace]}}"
        add(format=layout, serialize={serialize})
        try:
            raise {error}
        except Exception:
            logging.exception("failed")
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    [line] = receiver.lines()
    assert ("sesame" in line) == ("sesame" in ended.stdout)
    assert len(warnings_of(ended)) == (0 if "sesame" in line else 1)


def test_a_masked_password_is_not_sent_although_the_line_has_that_word_as_the_user(programs, receiver):
    source = f"""{INTERCEPTING}
        def layout(event):
            event["extra"]["error"] = repr(event["exception"].value).replace(":guest@", ":***@")
            return "{{message}} {{extra[error]}}"
        add(format=layout)
        logging.error("failed", exc_info=OSError("amqp://guest:guest@broker"))
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    [line] = receiver.lines()
    assert (receiver.messages(), "guest:guest" in line, len(warnings_of(ended))) == (["failed"], False, 1)


def test_a_call_of_loguru_causes_the_line_after_a_record_that_was_passed_to_it(programs, receiver):
    source = f"""{INTERCEPTING}
        add()
        logging.info("order")
        logger.info("own")
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    assert (receiver.messages(), len(warnings_of(ended))) == (["order"], 1)


def test_nothing_that_is_passed_to_an_unknown_version_of_loguru_is_sent(programs, receiver):
    source = """
        import logging, sys, logdrive, loguru._handler
        loguru._handler.Message = type("Message", (str,), {})
        class Intercepting(logging.Handler):
            def emit(self, record):
                loguru.logger.log(record.levelname, record.getMessage())
        logging.root.addHandler(Intercepting())
        logdrive.follow(sys.argv[1])
        audit = logdrive.Client(sys.argv[1])
        logging.warning("order")
    """
    ended = run(programs, source, receiver.url())
    assert (receiver.messages(), len(warnings_of(ended))) == ([], 1)


def test_a_record_that_loguru_passes_to_logging_arrives_as_logging_shows_it(programs, receiver):
    source = """
        import logging
        from loguru import logger
        class Propagating(logging.Handler):
            def emit(self, record):
                logging.getLogger(record.name).handle(record)
        logging.basicConfig()
        logging.root.handlers[0].setLevel("INFO")
        logger.add(Propagating(), format="{message}")
        logger.debug("hidden")
        logger.info("shown")
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    assert (receiver.messages(), warnings_of(ended)) == (["shown"], [])


@pytest.mark.parametrize("addition", ["self.users", "record.args and logger.error('failed')", "logger.trace('stored')"])
def test_a_handler_that_prints_by_itself_counts_although_loguru_is_imported(programs, receiver, addition):
    source = f"""
        import logging
        from loguru import logger
        class Printing(logging.Handler):
            users = {{it: str(it) for it in range(9000 * {"users" in addition})}}
            def emit(self, record):
                print(record.getMessage())
                {addition}
        logging.root.addHandler(Printing())
        for _ in range(2):
            logging.warning("order")
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    assert (receiver.messages(), warnings_of(ended)) == (["order"] * 2, [])


def test_loguru_finds_its_caller(programs, down):
    source = "import sys; from loguru import logger; logger.add(sys.stdout, format='{name}:{line}'); logger.info('order')"
    assert run(programs, source, PYTHON_LOGDRIVE_URL=down).stdout == "__main__:1\n"


LOGURU = "from loguru import logger as log"
STRUCTLOG = "import structlog; log = structlog.get_logger()"
SINK = "from logdrive.loguru import Sink; log.add(Sink(url))"
STREAM = "Stream = lambda to: type('Stream', (), {'write': lambda _, text: to(str(text)), 'flush': lambda _: None})()"
# Each set-up, and the remedy that its warning names.
SET_UPS = [
    (LOGURU, "logdrive.loguru.Sink"),
    (f"{LOGURU}; log.remove(); log.add(lambda line: print(line))", "logdrive.loguru.Sink"),
    (f"{LOGURU}; {SINK}; log.info('first'); log.remove(); log.add(sys.stdout)", "logdrive.loguru.Sink"),
    (f"{LOGURU}; {SINK}", None),
    (f"{LOGURU}; log.add(logging.StreamHandler())", None),
    (f"{LOGURU}; log.add(lambda line: logging.getLogger('app').warning(line))", None),
    (f"{LOGURU}; (lambda to: log.add(lambda line: to.warning(line), enqueue=True))(logging.getLogger('app'))", None),
    (f"{LOGURU}; {STREAM}; log.add(Stream(logging.warning))", None),
    (f"{LOGURU}; {STREAM}; log.add(Stream(logdrive.Client(url).warning))", None),
    (f"{STRUCTLOG}; {STREAM}; structlog.configure(logger_factory=structlog.WriteLoggerFactory(Stream(logging.warning)))", None),
    (STRUCTLOG, "structlog.stdlib.LoggerFactory"),
    (f"{STRUCTLOG}; structlog.configure(logger_factory=structlog.WriteLoggerFactory())", "structlog.stdlib.LoggerFactory"),
    (f"{STRUCTLOG}; structlog.stdlib.recreate_defaults()", None),
]


@pytest.mark.parametrize("is_imported_first", [False, True])
@pytest.mark.parametrize(("set_up", "remedy"), SET_UPS)
def test_a_library_that_logs_past_it_causes_one_line_at_once(programs, receiver, set_up, remedy, is_imported_first):
    source = f"""
        import logging, os, sys, logdrive
        url = sys.argv[1]
        {"import loguru, structlog" * is_imported_first}
        logdrive.follow(url)
        # Later records take the shortcut.
        logging.warning("started")
        {set_up}
        log.warning("order")
        print("after the first", file=sys.stderr)
        log.warning("order")
        {"log.complete()" * ("enqueue" in set_up)}
    """
    ended = run(programs, source, receiver.url(), PYTHONWARNINGS="error")
    warnings = warnings_of(ended)
    if remedy is None:
        assert (warnings, sum("order" in it for it in receiver.messages())) == ([], 2)
    else:
        [warning] = warnings
        assert remedy in warning and ended.stderr.index(warning) < ended.stderr.index("after the first")
        assert (ended.stdout + ended.stderr).count("order") == 2


@pytest.mark.parametrize(
    ("options", "calls"),
    [
        ({}, "structlog.get_logger().bind(user='ada'); loguru.logger.bind(user='ada').trace('hidden')"),
        ({"warnings": "false"}, "structlog.get_logger().info('order'); loguru.logger.info('order')"),
        ({}, "logdrive.follow().stop(); structlog.get_logger().info('order'); loguru.logger.info('order')"),
    ],
)
def test_no_line_appears_if_they_write_nothing_or_nobody_asks(programs, receiver, options, calls):
    source = f"import logdrive, loguru, structlog\n{calls}"
    assert warnings_of(run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url(**options))) == []


def test_a_watched_module_keeps_its_own_loader(programs, down):
    source = """
        import loguru._logger, multiprocessing.process, structlog._output
        for module in (loguru._logger, multiprocessing.process, structlog._output):
            print(type(module.__loader__).__name__, type(module.__spec__.loader).__name__)
    """
    assert run(programs, source, PYTHON_LOGDRIVE_URL=down).stdout.split() == ["SourceFileLoader"] * 6


def test_a_test_can_replace_the_method_of_loguru_that_is_watched(programs, down):
    source = """
        from unittest import mock
        from loguru import logger
        with mock.patch("loguru._logger.Logger._log", autospec=True) as method:
            logger.info("order")
        print(method.call_count)
    """
    assert run(programs, source, PYTHON_LOGDRIVE_URL=down).stdout == "1\n"
