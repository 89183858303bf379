"""The default channel for a client's warnings.

`DeliveryWarning` is a `RuntimeWarning`. If `logging.captureWarnings` is on or `sys.stderr` is
redirected, as under Celery, the process's real standard error gets a copy. While standard error is
full, warnings are postponed or skipped.
"""

from __future__ import annotations

import collections
import contextlib
import io
import os
import sys
import threading
import warnings

from logdrive._types import DeliveryWarning

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Protocol

    class _Client(Protocol):
        def _deliver_warnings(self) -> None: ...


# As many as the core keeps delivering in the background.
_CLOSED_CLIENTS_MAX = 16

# Part of the core's advice to mount a volume. Any test with a temporary `state_dir` gets that in a container.
_ADVICE = "is on the container's own root file system"

_closed_clients: collections.deque[_Client] = collections.deque(maxlen=_CLOSED_CLIENTS_MAX)
# Whether standard error has shown the warning of an outage.
_has_shown_outage = False
# Whether `os._exit` or an `exec` is closing a client.
is_exiting_abruptly = False


def issue(warning: DeliveryWarning, stacklevel: int = 1) -> None:
    """Like `warnings.warn`, which would hide a second loss that has the same message as the first.

    The real standard error gets a copy if the warning goes elsewhere, since that may be the log that is down.
    """
    global _has_shown_outage
    caller = sys._getframe()
    for _ in range(stacklevel):
        caller = caller.f_back or caller
    module = str(caller.f_globals.get("__name__"))
    is_ignored = is_filtered(warning, module)
    _has_shown_outage |= warning.kind == "outage" and not is_ignored and not _is_recorded()
    # With the advice nothing has failed, so a filter must not turn it into an error.
    if _ADVICE in str(warning) or _may_wait_for_ever():
        if not is_ignored:
            write_to_real_stderr(str(warning))
        return

    try:
        warnings.warn_explicit(warning, DeliveryWarning, caller.f_code.co_filename, caller.f_lineno, module)
    except Exception:
        copy_if_redirected(str(warning))
        if not _is_worker():
            # The callers report it to `sys.stderr`.
            raise

        # A traceback would look like the failure of the worker's task.
        print(warning, file=sys.stderr)
        return
    if is_ignored:
        return
    if _is_captured():
        write_to_real_stderr(str(warning))
    else:
        copy_if_redirected(str(warning))


def _is_captured() -> bool:
    """`logging.captureWarnings` replaces this function."""
    return getattr(warnings.showwarning, "__module__", None) != "_py_warnings"


def _may_wait_for_ever() -> bool:
    """Whether a warning that leads to a logging framework may never return.

    The thread that reads a queue of loguru would wait for itself while that is full. A watchdog calls `os._exit`
    because another thread hangs, perhaps with the lock of a handler.
    """
    is_reader = "loguru" in sys.modules and threading.current_thread().name.startswith("loguru-writer")
    return (is_reader or is_exiting_abruptly) and (_is_captured() or _is_redirected())


def _is_worker() -> bool:
    module = sys.modules.get("multiprocessing.process")
    return module is not None and module.parent_process() is not None


def issue_or_print(warning: DeliveryWarning, stacklevel: int) -> None:
    """Like `issue`, but prints a warning that a filter turns into an error."""
    try:
        issue(warning, stacklevel + 1)
    except DeliveryWarning:
        print(warning, file=sys.stderr)


def copy_if_redirected(text: str) -> None:
    """Writes a line to the real standard error if `sys.stderr` leads elsewhere, as under Celery."""
    if not _is_recorded() and _is_redirected():
        write_to_real_stderr(text)


def announce(text: str) -> None:
    """Writes the line that ends an outage, unless the program has kept its warning off standard error.

    It is no warning, so no filter can turn it into an error.
    """
    if _has_shown_outage:
        write_to_real_stderr(text)


def _is_recorded() -> bool:
    """`catch_warnings(record=True)` installs a list's method. Its caller, such as pytest, shows the warnings."""
    return isinstance(getattr(getattr(warnings, "_showwarnmsg_impl", None), "__self__", None), list)


def _is_redirected() -> bool:
    real = _descriptor(sys.__stderr__)
    if real is None or sys.stderr is sys.__stderr__:
        return False
    # A proxy for a logger can have the descriptor of the stream that it replaces.
    current = _descriptor(sys.stderr) if type(sys.stderr) is io.TextIOWrapper else None
    return current is None or not os.path.sameopenfile(current, real)


def _descriptor(stream: Any) -> int | None:
    """Returns None unless the stream has an open file descriptor."""
    try:
        descriptor: int = stream.fileno()
        os.fstat(descriptor)
    except (AttributeError, OSError, TypeError, ValueError):
        return None
    return descriptor


def write_to_real_stderr(text: str) -> None:
    """Uses `sys.stderr` if the process has no other."""
    real = _descriptor(sys.__stderr__)
    with contextlib.suppress(OSError, ValueError):
        if real is None and sys.stderr is not None:
            print(text, file=sys.stderr)
        # Python's files are not inheritable. One of them gets the descriptor if the program has closed it.
        elif real is not None and os.get_inheritable(real) and not _is_full(real):
            # Unbuffered, because Python exits with status 120 if it cannot flush the stream.
            os.write(real, f"{text}\n".encode(errors="backslashreplace"))


def follow_closed(client: _Client) -> None:
    """Keeps a client that was closed with a backlog, for its warning if records remain."""
    _closed_clients.append(client)


def deliver_for_closed() -> None:
    """Issues the warnings of those clients, which have no log calls of their own."""
    for client in list(_closed_clients):
        client._deliver_warnings()


def would_block() -> bool:
    """Returns whether standard error is full, like a pipe that nobody reads."""
    return _is_full(sys.stderr)


def _is_full(stream: Any) -> bool:
    try:
        import select
    except ImportError:
        # The interpreter is shutting down.
        return False
    # gevent's replacement would switch greenlets, possibly inside a finalizer.
    monkey = sys.modules.get("gevent.monkey")
    ready = monkey.get_original("select", "select") if monkey else select.select
    try:
        return not ready([], [stream], [], 0)[1]
    except (OSError, TypeError, ValueError):
        return False


def is_filtered(warning: DeliveryWarning, module: str) -> bool:
    for action, message, category, source, _ in warnings.filters:
        if isinstance(warning, category) and _matches(message, str(warning)) and _matches(source, module):
            is_repeated = action == "once" and (str(warning), DeliveryWarning) in getattr(warnings, "onceregistry", ())
            return action == "ignore" or is_repeated
    return False


def _matches(pattern: Any, text: str) -> bool:
    return pattern is None or bool(pattern == text if isinstance(pattern, str) else pattern.match(text))
