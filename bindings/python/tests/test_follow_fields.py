"""With `follow.fields`, a record keeps the fields that its formatter does not mask."""

import copy
import hashlib
import json
import logging
import logging.handlers
import os
import pickle
import queue
import random
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import structlog
from test_follow import SECRET, Masking, console, log, run  # noqa: F401

import logdrive

# ruff: noqa: F811 (the fixture `log` is imported)


@pytest.fixture
def follower():
    following = logdrive.follow("memory://?follow.fields=true")
    yield following
    following.stop()


def only(follower):
    [record] = follower.client.take_records()
    return record.text, {name: value for name, value in record.attributes.items() if name != "logger"}


def failure(message="sku"):
    try:
        raise KeyError(message)
    except KeyError as error:
        return error


class Coloured(logging.Formatter):
    def format(self, record):
        return f"\x1b[32m[shop]\x1b[0m {super().format(record)}".replace("\n", "\n    ")


class Json(logging.Formatter):
    def format(self, record):
        members = {"event": "sale", "text": record.getMessage(), "user": record.user}
        if record.exc_info:
            members["exc_info"] = self.formatException(record.exc_info)
        return json.dumps(members)


def test_a_formatter_that_masks_nothing_gives_the_record_of_a_plain_one(follower, log):
    handler = console(log)
    error = failure()
    records = []
    for formatter in (logging.Formatter(), Coloured("%(asctime)s %(user)s %(message)s")):
        handler.setFormatter(formatter)
        log.error("order %d", 7, extra={"user": "ada", "items": [1, 2]}, exc_info=error, stack_info=True)
        records.append(only(follower))
    assert records[0] == records[1] and records[0][1].keys() > {"user", "items", "exception.type", "code.stacktrace"}


def test_the_members_of_a_json_line_are_the_attributes(follower, log):
    console(log, Json())
    log.error("order %d", 7, extra={"user": "ada", "omitted": SECRET}, exc_info=failure())
    text, attributes = only(follower)
    assert attributes.pop("exception.stacktrace").startswith("Traceback")
    assert (text, attributes) == ("order 7", {"event": "sale", "user": "ada", "exception.type": "builtins.KeyError", "exception.message": "'sku'"})


def test_so_are_those_of_a_message_that_is_the_whole_line(follower, log):
    console(log, logging.Formatter("%(message)s"))
    # The later records would take the shortcut.
    for _ in range(3):
        log.info('{"event": "order", "user": "ada"}', extra={"shop": "north"})
        assert only(follower) == ("order", {"user": "ada", "shop": "north"})

    log.info("{order}")
    assert only(follower) == ("{order}", {})


@pytest.mark.parametrize("renderer", [structlog.dev.ConsoleRenderer(colors=True), structlog.processors.JSONRenderer()])
def test_an_event_of_structlog_keeps_what_its_formatter_shows(follower, log, renderer):
    def mask(logger, method, event):
        return {name: value for name, value in event.items() if name != "card" and not name.startswith("_")}

    console(log, structlog.stdlib.ProcessorFormatter(processors=[mask, renderer]))
    logger = structlog.wrap_logger(log, processors=[structlog.stdlib.ProcessorFormatter.wrap_for_formatter])
    logger.info("order", user="ada lovelace", count=3, card=SECRET)
    assert only(follower) == ("order", {"user": "ada lovelace", "count": "3"})


def test_a_task_of_celery_keeps_its_fields(follower, log):
    from celery.app.log import TaskFormatter

    console(log, TaskFormatter("[%(asctime)s: %(levelname)s] %(task_name)s: %(message)s"))
    log.info("order", extra={"user": "ada"})
    assert only(follower) == ("order", {"user": "ada", "task_name": "???", "task_id": "???"})


def test_redact_hides_the_arguments_of_a_task_of_celery(log):
    from celery.app.trace import LOG_SUCCESS
    from celery.utils.log import ColorFormatter

    follower = logdrive.follow("memory://?follow.fields=true&redact=data")
    console(log, ColorFormatter("%(message)s", use_color=False))
    context = {"id": "7", "name": "pay", "return_value": "None", "runtime": 1, "kwargs": repr({"card": SECRET})}
    log.info(LOG_SUCCESS, context, extra={"data": context})
    record = only(follower)
    follower.stop()
    assert record == ("Task pay[7] succeeded in 1s: None", {"data": "[REDACTED]"})


