"""Calls the core's exit flush wherever Python ends a process.

The core also flushes in the C library's exit handler. But that runs too late for `warnings` and
`on_warning`, and three kinds of process never reach it: the children of multiprocessing leave by
`os._exit`, uvicorn re-raises a signal (see `_uvicorn`), and so does Python after Ctrl-C.

Clients stay open, because later exit handlers and finalizers may still log.
"""

from __future__ import annotations

import atexit
import os
import sys
import weakref
from collections.abc import Callable
from types import ModuleType

from logdrive import _native
from logdrive._client import _excepthook, _printing, _signals, _uvicorn
from logdrive._native import Client

# Behind the application's own finalizers, whose default is above 0.
_FINALIZER_PRIORITY = -100

# A `WeakSet` cannot be listed while another thread adds to it.
_clients: set[weakref.ref[Client]] = set()
_finalized_pid = 0
# What runs before each flush at the exit.
before_flush: list[Callable[[], None]] = []


def watch(client: Client) -> None:
    """Flushes the client at the end of this process, and of children that multiprocessing makes."""
    _clients.add(weakref.ref(client, _clients.discard))
    _finalize_with_multiprocessing()
    hook_uvicorn()
    _signals.watch()
    if client._recorder != "off":
        _excepthook.watch_for_recorder()


def clients() -> list[Client]:
    """The clients of this process that somebody still holds."""
    referents = [reference() for reference in list(_clients)]
    return [client for client in referents if client is not None]


def hook_uvicorn() -> None:
    """Flushes before uvicorn ends the process, if uvicorn has been imported by now."""
    _uvicorn.before_exit(_end_all)


def _flush_all() -> None:
    # A child of multiprocessing calls no exception hook.
    _excepthook.dump_if_failure(sys.exc_info()[1])
    for callback in before_flush:
        callback()

    _native._flush_at_exit()
    for client in clients():
        client._deliver_warnings()


def _end_all() -> None:
    """Does the work of the C library's exit handler too, so that receivers learn the clients' ends."""
    _flush_all()
    _native._end_at_exit()


def _at_exit() -> None:
    _flush_all()
    _keep_globals()
    util = sys.modules.get("multiprocessing.util")
    if util is not None and not util.is_exiting() and util.process.active_children():
        # The exit handler of multiprocessing runs after this one. It terminates the remaining
        # workers, and then calls the finalizers with a negative priority.
        util.Finalize(None, _flush_all, exitpriority=_FINALIZER_PRIORITY)


class _EndAfterInterrupt:
    """Ends the runs after an unhandled `KeyboardInterrupt`, for which Python kills itself with SIGINT.

    `atexit` frees the arguments of its callbacks after the last one has run, so those can still log.
    """

    def __del__(self) -> None:
        is_interrupted = type(getattr(sys, "last_value", None)) is KeyboardInterrupt and not hasattr(sys, "ps1")
        if not is_interrupted or not _native._is_exiting():
            return

        # The program's own hook may exit with a status, for which the C library's handler ships the recorders.
        if _printing.is_plain(sys.excepthook) or all(client._recorder == "off" for client in clients()):
            # Python clears `sys` after all other modules, whose finalizers may log.
            vars(sys)["logdrive_end"] = _End()


class _End:
    """Ends the runs when it is freed."""

    def __del__(self, end: Callable[[], None] = _native._end_at_exit) -> None:
        end()


def _keep_globals() -> None:
    """Keeps our modules working for as long as `logging` does.

    Finalization sets the globals of the modules in `sys.modules` to None, the newest first, and that
    runs finalizers which may log. So it gets copies of ours to clear.
    """
    for name in list(sys.modules):
        module = sys.modules.get(name)
        if name.startswith("logdrive.") and module is not None:
            copy = ModuleType(name)
            vars(copy).update(vars(module))
            sys.modules[name] = copy


def _finalize_with_multiprocessing() -> None:
    """Flushes at the end of a multiprocessing child, which may not run atexit handlers."""
    global _finalized_pid
    util = sys.modules.get("multiprocessing.util")
    if util is None or _finalized_pid == os.getpid():
        return
    _finalized_pid = os.getpid()

    def register(flush: Callable[[], None]) -> None:
        util.Finalize(None, flush, exitpriority=_FINALIZER_PRIORITY)

    if util.process.parent_process() is not None:
        register(_end_all)
    # A child that is still starting clears its finalizers, and then runs these hooks.
    util.register_after_fork(_end_all, register)


atexit.register(_at_exit)
atexit.register(id, _EndAfterInterrupt())
if sys.platform != "win32":
    os.register_at_fork(after_in_child=_finalize_with_multiprocessing)
