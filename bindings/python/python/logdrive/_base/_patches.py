"""Installs and removes everything that logdrive replaces in other modules.

Without `PYTHON_LOGDRIVE_URL`, importing logdrive replaces nothing. Each patch has a trigger, and
stays unless its end is listed:

* HANDLE: `logging.Handler.handle`, from `follow` until `stop`.
* `format` of one handler, while it has a record of which `follow` needs the line (see `_follow._lines`).
* LOG: `logging.Logger._log`, for `accelerate` and `basicConfig`.
* LEVEL_METHODS: `Logger.debug` and the like and `LoggerAdapter.log`, while there is a flight recorder
  or a temporary level for a source file.
* GET_LOGGER: `getLogger` of the loggers' manager, while there is a temporary level.
* FACTORY: the record factory, for a server or a typed format if OpenTelemetry is installed, and for the
  middleware in front of a queue.
* EXCEPTIONS: `sys.excepthook` and `threading.excepthook`, for `follow` or a flight recorder.
* CONSOLES: the name `sys` in the module `code`, for `follow`.
* BOOTSTRAP: `BaseProcess._bootstrap` of `multiprocessing`, for `follow`.
* `add_to_config`: an entry in `_config` of its processes, for `follow`.
* `add_finder`: the first entry of `sys.meta_path`, for `follow`, which waits for the imports of
  `multiprocessing`, `code`, loguru and structlog.
* ADD_HANDLER: `logging.Logger.addHandler`, for `PYTHON_LOGDRIVE_URL`, until the program's log has a handler.
* ABRUPT_EXIT: `os._exit`, `os.execv` and `os.execve`, for `PYTHON_LOGDRIVE_URL`.
* SIGNAL: `_signal.signal`, for any client.
* UVICORN: the name `signal` in `uvicorn.server`, for any client.
* UWSGI: `uwsgi.post_fork_hook`, for a handler in the master of uWSGI.
* STRUCTLOG: the methods of structlog's filtering logger, while there is a flight recorder or a
  temporary level.
* STRUCTLOG_WRITE: the methods of structlog's own file loggers, from `follow` until their first line.
* LOGURU: `_log` of loguru's logger, `emit` and `__getstate__` of its handlers, `format_exception` of their formatters,
  `write` of its sinks for functions and streams, and `__setattr__` of its lines, for `follow`.
* LOGGER_ENTRIES: `isEnabledFor` and `handle` of `logging.Logger`, for `follow`, once loguru has written to a sink
  that is no file.
* STREAM_FLUSH: `logging.StreamHandler.flush`, for `follow`, once a program with loguru has used such a handler
  with its own `emit` or stream.

The callbacks of `atexit` and `os.register_at_fork` replace nothing, and are not listed.
"""

from __future__ import annotations

import functools
import logging
import sys
from collections.abc import Callable

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Stands for an attribute that its owner inherits or lacks.
_ABSENT = object()


class Patch:
    """The replacements of attributes that serve one purpose."""

    def __init__(self) -> None:
        # By the owner's `id` and the attribute's name: the owner, the original and the replacement.
        self._replaced: dict[tuple[int, str], tuple[object, object, object]] = {}

    def __bool__(self) -> bool:
        """Returns whether anything is replaced."""
        return bool(self._replaced)

    def install(self, owner: object, name: str, replacement: object) -> None:
        """Replaces an attribute. `remove` restores the value that it has now."""
        self._replaced[id(owner), name] = (owner, vars(owner).get(name, _ABSENT), replacement)
        setattr(owner, name, replacement)

    def wrap(self, kind: type, name: str, wrapper: Callable[..., object]) -> None:
        """Replaces a method with `wrapper`, which gets the original before the other arguments."""
        original = getattr(kind, name)

        @functools.wraps(original)
        def method(*arguments: Any, **keywords: Any) -> object:
            return wrapper(original, *arguments, **keywords)

        self.install(kind, name, method)

    def is_installed(self, owner: object, name: str) -> bool:
        """Returns True also if the replacement has been wrapped, but not if the original is back."""
        entry = self._replaced.get((id(owner), name))
        return entry is not None and vars(owner).get(name, _ABSENT) is not entry[1]

    def unpatched(self, owner: object, name: str) -> object:
        """Returns an attribute of a module as it would be after `remove`."""
        value = getattr(owner, name)
        entry = self._replaced.get((id(owner), name))
        return entry[1] if entry is not None and value is entry[2] else value

    def remove(self, owner: object, name: str) -> None:
        """Restores an attribute. A replacement that has been wrapped in turn stays."""
        entry = self._replaced.get((id(owner), name))
        if entry is None or vars(owner).get(name) is not entry[2]:
            return

        self._replaced.pop((id(owner), name), None)
        if entry[1] is _ABSENT:
            delattr(owner, name)
        else:
            setattr(owner, name, entry[1])

    def remove_all(self) -> None:
        """Calls `remove` for each attribute."""
        for (_, name), (owner, _, _) in list(self._replaced.items()):
            self.remove(owner, name)


def add_to_config(process: Any, entry: object) -> None:
    """Gives a process of `multiprocessing` an entry that its workers inherit."""
    process._config["logdrive"] = entry


def add_finder(finder: Any) -> None:
    """Has each import ask this finder first."""
    if finder not in sys.meta_path:
        sys.meta_path.insert(0, finder)


HANDLE = Patch()
LOG = Patch()
LEVEL_METHODS = Patch()
GET_LOGGER = Patch()
FACTORY: Callable[[Any], None] = logging.setLogRecordFactory
EXCEPTIONS = Patch()
CONSOLES = Patch()
BOOTSTRAP = Patch()
ADD_HANDLER = Patch()
ABRUPT_EXIT = Patch()
SIGNAL = Patch()
UVICORN = Patch()
UWSGI = Patch()
STRUCTLOG = Patch()
STRUCTLOG_WRITE = Patch()
LOGURU = Patch()
LOGGER_ENTRIES = Patch()
STREAM_FLUSH = Patch()
