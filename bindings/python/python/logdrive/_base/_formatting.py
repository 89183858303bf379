"""Message formatting for the uncommon cases: redacted named arguments and invalid arguments."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable

REDACTED = "[REDACTED]"
# Holds the application's own level, if a record below it may have been passed on only for logdrive.
OWN_LEVEL_FIELD = "_logdrive_own_level"
BLANK_RECORD = logging.LogRecord("", 0, "", 0, "", (), None)
STANDARD_FIELDS = {*vars(BLANK_RECORD), "message", "asctime"}
STANDARD_FIELDS.add(OWN_LEVEL_FIELD)

# The SGR sequences with which a formatter colours its line for a terminal.
_COLOURS = r"\x1b\[[0-9;:]*m"
_PLACEHOLDER = r"%%|%\(([^)]*)\)[-#0 +.\d]*[hlL]?[a-zA-Z]"
_NUMERIC_PLACEHOLDER = r"%%|%\(([^)]*)\)([-#0 +\d]*)[.\d]*[hlL]?[cdiuoxXeEfFgG]"


def redact_template(template: str, is_redacted: Callable[[str], bool]) -> str:
    """Replaces the `%(name)s` placeholders of redacted names."""
    return re.sub(_PLACEHOLDER, lambda match: REDACTED if match[1] and is_redacted(match[1]) else match[0], template)


def with_text_placeholders(template: str, is_text: Callable[[str], bool]) -> str:
    """Turns the numeric placeholders of some names, such as `%(name)8.2f`, into `%(name)8s`."""

    def replace(match: re.Match[str]) -> str:
        return f"%({match[1]}){match[2]}s" if match[1] and is_text(match[1]) else match[0]

    return re.sub(_NUMERIC_PLACEHOLDER, replace, template)


def without_colours(line: str) -> str:
    """Removes the sequences that colour a line for a terminal."""
    if "\x1b" not in line:
        return line

    # terminfo's reset also selects the default character set.
    return re.sub(_COLOURS, "", line).replace("\x1b(B", "")


def copied(record: logging.LogRecord) -> logging.LogRecord:
    """Like `copy.copy`, which only a subclass needs."""
    if type(record) is not type(BLANK_RECORD):
        import copy

        return copy.copy(record)
    duplicate = object.__new__(type(record))
    vars(duplicate).update(vars(record))
    return duplicate


def copy_results(formatted: logging.LogRecord, record: logging.LogRecord) -> None:
    """Gives a record what a formatter has set in its copy. The caller and later handlers may read that."""
    if hasattr(formatted, "message"):
        is_same = formatted.msg is record.msg and formatted.args is record.args
        record.message = formatted.message if is_same else record.getMessage()
    if hasattr(formatted, "asctime"):
        record.asctime = formatted.asctime


def unformatted(template: object, arguments: tuple[object, ...]) -> str:
    """Returns the message for a template that does not match its arguments."""
    return " ".join(map(text, (template, *arguments)))


def text(value: object) -> str:
    """Returns `str(value)`, or a placeholder if that raises."""
    try:
        return value.decode(errors="backslashreplace") if isinstance(value, bytes) else str(value)
    except Exception:
        return f"<{type(value).__name__} without a text>"
