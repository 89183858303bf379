"""Has the only exception hook. It ships the flight recorders before the program's own hooks run, and
passes the exception to `follow` afterwards.
"""

from __future__ import annotations

import atexit
import logging
import sys
import threading
import traceback
from collections.abc import Callable
from types import FunctionType

from logdrive import _native, _patches

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# These hooks print an exception as it is, or pass it on to the hook in one of these variables.
_PLAIN_PACKAGES = ("apport_python_hook", "exceptiongroup", "logdrive", "rich", "sentry_sdk", "typer")
_EARLIER_HOOKS = ("earlier_hook", "old_excepthook", "_original_except_hook")

# The `id` of each exception that a hook is reporting, until a handler gets a record with it.
_unlogged: set[int] = set()
# By thread, the exception that a hook of the program's own is reporting.
in_own_hook: dict[int, BaseException] = {}
# The exception that is ending the main thread, once it has been logged.
_logged_last: BaseException | None = None
# Whether a client has a flight recorder.
_has_recorder = False
# What `watch_for_follower` was given.
_send: Callable[[logging.LogRecord], None] | None = None
_observe_all: Callable[[], None] | None = None


def watch_for_recorder() -> None:
    """Ships the flight recorders at each uncaught exception."""
    global _has_recorder
    if not _has_recorder:
        _has_recorder = True
        _hook(sys)
        _hook(threading)


def watch_for_follower(send: Callable[[logging.LogRecord], None], observe_all: Callable[[], None]) -> None:
    """Has `send` get a record of each uncaught exception that the program does not log itself.

    After `observe_all`, each record must reach `note_record` for as long as `in_own_hook` has an entry.
    """
    global _send, _observe_all
    _send, _observe_all = send, observe_all
    _hook(sys)
    _hook(threading)
    atexit.register(_send_last)


def dump_if_failure(error: BaseException | None) -> None:
    """Ships the flight recorders, unless this is a request to exit."""
    if isinstance(error, Exception):
        _native._dump_for_exception()


def _hook(module: Any) -> None:
    """Wraps the `excepthook` of `sys` or `threading`, unless ours is called first already."""
    earlier_hook = module.excepthook
    if getattr(earlier_hook, "__globals__", None) is globals():
        return

    def hook(*arguments: Any) -> None:
        error = arguments[1] if module is sys else arguments[0].exc_value
        if _has_recorder:
            dump_if_failure(error)
        _report(error, earlier_hook, arguments)

    _patches.EXCEPTIONS.install(module, "excepthook", hook)


def _report(error: BaseException | None, hook: Callable[..., object], arguments: tuple[object, ...]) -> None:
    """Calls the program's hook, and sends the exception unless that has logged it."""
    if _observe_all is None or error is None or error is _logged_last:
        hook(*arguments)
        return

    shows_message = is_plain(hook)
    _unlogged.add(id(error))
    if not shows_message:
        in_own_hook[threading.get_ident()] = error
        _observe_all()

    try:
        hook(*arguments)
    finally:
        in_own_hook.pop(threading.get_ident(), None)
        if id(error) in _unlogged:
            _send_if_failure(error, shows_message)
        note_logged(error)


def _send_last() -> None:
    """A later hook, such as that of Typer or Rich, need not call ours."""
    error = _unlogged_last()
    if error is not None:
        _send_if_failure(error, is_plain(sys.excepthook))


def _send_if_failure(error: BaseException, shows_message: bool) -> None:
    # Python does not print the `SystemExit` of a thread, and Ctrl-C is a requested stop.
    if _send is not None and not isinstance(error, (SystemExit, KeyboardInterrupt)):
        _send(_record_of(error, shows_message))


def watch_workers(base: Any) -> None:
    """Patches `BaseProcess`, which prints the exception of its `run` without any hook, in recent Pythons before its finalizers run."""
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
                _send_if_failure(error, shows_message=True)
                raise

        process.run = run
        return original(process, *arguments, **keywords)

    _patches.BOOTSTRAP.install(base, "_bootstrap", bootstrap)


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
