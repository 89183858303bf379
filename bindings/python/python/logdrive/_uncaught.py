"""Passes uncaught exceptions to `follow`, once the program's own hooks have reported them."""

from __future__ import annotations

import atexit
import logging
import sys
import threading
import traceback
from collections.abc import Callable
from types import TracebackType

# The `id` of each exception that a hook is reporting, until a handler gets a record with it.
_unlogged: set[int] = set()
# The exception that is ending the main thread, once it has been logged.
_logged_last: BaseException | None = None


def install(send: Callable[[logging.LogRecord], None]) -> None:
    """Has `send` get a record of each uncaught exception that the program does not log itself."""
    of_main, of_threads = sys.excepthook, threading.excepthook

    def report(error: BaseException | None, hook: Callable[[], object]) -> None:
        _unlogged.add(id(error))
        try:
            hook()
        finally:
            # Python does not print the `SystemExit` of a thread.
            if id(error) in _unlogged and error is not None and not isinstance(error, SystemExit):
                send(_record_of(error))
            note_logged(error)

    def in_main(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
        report(error, lambda: of_main(kind, error, trace))

    def in_thread(details: threading.ExceptHookArgs) -> None:
        report(details.exc_value, lambda: of_threads(details))

    def at_exit() -> None:
        # A later hook, such as that of Typer or Rich, need not call ours.
        error = getattr(sys, "last_value", None)
        if isinstance(error, BaseException) and error is not _logged_last and _has_ended_program(error):
            send(_record_of(error))

    sys.excepthook, threading.excepthook = in_main, in_thread
    atexit.register(at_exit)


def note_logged(error: BaseException | None) -> None:
    """Notes that the log has this exception."""
    global _logged_last
    _unlogged.discard(id(error))
    if error is getattr(sys, "last_value", None):
        _logged_last = error


def _has_ended_program(error: BaseException) -> bool:
    """pytest and interactive shells also put the exceptions that they catch in `sys.last_value`."""
    trace = error.__traceback__
    return trace is not None and trace.tb_frame.f_globals.get("__name__") in ("__main__", "runpy")


def _record_of(error: BaseException) -> logging.LogRecord:
    file, line, function = "", 0, ""
    for frame, line in traceback.walk_tb(error.__traceback__):
        file, function = frame.f_code.co_filename, frame.f_code.co_name

    details = (type(error), error, error.__traceback__)
    return logging.LogRecord("root", logging.CRITICAL, file, line, "uncaught exception", (), details, function)
