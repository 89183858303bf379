"""Makes a `LogRecord` for the native `Accelerator`, which otherwise works without one."""

from __future__ import annotations

import logging


class RecordCollector:
    """Stands in for a logger in `Logger._log`, to get the record of a call that has failed."""

    record: logging.LogRecord

    def __init__(self, logger: logging.Logger) -> None:
        self.name = logger.name
        self.findCaller = logger.findCaller
        self.makeRecord = logger.makeRecord

    def handle(self, record: logging.LogRecord) -> None:
        self.record = record
