"""Passes uncaught exceptions to `follow`, once the program's own hooks have reported them."""

from __future__ import annotations

import atexit
import logging
import os
import sys
import threading
import traceback
from collections.abc import Callable
from types import FunctionType, TracebackType

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# These hooks print an exception as it is, or pass it on to the hook in one of these variables.
_PLAIN_PACKAGES = ("apport_python_hook", "exceptiongroup", "logdrive", "rich", "sentry_sdk", "typer")
_EARLIER_HOOKS = ("of_main", "of_threads", "old_excepthook", "_original_except_hook")

# The `id` of each exception that a hook is reporting, until a handler gets a record with it.
_unlogged: set[int] = set()
# By thread, the exception that a hook of the program's own is reporting.
in_own_hook: dict[int, BaseException] = {}
# The exception that is ending the main thread, once it has been logged.
_logged_last: BaseException | None = None
_has_multiprocessing_hook = False


def install(send: Callable[[logging.LogRecord], None], observe_all: Callable[[], None]) -> None:
    """Has `send` get a record of each uncaught exception that the program does not log itself.

    After `observe_all`, each record must reach `note_record` for as long as `in_own_hook` has an entry.
    """
    of_main, of_threads = sys.excepthook, threading.excepthook

    def report(error: BaseException | None, hook: Callable[..., object], *arguments: object) -> None:
        if error is None or error is _logged_last:
            hook(*arguments)
            return

        shows_message = is_plain(hook)
        _unlogged.add(id(error))
        if not shows_message:
            in_own_hook[threading.get_ident()] = error
            observe_all()

        try:
            hook(*arguments)
        finally:
            in_own_hook.pop(threading.get_ident(), None)
            if id(error) in _unlogged and _is_failure(error):
                send(_record_of(error, shows_message))
            note_logged(error)

    def in_main(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
        report(error, of_main, kind, error, trace)

    def in_thread(details: threading.ExceptHookArgs) -> None:
        report(details.exc_value, of_threads, details)

    def at_exit() -> None:
        # A later hook, such as that of Typer or Rich, need not call ours.
        error = _unlogged_last()
        if error is not None and _is_failure(error):
            send(_record_of(error, is_plain(sys.excepthook)))

    sys.excepthook, threading.excepthook = in_main, in_thread
    atexit.register(at_exit)

    # A spawned child starts to follow before it imports the module.
    if "--multiprocessing-fork" in sys.orig_argv:
        __import__("multiprocessing.process")
    _hook_multiprocessing(send)
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(before=lambda: _hook_multiprocessing(send))


def _hook_multiprocessing(send: Callable[[logging.LogRecord], None]) -> None:
    """A `Process` prints the exception of its `run` without any hook, in recent Pythons before its finalizers run."""
    global _has_multiprocessing_hook
    base: Any = getattr(sys.modules.get("multiprocessing.process"), "BaseProcess", None)
    if base is None or _has_multiprocessing_hook:
        return
    _has_multiprocessing_hook = True
    original = base._bootstrap

    def bootstrap(process: Any, *arguments: Any, **keywords: Any) -> Any:
        own_run = process.run

        def run() -> None:
            # The process may be pickled for a child of its own.
            del process.run
            try:
                own_run()
            except BaseException as error:
                # The printed traceback has no frame of ours.
                error.__traceback__ = error.__traceback__ and error.__traceback__.tb_next
                if _is_failure(error):
                    send(_record_of(error, shows_message=True))
                raise

        process.run = run
        return original(process, *arguments, **keywords)

    base._bootstrap = bootstrap


def is_plain(hook: object) -> bool:
    """Returns whether a hook is known to print an exception as it is. Any other may mask the message."""
    if hook is sys.__excepthook__ or hook is getattr(threading, "__excepthook__", None):
        return True
    if type(hook) is not FunctionType or str(hook.__globals__.get("__name__")).partition(".")[0] not in _PLAIN_PACKAGES:
        return False

    cells = dict(zip(hook.__code__.co_freevars, hook.__closure__ or ()))
    earlier = [cells[it].cell_contents for it in _EARLIER_HOOKS if it in cells]
    earlier += [hook.__globals__[it] for it in _EARLIER_HOOKS if it in hook.__globals__]
    return all(map(is_plain, earlier))


def note_record() -> None:
    """Notes that the log gets a record. If the program's own hook writes it, it stands for the exception."""
    if in_own_hook and (error := in_own_hook.get(threading.get_ident())) is not None:
        note_logged(error)
    elif (error := _unlogged_last()) is not None and _is_in_hook_for(error) and not is_plain(sys.excepthook):
        note_logged(error)


def note_logged(error: BaseException | None) -> None:
    """Notes that the log has this exception."""
    global _logged_last
    _unlogged.discard(id(error))
    if error is getattr(sys, "last_value", None):
        _logged_last = error


def _is_failure(error: BaseException) -> bool:
    """Python does not print the `SystemExit` of a thread, and Ctrl-C is a requested stop."""
    return not isinstance(error, (SystemExit, KeyboardInterrupt))


def _unlogged_last() -> BaseException | None:
    """Returns the exception that is ending the main thread, unless it has been logged."""
    error = vars(sys).get("last_value")
    return error if isinstance(error, BaseException) and error is not _logged_last and _has_ended_program(error) else None


def _is_in_hook_for(error: BaseException) -> bool:
    """Python calls a hook on an empty stack, so the outermost frame has the exception as an argument."""
    frame = sys._getframe()
    while frame.f_back is not None:
        frame = frame.f_back

    values = list(frame.f_locals.values())
    values += [member for it in values if type(it) is tuple for member in it]
    return any(it is error for it in values)


def _has_ended_program(error: BaseException) -> bool:
    """pytest and interactive shells also put the exceptions that they catch in `sys.last_value`."""
    trace = error.__traceback__
    return trace is not None and trace.tb_frame.f_globals.get("__name__") in ("__main__", "runpy")


def _record_of(error: BaseException, shows_message: bool) -> logging.LogRecord:
    file, line, function = "", 0, ""
    # Without source lines, which may repeat the message.
    frames = ["Traceback (most recent call last):"]
    for frame, line in traceback.walk_tb(error.__traceback__):
        file, function = frame.f_code.co_filename, frame.f_code.co_name
        frames.append(f'  File "{file}", line {line}, in {function}')

    kind = type(error)
    details = (kind, error, error.__traceback__) if shows_message else None
    record = logging.LogRecord("root", logging.CRITICAL, file, line, "uncaught exception", (), details, function)
    if not shows_message:
        vars(record)["exception.type"] = f"{kind.__module__}.{kind.__qualname__}"
        vars(record)["exception.stacktrace"] = "\n".join([*frames, kind.__qualname__])
    return record