def test_a_changed_message_is_sent_as_its_line(follower, log):
    console(log, Masking("%(levelname)s %(message)s"))
    log.info("card %s", SECRET, extra={"user": "ada"})
    assert only(follower) == ("INFO card ****", {})


def test_a_masked_traceback_is_sent_as_the_line_has_it(follower, log):
    console(log, Masking())
    log.error("failed", exc_info=KeyError(SECRET), extra={"user": "ada", "input": f"card {SECRET}"})
    assert only(follower) == ("failed", {"user": "ada", "exception.type": "builtins.KeyError", "exception.stacktrace": "KeyError: '****'"})


def test_an_object_is_sent_as_the_line_shows_it(follower, log):
    class Card(dict):
        def __repr__(self):
            return "<card>"

    console(log, Coloured("%(message)s %(card)r"))
    log.info("paid", extra={"card": Card(number=SECRET)})
    assert only(follower) == ("paid", {"card": "<card>"})


def test_a_masked_number_is_not_found_in_the_time(follower, log):
    class Starring(logging.Formatter):
        def format(self, record):
            return f"2027-01-04 10:00:00,123 {record.msg} {'*' * len(str(record.code))}"

    console(log, Starring())
    log.info("paid", extra={"code": 123})
    assert only(follower) == ("paid", {})


class Hiding(logging.Formatter):
    """Shows stars for the extras whose names it learns only when it runs."""

    def format(self, record):
        return super().format(record) + " ****" * hasattr(record, "auth_" + os.environ["HIDDEN"])


@pytest.mark.parametrize("change", ["name", "format", "nested format"])
def test_what_a_formatter_reads_counts_for_each_record(follower, log, monkeypatch, change):
    monkeypatch.setenv("HIDDEN", "nothing")
    formatter = Hiding() if change == "name" else Masking()
    console(log, formatter)
    log.info("first", extra={"auth_token": "public"})
    assert only(follower) == ("first", {"auth_token": "public"})

    if change == "name":
        monkeypatch.setenv("HIDDEN", "token")
    elif change == "format":
        formatter._style._fmt = "%(message)s [%(auth_token)s]"
    else:
        formatter.formatMessage = logging.StrFormatStyle("{message} [{auth_token}]").format
    log.info("paid", extra={"auth_token": SECRET, "user": "ada"})
    assert only(follower) == ("paid", {"user": "ada"})


def test_a_formatter_can_copy_and_pickle_its_record(follower, log):
    class Copying(logging.Formatter):
        def format(self, record):
            self.copy = self.duplicate(record)
            return super().format(self.copy)

    formatter = Copying()
    console(log, formatter)
    # What a formatter does with a pickle cannot be observed.
    for formatter.duplicate, attributes in [(copy.copy, {"user": "ada"}), (lambda it: pickle.loads(pickle.dumps(it)), {})]:
        log.info("paid", extra={"user": "ada"})
        assert only(follower) == ("paid", attributes) and b"logdrive._" not in pickle.dumps(formatter.copy)


@pytest.mark.parametrize("prefix", ["@cee:", "12:00 INFO "])
def test_a_json_line_may_have_a_prefix(follower, log, prefix):
    class Prefixed(Json):
        def format(self, record):
            return prefix + super().format(record)

    console(log, Prefixed())
    log.info("paid", extra={"user": "ada", "omitted": SECRET})
    assert only(follower) == ("paid", {"event": "sale", "user": "ada"})


def test_a_line_of_text_may_end_with_json(follower, log):
    console(log, Masking("%(message)s %(body)s"))
    log.info("card %s", SECRET, extra={"body": '{"event": "sale"}'})
    assert only(follower) == ('card **** {"event": "sale"}', {})


def test_a_masked_value_is_found_within_a_word_of_another_extra(follower, log):
    console(log, Masking("%(message)s %(token)s"))
    log.info("paid", extra={"token": SECRET, "headers": {"authorization": f"Bearer_{SECRET}"}, "user": "ada"})
    assert only(follower) == ("paid", {"user": "ada"})


def test_redact_applies_to_an_extra_that_repeats_a_listed_one(log):
    follower = logdrive.follow("memory://?follow.fields=true&redact=card")
    console(log, Coloured("%(message)s %(card)s"))
    log.info("paid", extra={"card": SECRET, "copy": SECRET})
    record = only(follower)
    follower.stop()
    assert record == ("paid", {"card": "[REDACTED]", "copy": "[REDACTED]"})


