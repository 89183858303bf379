"""`logdrive.follow` beside loguru and structlog."""

import pytest
from test_follow import run

PASSING_ON = {
    "a global": "logger.log(record.levelname, record.getMessage())",
    "an import": "import loguru as library; library.logger.log(record.levelname, record.getMessage())",
    "a function": "pass_on(record)",
    "an attribute": "getattr(self.target, record.levelname.lower())(record.getMessage())",
    "a formatted line": "logger.opt(depth=1).log(record.levelname, self.format(record))",
}


def warnings_of(ended):
    assert ended.returncode == 0, ended.stderr
    return [it for it in ended.stderr.splitlines() if it.startswith("logdrive:")]


@pytest.mark.parametrize("options", [{}])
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
        logger.add(Sink(os.environ["PYTHON_LOGDRIVE_URL"]), level="INFO", format="{{message}}")
        for _ in range(3):
            logging.debug("hidden")
            logging.info("token sesame")
        logger.info("own")
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url(**options))
    assert (receiver.messages(), warnings_of(ended)) == (["token ***"] * 3 + ["own"], [])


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


def test_a_handler_that_prints_by_itself_counts_although_loguru_is_imported(programs, receiver):
    source = """
        import logging, loguru
        class Printing(logging.Handler):
            def emit(self, record):
                print(record.getMessage())
        logging.root.addHandler(Printing())
        logging.warning("order")
    """
    ended = run(programs, source, PYTHON_LOGDRIVE_URL=receiver.url())
    assert (receiver.messages(), warnings_of(ended)) == (["order"], [])
