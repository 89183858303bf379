"""Translates the arguments of the handlers in `logging` into a URL and client options.

The class that a configuration has replaced is unknown here, so its arguments must identify it.
"""

from __future__ import annotations

import logging
import os
import re
import sys

from logdrive import _environment
from logdrive._errors import ConfigurationError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, TextIO

# The parameters that follow `filename` in each of the standard classes.
_OF_FILE = ("mode", "encoding", "delay", "errors")
_OF_ROTATING = ("mode", "maxBytes", "backupCount", "encoding", "delay", "errors")
_OF_TIMED = ("when", "interval", "backupCount", "encoding", "delay", "utc", "atTime", "errors")
_TIMED = ("when", "interval", "utc", "atTime")
_ROTATION = ("maxBytes", "backupCount", *_TIMED)

_DAY_SECONDS = 86_400
_DATE = "%Y-%m-%d"
_WEEKDAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
# For each `when`, the seconds of one interval and the suffix of a rotated file.
_PERIODS = {
    "S": (1, f"{_DATE}_%H-%M-%S"),
    "M": (60, f"{_DATE}_%H-%M"),
    "H": (3_600, f"{_DATE}_%H"),
    "D": (_DAY_SECONDS, _DATE),
    "MIDNIGHT": (_DAY_SECONDS, _DATE),
    **{f"W{day}": (7 * _DAY_SECONDS, _DATE) for day in range(7)},
}
# The limits of `rotate.bytes`, `rotate.keep` and `rotate.interval`.
_BYTES_MIN = 1 << 10
_BYTES_MAX = 1 << 40
_BACKUPS_MAX = 100_000
_INTERVAL_SECONDS_MAX = 366 * _DAY_SECONDS

# A scheme, a port, a password, an unexpanded variable or a query.
_SIGN_OF_URL = r"://|:\d+($|[,/?])|:.*@|\$|\?.*="
# What cannot be a host and a topic: an explicit start, or a log's suffix below a plain name.
_SIGN_OF_PATH = r"\.{0,2}/[^/]|[\w-]+/.*\.(log|txt|jsonl?)$"
_URL_ESCAPES = str.maketrans({"%": "%25", "?": "%3F", "#": "%23", " ": "%20"})
_DEVICES = {"/dev/stdout": "stdout://", "/dev/stderr": "stderr://"}


class Translated:
    """What a handler opens."""

    def __init__(self, target: Any, options: dict[str, Any], is_standard: bool = False) -> None:
        self.target = target
        self.options = options
        # Whether a path or a stream has named the destination, as for a standard handler.
        self.is_standard = is_standard
        # A stream that only Python can write to.
        self.stream: TextIO | None = None
        # Standard output, if `print` leaves its lines in a buffer.
        self.buffered: TextIO | None = None
        # The file that `mode="w"` empties.
        self.path_to_empty: str | None = None


def is_path(target: object) -> bool:
    """Returns whether `target` names a file. A mistyped URL must fail instead of becoming one."""
    if not isinstance(target, str):
        return isinstance(target, os.PathLike)
    if re.search(_SIGN_OF_URL, target):
        return False
    if re.match(_SIGN_OF_PATH, target):
        return True
    directory = os.path.dirname(target)
    return os.path.isdir(directory) if directory else "." in target


def name_positional(target: object, level: Any, rest: tuple[Any, ...]) -> tuple[Any, dict[str, Any]]:
    """Returns the level and, by name, the other arguments that follow `target`.

    `fileConfig` passes them by position. The second one is a level unless it is a file's `mode` or
    `when`.
    """
    names: tuple[str, ...] = ()
    if is_path(target) and isinstance(level, str):
        if level.upper() in _PERIODS:
            names = _OF_TIMED
        elif re.fullmatch("[rwax][bt+]*", level):
            has_size = bool(rest) and isinstance(rest[0], (int, float))
            names = _OF_ROTATING if has_size else _OF_FILE
    if len(rest) > max(len(names) - 1, 0):
        raise TypeError("too many positional arguments; pass those after the level by name")
    if not names:
        return level, {}
    return logging.NOTSET, dict(zip(names, (level, *rest)))


def translate(target: Any, arguments: dict[str, Any]) -> Translated:
    """Separates the standard handlers' arguments from the client options, and translates them."""
    options = dict(arguments)
    stream = options.pop("stream", None)
    filename = options.pop("filename", None)
    given = {name: options.pop(name) for name in ("mode", "delay", *_ROTATION) if name in options}
    if filename is not None and target is not None:
        raise ConfigurationError(
            "`filename` and the URL or target both name the destination; remove one, or add the "
            'file as destination_file="file://./app.log"'
        )
    if filename is not None or is_path(target):
        return _of_file(os.fsdecode(target if filename is None else filename), given, options)
    for name, value in given.items():
        if value and (name, value) != ("mode", "a") and name != "delay":
            raise ConfigurationError(
                f"`{name}` needs a path; pass `filename` in place of the URL or stream, or remove "
                f"`{name}` and use options such as rotate_bytes and rotate_interval"
            )
    if hasattr(target, "write"):
        return _of_stream(target, options)
    # Jupyter merges its own `stream` into a handler that has another destination.
    if target is not None or "url" in options:
        return Translated(target, options)
    if stream is not None:
        return _of_stream(stream, options)
    if options or _environment.variable("LOGDRIVE_URL") or _has_otel_endpoint():
        return Translated(None, options)
    return _of_stream(sys.stderr, options)


