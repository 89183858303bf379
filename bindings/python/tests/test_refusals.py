"""A framework's calls have no result, so a checked flush reports their refusals."""

import logging

import loguru
import pytest
import structlog
from conftest import PATIENCE_SECONDS, wait_until

import logdrive
from logdrive.loguru import Sink
from logdrive.structlog import LoggerFactory

SMALL_SPOOL = "&spool.full=drop_newest&spool.bytes_max=16MiB&codec=none&warnings=false"


def through_handler(handler):
    logger = logging.Logger("shop")
    logger.addHandler(handler)
    return logger.info


def through_logging(client):
    return through_handler(logdrive.Handler(client))


def through_loguru(client):
    loguru.logger.remove()
    loguru.logger.add(Sink(client), format="{message}")
    return loguru.logger.info


def through_structlog(client):
    return structlog.wrap_logger(LoggerFactory(client)()).info


def refuse_in_an_outage(receiver, client, log):
    def is_refused():
        log("x" * 200_000)
        return client.stats()["refused"]

    receiver.kill()
    wait_until(is_refused, "the spool is full")
    loguru.logger.remove()
    receiver.start()


@pytest.mark.parametrize("through", [through_logging, through_loguru, through_structlog])
def test_one_flush_reports_the_refused_records_of_a_framework(receiver, through):
    with logdrive.Client(receiver.url() + SMALL_SPOOL) as client:
        refuse_in_an_outage(receiver, client, through(client))

        assert client.flush(PATIENCE_SECONDS) is False
        assert client.stats()["lost_total"] == 0
        assert client.flush(PATIENCE_SECONDS) is True


def test_a_flush_reports_the_refusals_of_a_handler_that_shares_its_client(receiver):
    first = logdrive.Handler(receiver.url() + SMALL_SPOOL)
    second = logdrive.Handler(receiver.url() + SMALL_SPOOL)
    refuse_in_an_outage(receiver, first.target, through_handler(first))

    assert second.target.flush(PATIENCE_SECONDS) is False
    assert second.target.flush(PATIENCE_SECONDS) is True
    first.close()
    second.close()


def test_a_direct_call_reports_its_refusal_itself(receiver):
    with logdrive.Client(receiver.url(), warnings=False) as client:
        assert client.info(bytes(400_000)) is False
        assert client.flush(PATIENCE_SECONDS) is True
