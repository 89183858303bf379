"""Attributes that `bind` adds to every record."""

import json
import logging
import pickle
import subprocess
import sys

import pytest

import logdrive

SCENARIO = """
import logging, sys
if sys.argv[1] == "fallback":
    sys.modules["logdrive._native"] = None
import logdrive

client = logdrive.Client("memory://", redact="password")
cart = [1]
request = client.stream("audit").bind(user="ada", cart=cart)
cart.append(2)
request.info("plain")
for _ in range(3):
    request.info("own", user="eve")
request.bind(user=7, password="hunter2").info("child")
client.info("parent")
logdrive.Handler(request).handle(logging.LogRecord("shop", logging.INFO, "", 0, "handled", (), None))
for record in client.take_records():
    print(record.topic, record.text, *(f"{name}={value}" for name, value in sorted(record.attributes.items())))
"""


@pytest.mark.parametrize("backend", ["native", "fallback"])
def test_every_record_gets_them_and_the_newest_value_wins(backend):
    output = subprocess.run([sys.executable, "-c", SCENARIO, backend], capture_output=True, text=True, check=True)
    assert output.stdout.splitlines() == [
        "audit plain cart=[1] user=ada",
        *["audit own cart=[1] user=eve"] * 3,
        "audit child cart=[1] password=[REDACTED] user=7",
        "tests parent",
        "audit handled cart=[1] logger=shop user=ada",
    ]


def test_they_keep_their_types_and_survive_pickling(receiver):
    with logdrive.Client(receiver.url(format="ecs", redact="password")) as client:
        bound = client.bind(order=4711, login={"password": "hunter2"}).bind(paid=True)
        assert pickle.loads(pickle.dumps(bound)).log(logging.INFO, "sold")
    document = json.loads(receiver.records()[0]["value"])
    assert (document["order"], document["paid"], document["login"]) == (4711, True, {"password": "[REDACTED]"})
