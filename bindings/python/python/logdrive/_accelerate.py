"""`logdrive.accelerate`. The native `Accelerator` does the work of each call."""

from __future__ import annotations

import functools
import logging

from logdrive import _native, _originals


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
    accelerator = _native.Accelerator(original, _originals.Bypass())
    if accelerator is not original:
        setattr(logging.Logger, "_log", functools.update_wrapper(accelerator, original))
