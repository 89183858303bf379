"""Translates the arguments of the handlers in `logging` into a URL and client options.

The class that a configuration has replaced is unknown here, so its arguments must identify it.
"""

from __future__ import annotations

import logging
import os
import re
import sys
from types import SimpleNamespace

from logdrive._base import _environment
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
_BYTES_MAX = 1 << 40
_BACKUPS_MAX = 100_000
_INTERVAL_SECONDS_MAX = 366 * _DAY_SECONDS

# A scheme or a query.
_SIGN_OF_URL = r"://|\?.*="
# A port, a password or an unexpanded variable. The name of a directory or file may have those too.
_HINT_OF_URL = r":\d+($|[,/?])|:.*@|\$"
_START_OF_PATH = r"\.{0,2}/[^/]"
# What cannot be a host and a topic: a log's suffix below a plain name.
_SIGN_OF_PATH = r"[\w-]+/.*\.(log|txt|jsonl?)$"
_URL_ESCAPES = str.maketrans({"%": "%25", "?": "%3F", "#": "%23", " ": "%20"})
_DEVICES = {"/dev/stdout": "stdout://", "/dev/stderr": "stderr://"}


class Translated:
    """What a handler opens."""

    def __init__(self, target: Any, options: dict[str, Any], is_standard: bool = False) -> None:
        self.target = target
        self.options = options
        # Whether a path or a stream has named the destination, as for a standard handler.
        self.is_standard = is_standard
        # Whether the core chooses between OpenTelemetry's endpoint and standard error.
        self.is_inferred = False
        # The Python stream that gets the console's lines.
        self.stream: TextIO | None = None
        # Whether that stream is the only destination that was asked for.
        self.is_only_stream = False
        # The file that `mode="w"` empties, and whether `delay` postpones that until the first record.
        self.path_to_empty: str | None = None
        self.is_delayed = False
        # Each describes an argument that is honoured only in part.
        self.warnings: list[str] = []

    def lend(self, stream: TextIO | None, destination: str = "main") -> None:
        """Has the calls write the lines of a destination to `stream`, if that is a console."""
        self.stream = stream
        self.is_only_stream = destination == "main"
        self.options["_console"] = SimpleNamespace(
            destination=destination if stream is not None else "",
            # Whether the core can reach the stream by its descriptor.
            is_standard=is_standard_stream(stream),
            # Whether the console is the destination if no variable names another.
            is_default=self.target is None and not self.options,
        )


def is_standard_stream(stream: object) -> bool:
    return stream is sys.__stdout__ or stream is sys.__stderr__


def url_of_console(stream: object) -> str:
    """Returns where the core writes the lines that belong to no call, such as a rate limit's summary."""
    return "stdout://" if stream is not None and stream is sys.__stdout__ else "stderr://"


def is_path(target: object) -> bool:
    """Returns whether `target` names a file. A mistyped URL must fail instead of becoming one."""
    if not isinstance(target, str):
        return isinstance(target, (os.PathLike, bytes))
    if re.search(_SIGN_OF_URL, target):
        return False

    directory = os.path.dirname(target)
    if re.match(_START_OF_PATH, target) or os.path.isdir(directory) or os.path.isfile(target):
        return True
    if re.search(_HINT_OF_URL, target):
        return False
    return bool(re.match(_SIGN_OF_PATH, target)) if directory else "." in target


def _may_be_path(target: object) -> bool:
    """Beside the arguments of a file handler, a plain word is a file's name too."""
    return is_path(target) or (isinstance(target, str) and re.fullmatch(r"[\w-]+", target) is not None)


def name_positional(target: object, level: Any, rest: tuple[Any, ...]) -> tuple[Any, dict[str, Any]]:
    """Returns the level and, by name, the other arguments that follow `target`.

    `fileConfig` passes them by position. The second one is a level unless it is a file's `mode` or
    `when`.
    """
    names: tuple[str, ...] = ()
    if isinstance(level, str) and _may_be_path(target):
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
    if filename is not None or is_path(target) or (given and _may_be_path(target)):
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
    if _environment.variable("LOGDRIVE_URL"):
        return Translated(None, options)

    translated = Translated(None, options)
    translated.is_inferred = True
    translated.lend(sys.stderr)
    return translated