def _has_otel_endpoint() -> bool:
    return any(_environment.variable(f"OTEL_EXPORTER_OTLP_{name}") for name in ("ENDPOINT", "LOGS_ENDPOINT"))


def _of_stream(stream: Any, options: dict[str, Any]) -> Translated:
    if stream is not None and not hasattr(stream, "write"):
        raise ConfigurationError(
            f"`stream` is a {type(stream).__name__}, which has no `write`; in a dictConfig, use ext://sys.stdout"
        )
    is_stdout = stream is not None and stream is sys.__stdout__
    translated = Translated("stdout://" if is_stdout else "stderr://", options, is_standard=True)
    if not is_stdout and stream is not sys.__stderr__:
        translated.stream = stream
    if is_stdout and not (getattr(stream, "line_buffering", False) or getattr(stream, "write_through", False)):
        translated.buffered = stream
    return translated


def _of_file(filename: str, given: dict[str, Any], options: dict[str, Any]) -> Translated:
    path = os.path.abspath(filename)
    if path in _DEVICES:
        return Translated(_DEVICES[path], options, is_standard=True)
    mode = given.get("mode", "a")
    if not re.fullmatch("[wa][t+]*", str(mode)):
        raise ConfigurationError(f"mode={mode!r} is not supported; use 'a' or 'w'")
    if (given.get("maxBytes") or 0) > 0:
        # `RotatingFileHandler` does the same.
        mode = "a"
    if given.get("delay") and not mode.startswith("a"):
        raise ConfigurationError(f"`delay` cannot postpone mode={mode!r}; remove `delay`, or use mode='a'")
    rotation = _rotation(os.path.basename(path), given)
    if "rotate_name" in options:
        rotation.pop("rotate_pattern", None)
    translated = Translated(f"file://{path.translate(_URL_ESCAPES)}", {**rotation, **options}, is_standard=True)
    if mode.startswith("w") and os.path.isfile(path):
        translated.path_to_empty = path
    return translated


def _rotation(name: str, given: dict[str, Any]) -> dict[str, Any]:
    size_bytes = int(given.get("maxBytes") or 0)
    backups = int(given.get("backupCount") or 0)
    options: dict[str, Any]
    if any(argument in given for argument in _TIMED):
        options, suffix = _schedule(given)
    elif backups > 0 and "maxBytes" not in given:
        raise ConfigurationError(
            "`backupCount` does not say when to rotate; add `maxBytes`, or when='h' for the default "
            "of TimedRotatingFileHandler"
        )
    elif backups > 0 and size_bytes > 0:
        options, suffix = {}, "%i"
    else:
        # `RotatingFileHandler` never rotates if either is zero.
        return {}
    if size_bytes > 0:
        options["rotate_bytes"] = _within("maxBytes", size_bytes, _BYTES_MIN, _BYTES_MAX)
    if backups > 0:
        options["rotate_keep"] = _within("backupCount", backups, 1, _BACKUPS_MAX)
    # A pattern cannot spell these characters, so such a file's backups get the default names.
    if not re.search("^~|[{}]", name):
        options["rotate_pattern"] = f"{name.replace('%', '%%')}.{suffix}"
    return options


def _schedule(given: dict[str, Any]) -> tuple[dict[str, Any], str]:
    """Returns the options for a `TimedRotatingFileHandler`, and the suffix of its rotated files."""
    when = str(given.get("when", "h")).upper()
    if when not in _PERIODS:
        raise ConfigurationError(f"when={given['when']!r} is not supported; use S, M, H, D, midnight or W0 to W6")
    unit_seconds, suffix = _PERIODS[when]
    count = _within("interval", given.get("interval", 1), 1, _INTERVAL_SECONDS_MAX // unit_seconds)
    options = {
        "rotate_interval": f"{int(count * unit_seconds)}s",
        "time_zone": "utc" if given.get("utc") else "local",
    }
    at_time = given.get("atTime")
    if at_time is not None and not hasattr(at_time, "strftime"):
        raise ConfigurationError(f"atTime={at_time!r} is not a datetime.time; pass one, or use rotate_at='02:30'")
    time = "00:00:00" if at_time is None else at_time.strftime("%H:%M:%S")
    if when == "MIDNIGHT":
        options["rotate_at"] = time
    elif when.startswith("W"):
        # Without `atTime`, the standard handler rotates at the midnight that ends the day.
        day = int(when[1]) + (at_time is None)
        options["rotate_at"] = f"{_WEEKDAYS[day % 7]} {time}"
    return options, suffix


def _within(name: str, value: Any, lowest: int, highest: int) -> Any:
    if not isinstance(value, (int, float)) or not lowest <= value <= highest:
        raise ConfigurationError(f"{name}={value!r} is not supported; use a number from {lowest} to {highest}")
    return value
