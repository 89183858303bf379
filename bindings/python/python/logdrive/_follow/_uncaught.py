"""Passes an uncaught exception to `follow`.

Only a wrapper in `sys.excepthook` sees what a program or a later hook passes on. `sys.__excepthook__` stays
as it is, because a program calls it to print without reporting, and PyQt aborts if both are the same.
The module `code` also compares the two, so the wrapper is hidden from it.
"""

from __future__ import annotations

import atexit
import logging
import sys
import threading
import traceback
from collections.abc import Callable
from types import TracebackType

from logdrive._base import _patches
from logdrive._client import _excepthook, _printing
from logdrive._follow import _imports

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# The methods in which consoles, including Python's own and IDLE's, pass their user's errors to `sys.excepthook`.
_CONSOLE_METHODS = ("runcode", "showsyntaxerror", "showtraceback")

# The `id` of each exception that a hook is reporting, until a handler gets a record with it.
_unlogged: set[int] = set()
# By thread, the exception that a hook of the program's own is reporting.
in_own_hook: dict[int, BaseException] = {}
# The exception that is ending the main thread, once it has been logged.
_logged_last: BaseException | None = None
# What `watch_for_follower` was given.
_send: Callable[[logging.LogRecord], None] | None = None
_observe_all: Callable[[], None] | None = None


def watch_for_follower(send: Callable[[logging.LogRecord], None], observe_all: Callable[[], None]) -> None:
    """Has `send` get a record of each uncaught exception that the program does not log itself.

    After `observe_all`, each record must reach `note_record` for as long as `in_own_hook` has an entry.
    """
    global _send, _observe_all
    _send, _observe_all = send, observe_all

    _excepthook.watch_for_reporter(_report)
    _imports.when_imported("code", _hide_from_consoles)

    atexit.register(_send_last)


class _SysOfConsoles:
    """Stands in for `sys` in the module `code`, whose consoles show an error only if the hook is Python's own."""

    def __getattribute__(self, name: str) -> object:
        return _patches.EXCEPTIONS.unpatched(sys, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(sys, name, value)

    def __delattr__(self, name: str) -> None:
        delattr(sys, name)


def _hide_from_consoles(module: Any) -> None:
    # A program may have a module of its own with this name.
    if hasattr(module, "InteractiveInterpreter"):
        _patches.CONSOLES.install(module, "sys", _SysOfConsoles())


def _is_at_prompt() -> bool:
    """Returns whether a prompt has called `sys.excepthook`, for a command that somebody has typed."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if frame.f_code.co_name in _CONSOLE_METHODS:
            return True
        if frame.f_code.co_name == "<module>":
            # The program or the typed command is still running, so the call is its own.
            return False

    # Python's basic prompt has no frame. It runs in the main thread, and sets this variable before the call.
    is_main_thread = threading.get_ident() == threading.main_thread().ident
    return is_main_thread and hasattr(sys, "last_traceback") and _is_typed(sys.last_traceback)


def _is_typed(trace: TracebackType | None) -> bool:
    """Returns whether an error comes from Python's basic prompt, where a syntax error has no traceback."""
    return hasattr(sys, "ps1") and (trace is None or trace.tb_frame.f_code.co_filename.startswith("<stdin"))


def _report(module: object, error: BaseException | None, hook: Callable[..., object], arguments: tuple[object, ...]) -> None:
    """Calls the program's hook, and sends the exception unless that has logged it."""
    is_at_prompt = module is sys and _is_at_prompt()
    if is_at_prompt or _observe_all is None or error is None or error is _logged_last:
        hook(*arguments)
        return

    # If the program's hook passes on another exception than it was given, that one stands for the crash.
    given = _given_to_own_hook()
    if given is not None and given is not error and _is_failure(error):
        note_logged(given)

    shows_message = _printing.is_plain(hook)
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
    """Sends the exception that has ended the main thread. A later hook, such as that of Rich, need not call ours."""
    error = _unlogged_last()
    if error is None:
        return

    # Ours would have sent it. So if ours is in place, it has been restored since another hook reported the crash.
    shows_message = _printing.is_plain(sys.excepthook) and not _excepthook.is_ours(sys.excepthook)
    _send_if_failure(error, shows_message)


def _is_failure(error: BaseException) -> bool:
    """Python does not print the `SystemExit` of a thread, and Ctrl-C is a requested stop."""
    return not isinstance(error, (SystemExit, KeyboardInterrupt))


def _send_if_failure(error: BaseException, shows_message: bool) -> None:
    if _send is not None and _is_failure(error):
        _send(_record_of(error, shows_message))


def watch_workers(base: Any) -> None:
    """Patches `BaseProcess`, which prints the exception of its `run` without any hook, before its finalizers run."""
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


def note_record(logged: BaseException | None) -> None:
    """Notes that the log gets a record, with this exception. If the program's own hook writes it, it stands for the hook's."""
    if logged is not None:
        note_logged(logged)
    if (in_own_hook or "last_value" in vars(sys)) and (error := _given_to_own_hook()) is not None:
        note_logged(error)


def _given_to_own_hook() -> BaseException | None:
    """Returns the exception that a hook of the program's own is reporting in this thread."""
    if in_own_hook and (error := in_own_hook.get(threading.get_ident())) is not None:
        return error

    error = _unlogged_last()
    is_given = error is not None and _is_in_hook_for(error) and not _printing.is_plain(sys.excepthook)
    return error if is_given else None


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

    # A hook may have assigned a masked exception to its parameter.
    trace = _trace_of(error)
    return any(it is error or it is trace for it in values)


def _has_ended_program(error: BaseException) -> bool:
    """pytest and interactive shells also put the exceptions that they catch in `sys.last_value`."""
    trace = _trace_of(error)
    if trace is None:
        return False

    frame = trace.tb_frame
    is_outermost = frame.f_back is None and frame.f_globals.get("__name__") in ("__main__", "runpy")
    return is_outermost and not _is_typed(trace)


def _trace_of(error: BaseException) -> TracebackType | None:
    """A hook may have removed the traceback from the exception."""
    is_last = error is vars(sys).get("last_value")
    return error.__traceback__ or (vars(sys).get("last_traceback") if is_last else None)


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
