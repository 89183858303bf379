"""No formatter can show a field that `redact` lists."""

import collections
import copy
import io
import json
import logging
import types

import loguru
import pytest
from test_accelerate import accelerated

import logdrive
from logdrive.loguru import Sink

NAMES = "auth,pin,user,card.number"
FIELDS = {"auth": "open, sesame", "pin": 7, "user": types.SimpleNamespace(id=7), "card": {"number": 7, "kind": "debit"}}


@pytest.fixture(params=["file", "stream"])
def output(request, tmp_path):
    """A handler's target, and a function that returns its text with # for each replacement."""
    target = io.StringIO() if request.param == "stream" else tmp_path / "app.log"
    read = target.getvalue if request.param == "stream" else target.read_text
    return target, lambda: read().replace("[REDACTED]", "#")


class Renaming(logging.Formatter):
    def format(self, record):
        fields = record.msg if isinstance(record.msg, dict) else vars(record)
        return json.dumps({"a": fields["pin"], "b": fields["card"]["number"], "c": fields["user"].id, "d": fields.get("msg")})


class Computing(logging.Formatter):
    def format(self, record):
        return f"{round(record.pin / 2)} {int(record.pin)} {record.pin > 3} {dict(record.user.settings.items())}"


def logger_with(target, formatter):
    log = logging.Logger("shop")
    log.addHandler(logdrive.Handler(target, redact=NAMES))
    log.handlers[0].setFormatter(formatter)
    return log


@pytest.mark.parametrize("is_accelerated", [False, True])
@pytest.mark.parametrize(
    ("formatter", "expected"),
    [
        (logging.Formatter("%(pin)s %(pin)012d %(pin).2f %(pin)x %(auth).4s"), "#   # # # [RED"),
        (logging.Formatter("auth=%(auth).4s paid"), "auth=# paid"),
        (logging.Formatter("%(card)s"), "{'number': '#', 'kind': 'debit'}"),
        (logging.Formatter("%(message)s"), "sent auth=#"),
        (logging.Formatter("{pin:04d} {pin:>11} {user.id} {card[number]} {card[kind]}", style="{"), "#  # # # debit"),
        (logging.Formatter("$pin $auth", style="$"), "# #"),
        (Computing(), "# 0 False {}"),
        (Renaming(), '{"a": "#", "b": "#", "c": "#", "d": "sent auth=#"}'),
    ],
)
def test_a_formatter_gets_masked_extras(output, formatter, expected, is_accelerated):
    target, read = output
    log = logger_with(target, formatter)
    with accelerated(is_accelerated):
        log.info("sent auth=open, sesame", extra=FIELDS)
    log.handlers[0].close()
    assert read() == expected + "\n"


def test_a_logged_dictionary_is_masked_and_other_handlers_get_the_original(output):
    target, read = output
    log = logger_with(target, Renaming())
    record = logging.makeLogRecord({"levelno": logging.INFO, "msg": copy.deepcopy(FIELDS), **copy.deepcopy(FIELDS)})
    log.handle(record)
    log.handlers[0].close()
    assert json.loads(read()) == {"a": "#", "b": "#", "c": "#", "d": None}
    assert record.msg == {name: vars(record)[name] for name in FIELDS} == FIELDS


LOGURU_FORMAT = "<red>{level}</red> {extra[pin]:03d} {extra[card][number]} {extra[auth]:.4} {message}"


@pytest.mark.parametrize("sink", [Sink, logdrive.Handler])
@pytest.mark.parametrize(
    "options", [{}, {"enqueue": True}, {"enqueue": True, "colorize": True}, {"serialize": True}, {"format": lambda _: LOGURU_FORMAT}]
)
def test_a_loguru_format_shows_no_listed_value(output, sink, options):
    target, read = output
    other = io.StringIO()
    loguru.logger.remove()
    for each in (sink(target, redact=NAMES), other):
        loguru.logger.add(each, **{"format": LOGURU_FORMAT, **options})
    loguru.logger.info("order 7 with {auth}", **FIELDS)
    loguru.logger.remove()
    assert " # # [RED order 7 with #" in read() and "open" not in read()
    assert " 007 7 open order 7 with open, sesame" in other.getvalue()


@pytest.mark.parametrize("sink", [Sink, logdrive.Handler])
def test_a_loguru_message_shows_no_part_of_a_listed_argument(output, sink):
    target, read = output
    loguru.logger.remove()
    loguru.logger.add(sink(target, redact=NAMES), format="{message}")
    loguru.logger.info("{user[email]} {auth:.6} {pin:,} {}", "paid", user={"email": "a@b.test"}, auth="sesame, open", pin=12345)
    loguru.logger.info("{card.number}", card=types.SimpleNamespace(number=411111))
    loguru.logger.remove()
    assert read() == "# # # paid\n#\n"


def test_a_formatter_gets_a_masked_named_tuple(output):
    target, read = output
    log = logger_with(target, logging.Formatter("{card[0]} {card.kind}", style="{"))
    log.info("paid", extra={"card": collections.namedtuple("Card", "number kind")(7, "debit")})
    log.handlers[0].close()
    assert read() == "# debit\n"


def test_values_that_overlap_or_share_a_name_are_masked_whole(output) -> None:
    target, read = output
    handler = logdrive.Handler(target, redact=NAMES)
    handler.setFormatter(logging.Formatter("%(message)s %(card)s"))
    fields = {"pin": "5556", "card": [{"number": "40005556"}, {"number": "41115556"}]}

    handler.handle(logging.makeLogRecord({"msg": "40005556 or 41115556", "levelno": logging.ERROR, **fields}))
    handler.close()

    assert read() == "# or # [{'number': '#'}, {'number': '#'}]\n"
