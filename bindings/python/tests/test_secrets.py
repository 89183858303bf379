"""A secret that cannot be read is an outage."""

import subprocess

import pytest
from conftest import PATIENCE_SECONDS, Programs, Receiver

PROGRAM = """
import logging, sys, logdrive
logging.getLogger().addHandler(logdrive.Handler(sys.argv[1]))
logging.warning("early")
"""


@pytest.mark.parametrize(
    "options", ["tls.ca_file=MISSPELT.pem", "sasl.mechanism=plain&sasl.username=shop&sasl.password_variable=MISSPELT"]
)
def test_a_handler_names_the_secret_and_keeps_the_record(programs: Programs, receiver: Receiver, options: str) -> None:
    program = programs.start(PROGRAM, f"receivers+tls://{receiver.address}/app?{options}", stderr=subprocess.PIPE)

    _, warnings = program.communicate(timeout=PATIENCE_SECONDS)

    assert "MISSPELT" in warnings
    assert "left 1 record in the spool" in warnings
    assert "Traceback" not in warnings
