"""Sends the records that `follow` has chosen, each in the form that its writer allows."""

from __future__ import annotations

import logging
import sys
import time

from logdrive._base import _formatting, _warnings
from logdrive._client import _exit
from logdrive._follow import _shown
from logdrive._frameworks import _events, _masking, _originals
from logdrive._handler import Handler

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


class Output(Handler):
    """The handler behind a follower. It is on no logger."""

    _is_follower = True

    def __init__(self, url: str, **options: Any) -> None:
        super().__init__(url, **options)
        # Earlier records have not passed our record factory.
        self.opened_at = time.time()

        # Whether a record gets the extras that a custom formatter does not name.
        self._adds_extras = self.target._follows_fields if self._extras is None else self._extras
        self._keeps_json = self.target._passes_json_through or self._extras is False

    def send_line(self, record: logging.LogRecord, line: object, template: object, extras: _shown.Extras) -> None:
        """Sends what a writer's line shows of a record. `_shown.of_line` describes the arguments."""
        text = line if type(line) is str and "\x1b" not in line else _formatting.without_colours(_formatting.text(line))
        is_whole = self._extras is False or (self._keeps_json and text.startswith("{"))
        if extras is _shown.Extras.ON_REQUEST and not self._adds_extras:
            extras = _shown.Extras.SHOWN

        try:
            shown = (text, {}, True) if is_whole else _shown.of_line(record, text, str(template), extras)
        except Exception:
            # The formatter may have left a record that cannot be formatted again, or a value's `str` fails.
            shown = (text, {}, True)
        self._send_shown(record, *shown)

    def send_plain(self, record: logging.LogRecord, writer: Any) -> None:
        """Sends a record that a plain formatter has written. Its message may be a line of JSON, as from structlog."""
        may_unpack = not self._keeps_json and _originals.is_plain(writer.formatter or _originals.default_formatter())
        shown = _shown.of_message(record) if may_unpack else None
        if shown is None:
            self.handle(record)
        else:
            self._send_shown(record, *shown)

    def _send_shown(self, record: logging.LogRecord, message: str, attributes: dict[Any, Any], is_changed: bool) -> None:
        # The core cannot apply `redact` to the values of the fields that it does not get.
        if self._redacts:
            masking = _masking.Masking(self.target)
            masking.record(_events.unpacked(record))
            message = masking.finish(message)
            attributes = _shown.scanned(attributes, masking.finish)
        if self._thread_name:
            attributes = {"thread": record.threadName, **attributes}

        try:
            self._write_shown(record, message, attributes, is_changed)
        except Exception:
            # It has been counted.
            self.handleError(record)

    def fail(self, record: logging.LogRecord) -> None:
        """Counts and reports a record that the current exception has kept from being sent."""
        self._count_invalid(record)
        self.handleError(record)

    def close(self) -> None:
        """Does nothing: `dictConfig` closes every handler that exists, which would end the run."""

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802
        """Writes only a line, because the program's handler has printed the traceback of the same error."""
        self._report(record, "error", _formatting.text(sys.exc_info()[1]))

    def warn(self, message: str) -> None:
        """Writes a line to standard error, past any redirection to the log."""
        if self.target._warns:
            _warnings.write_to_real_stderr(f"logdrive: {message}")

    def _report(self, record: logging.LogRecord, kind: str, error: Exception | str) -> None:
        if self._reports.due(kind):
            self.warn(f"cannot log a record as it was given: {_formatting.text(error)}")

    def _open_again(self) -> None:
        """A stopped follower stays closed, even if another thread was about to send."""

    def _handle_formatted(self, record: logging.LogRecord) -> None:
        self.emit(record)

    def _follow_levels(self) -> None:
        super()._follow_levels()
        # The follower may be older than the import of uvicorn.
        _exit.hook_uvicorn()

    def _describe_originals(self) -> _originals.Originals:
        originals = super()._describe_originals()
        # `Handler.handle` is replaced by our own hook, which hides nothing.
        originals.base_handle = originals.default_formatter
        return originals