@pytest.mark.parametrize("formatter", [Masking("%(message)s %(count)05d %(time).2f s"), Masking("{message} {count:05d} {time:.2f}", style="{")])
def test_a_padded_or_rounded_number_is_sent_as_the_line_shows_it(follower, log, formatter):
    console(log, formatter)
    log.info("paid", extra={"count": 7, "time": 1.2345})
    assert only(follower) == ("paid", {"count": "00007", "time": "1.23"})


@pytest.mark.parametrize("form", ["text", "otel"])
def test_a_nested_member_stays_json(receiver, log, form):
    follower = logdrive.follow(receiver.url(format=form, redact="pin", **{"follow.fields": "true"}))
    console(log, Json())
    log.info("paid", extra={"user": {"roles": [None, True], "pin": "sesame"}})
    assert follower.stop(50)

    [record] = receiver.records()
    user = json.loads(record["attributes"]["user"]) if form == "text" else json.loads(record["value"])["user"]
    assert user == {"roles": [None, True], "pin": "[REDACTED]"}


def test_the_formatter_of_a_queue_still_hides_extras(follower, log):
    log.addHandler(queued := logging.handlers.QueueHandler(queue.Queue()))
    queued.setFormatter(Masking("%(message)s %(card)s"))
    for formatter in (None, Coloured()):
        log.info("paid", extra={"card": SECRET})
        console(formatter=formatter).handle(queued.queue.get_nowait())
        text, attributes = only(follower)
        assert text.endswith("paid ****") and attributes == {}


@pytest.mark.parametrize("formatter", [Json(), Coloured("%(message)s")])
def test_redact_applies(log, formatter):
    follower = logdrive.follow("memory://?follow.fields=true&redact=user,card")
    console(log, formatter)
    log.error("%(card)s of lovelace", {"card": SECRET}, extra={"user": "lovelace"}, exc_info=failure(SECRET))
    record = only(follower)
    follower.stop()
    assert record[0] == "[REDACTED] of [REDACTED]" and SECRET not in repr(record) and "lovelace" not in repr(record)


@pytest.mark.parametrize(("extras", "attributes"), [(True, {"card": SECRET, "user": "ada"}), (False, {})])
def test_the_argument_extras_decides_if_it_is_given(log, extras, attributes):
    follower = logdrive.follow("memory://?follow.fields=true", extras=extras)
    console(log, Masking("%(message)s %(card)s"))
    log.info("paid", extra={"card": SECRET, "user": "ada"})
    record = only(follower)
    follower.stop()
    assert record == ("paid", attributes)


def test_threads_lose_nothing_at_a_handler_that_must_be_seen_to_format(follower, log):
    class Own(logging.Handler):
        def emit(self, record):
            # A copy, so that only the call of `format` shows that it formats.
            self.format(copy.copy(record))

    log.addHandler(Own())
    log.info("first")
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(log.info, map(str, range(2000))))
    finally:
        sys.setswitchinterval(interval)
    assert sorted(it.text for it in follower.client.take_records()) == sorted(["first", *map(str, range(2000))])


HANDLERS = """
    import logging
    class Keeping(logging.Handler):
        def emit(self, record):
            self.last = record
    class Direct(logging.Handler):
        def emit(self, record):
            print(logging.Formatter().format(record))
    console = logging.StreamHandler()
    console.setLevel("WARNING")
    logging.basicConfig(level="INFO", handlers=[%s])
    for _ in range(2):
        logging.warning("shown")
        logging.info("detail")
"""


@pytest.mark.parametrize(
    ("handlers", "is_on", "sent", "warnings"),
    [
        ("Keeping(), console", "true", ["shown"], 1),
        ("console, Keeping(), Keeping()", "true", ["shown"], 1),
        ("Keeping(), logging.StreamHandler()", "true", ["shown", "detail"], 0),
        ("Direct(), Keeping()", "true", ["shown", "detail"], 0),
        ("Keeping()", "false", ["shown", "detail"], 0),
    ],
)
def test_only_a_handler_that_formats_is_a_writer(programs, receiver, handlers, is_on, sent, warnings):
    ended = run(programs, HANDLERS % handlers, PYTHON_LOGDRIVE_URL=receiver.url(**{"follow.fields": is_on}), PYTHONWARNINGS="error")
    assert (receiver.messages(), ended.stderr.count("logdrive:"), ended.stderr.count("__main__.Keeping")) == (sent * 2, warnings, warnings)
    assert ended.stderr.count("set follow.fields=false to send them") == warnings


