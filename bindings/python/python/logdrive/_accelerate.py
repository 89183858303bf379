"""`logdrive.accelerate`. The native `Accelerator` does the work of each call."""

from __future__ import annotations

import functools
import logging
import sys
from typing import NamedTuple

from logdrive import _native, _originals


class Bypass(NamedTuple):
    """What an accelerated call skips, besides the handler's own `Originals`."""

    # The name and function of each method.
    of_logger: list[tuple[str, object]]
    of_null_handler: list[tuple[str, object]]
    null_handler_class: type[logging.NullHandler]
    record_class: type[logging.LogRecord]
    record_init: _originals.Attribute
    logging_globals: dict[str, object]
    # Whether `LogRecord` calls `time.time_ns` instead of `time.time`.
    has_nanosecond_clock: bool


class RecordCollector:
    """Stands in for a logger in `Logger._log`, to get the record of a call that has failed."""

    record: logging.LogRecord

    def __init__(self, logger: logging.Logger) -> None:
        self.name = logger.name
        self.findCaller = logger.findCaller
        self.makeRecord = logger.makeRecord

    def handle(self, record: logging.LogRecord) -> None:
        self.record = record


def accelerate() -> None:
    """Makes `logging` calls skip the `LogRecord` while only a `logdrive.Handler` would read it.

    The records stay the same. A call takes the usual path whenever anything else could observe its
    record, such as another handler, a filter or a record factory, even if that is added later.
    """
    original = getattr(logging.Logger, "_log")
    # Either this has run before, or another library has wrapped the method and sees every call.
    if not _originals.is_original(original):
        return
    bypass = Bypass(
        of_logger=_originals.methods(logging.Logger, "isEnabledFor", "makeRecord", "handle", "filter", "callHandlers"),
        of_null_handler=_originals.methods(logging.NullHandler, "handle"),
        null_handler_class=logging.NullHandler,
        record_class=logging.LogRecord,
        record_init=_originals.attribute("LogRecord.__init__"),
        logging_globals=vars(logging),
        has_nanosecond_clock=sys.version_info >= (3, 13),
    )
    accelerator = _native.Accelerator(original, bypass)
    if accelerator is not original:
        setattr(logging.Logger, "_log", functools.update_wrapper(accelerator, original))