def _of_stream(stream: Any, options: dict[str, Any]) -> Translated:
    if stream is not None and not hasattr(stream, "write"):
        raise ConfigurationError(
            f"`stream` is a {type(stream).__name__}, which has no `write`; in a dictConfig, use ext://sys.stdout"
        )
    translated = Translated(url_of_console(stream), options, is_standard=True)
    translated.lend(stream)
    return translated


def _of_file(filename: str, given: dict[str, Any], options: dict[str, Any]) -> Translated:
    path = os.path.abspath(filename)
    if path in _DEVICES:
        return Translated(_DEVICES[path], options, is_standard=True)

    mode = given.get("mode", "a")
    if not re.fullmatch("[wax][t+]*", str(mode)):
        raise ConfigurationError(f"mode={mode!r} is not supported; use 'a', 'w' or 'x'")
    if (given.get("maxBytes") or 0) > 0:
        # `RotatingFileHandler` does the same.
        mode = "a"
    if mode.startswith("x") and os.path.lexists(path):
        raise FileExistsError(f"mode={mode!r} needs a new file, but {path} exists")

    translated = Translated(f"file://{path.translate(_URL_ESCAPES)}", {}, is_standard=True)
    rotation = _rotation(os.path.basename(path), given, translated.warnings)
    if "rotate_name" in options:
        rotation.pop("rotate_pattern", None)
    translated.options = {**rotation, **options}

    if mode.startswith("w") and os.path.isfile(path):
        translated.path_to_empty = path
        translated.is_delayed = bool(given.get("delay"))
    return translated


def _rotation(name: str, given: dict[str, Any], warnings: list[str]) -> dict[str, Any]:
    size_bytes = int(given.get("maxBytes") or 0)
    backups = int(given.get("backupCount") or 0)
    options: dict[str, Any]
    if any(argument in given for argument in _TIMED):
        options, suffix = _schedule(given, warnings)
    elif backups > 0 and size_bytes > 0:
        options, suffix = {}, "%i"
    else:
        # `RotatingFileHandler` never rotates if either is zero.
        if backups > 0 and "maxBytes" not in given:
            warnings.append(
                f"{name} is not rotated, because `backupCount` does not say when; add `maxBytes`, or "
                "when='h' for the default of TimedRotatingFileHandler"
            )
        return {}

    if size_bytes > 0:
        options["rotate_bytes"] = min(size_bytes, _BYTES_MAX)
    # A larger count stands for no limit.
    if 0 < backups <= _BACKUPS_MAX:
        options["rotate_keep"] = backups
    # A pattern cannot spell these characters, so such a file's backups get the default names.
    if not re.search("^~|[{}]", name):
        options["rotate_pattern"] = f"{name.replace('%', '%%')}.{suffix}"
    return options


def _schedule(given: dict[str, Any], warnings: list[str]) -> tuple[dict[str, Any], str]:
    """Returns the options for a `TimedRotatingFileHandler`, and the suffix of its rotated files."""
    when = str(given.get("when", "h")).upper()
    if when not in _PERIODS:
        raise ConfigurationError(f"when={given['when']!r} is not supported; use S, M, H, D, midnight or W0 to W6")
    unit_seconds, suffix = _PERIODS[when]
    count = given.get("interval", 1)
    if not isinstance(count, (int, float)) or count * unit_seconds < 1:
        raise ConfigurationError(f"interval={count!r} is not supported; use a number that makes a second or more")
    count_max = _INTERVAL_SECONDS_MAX // unit_seconds
    if count > count_max:
        warnings.append(f"interval={count!r} is longer than a year, so {count_max} is used")

    options = {
        "rotate_interval": f"{int(min(count, count_max) * unit_seconds)}s",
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