# Generated formatters. Each puts a secret in one part of a record, and hides it in one way.

MASKS = {
    "stars": lambda secret: "****",
    "nothing": lambda secret: "",
    "the last digits": lambda secret: secret[-4:],
    "a digest": lambda secret: hashlib.sha256(secret.encode()).hexdigest()[:8],
}
PARTS = ["message", "argument", "extra", "number", "nested extra", "exception", "cause"]
STANDARD = {*vars(logging.makeLogRecord({})), "message", "asctime"}


def extras_of(record):
    return {name: value for name, value in vars(record).items() if name not in STANDARD}


def as_json(record, text):
    return json.dumps({"message": record.getMessage(), **extras_of(record), "trace": text.partition("\n")[2]})


# The format, and the source of an expression that adds to its `text`. Only some name the extra.
LAYOUTS = [
    ("%(asctime)s %(message)s %(NAME)s", "text"),
    ("NAME=%(NAME)r %(levelname)s %(message)s", "text"),
    ("%(message)s", "f'{record.NAME} {text}'"),
    ("%(message)s", "f'{text} ({getattr(record, self.field)})'"),
    ("%(message)s", "self.inner.format(record)"),
    ("%(message)s", "' '.join(map(str, extras_of(record).values())) + ' ' + text"),
    ("%(message)s", "f'{text} {extras_of(record)}'"),
    ("%(message)s", "as_json(record, text)"),
]
# Statements that hide the secret before and after the line is made.
WAYS = [
    ("pass", "line = hide(line)"),
    ("record = copy.copy(record); hide_in(record)", "pass"),
    ("hide_in(record)", "pass"),
    ("saved = record.msg, record.args, record.NAME; hide_in(record)", "record.msg, record.args, record.NAME = saved"),
]
FORMATTER = """
class Generated(logging.Formatter):
    def format(self, record):
        {before}
        text = super().format(record)
        line = {expression}
        {after}
        return line

def hide_in(record):
    record.msg, record.args = hide(record.getMessage()), None
    if secret in str(record.NAME):
        record.NAME = hide(str(record.NAME))
    if record.exc_info:
        record.exc_text = hide(logging.Formatter().formatException(record.exc_info))
"""


def generated_formatter(rng, name, secret):
    template, expression = rng.choice(LAYOUTS)
    before, after = rng.choice(WAYS)
    mask = MASKS[rng.choice(sorted(MASKS))](secret)
    scope = dict(copy=copy, logging=logging, extras_of=extras_of, as_json=as_json, secret=secret, hide=lambda it: it.replace(secret, mask))
    exec(FORMATTER.format(before=before, expression=expression, after=after).replace("NAME", name), scope)

    formatter = scope["Generated"](template.replace("NAME", name))
    if "self.field" in expression:
        formatter.field = name
    if "self.inner" in expression:
        formatter.inner = logging.Formatter(f"[%({name})s] %(message)s")
    return formatter


def log_secret(log, part, name, secret):
    value = {"extra": secret, "number": int(secret), "nested extra": {"number": secret}}.get(part, "harmless")
    error = {"exception": failure(secret), "cause": failure()}.get(part)
    if part == "cause":
        error.__cause__ = failure(secret)

    message = f"paid with {secret} %s" if part == "message" else "paid with %s"
    log.error(message, secret if part == "argument" else "card", extra={name: value, "user": "ada"}, exc_info=error)


@pytest.mark.parametrize("part", PARTS)
def test_a_generated_formatter_that_masks_leaks_nothing(follower, log, part):
    handler = console(log)
    for seed in range(150):
        rng = random.Random(seed)
        name, secret = rng.choice(["card", "token", "x"]), str(rng.randrange(10**11, 10**12))
        handler.setFormatter(generated_formatter(rng, name, secret))
        log_secret(log, part, name, secret)

        text, attributes = only(follower)
        assert secret not in handler.stream.getvalue(), f"the formatter of seed {seed} masks nothing"
        assert secret not in repr((text, attributes)), f"seed {seed}"
        if part not in ("message", "argument"):
            assert (text, attributes["user"]) == ("paid with card", "ada"), f"seed {seed}"
