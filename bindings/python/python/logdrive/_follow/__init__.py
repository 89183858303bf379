"""`logdrive.follow` and its `Follower`, which send what the program's own handlers write.

* `_observing` decides which records of `logging` are sent, and `_loguru_lines` which of loguru.
  `_structlog_output` warns of structlog's own lines, and `_uncaught` adds uncaught exceptions.
* `_sent` and `_passing` keep a record from being sent twice.
* `_lines` keeps a writer's line, `_shown` reduces the record to what that shows, and `_output` sends it.
* `_set_up`, `_imports`, `_workers` and `_abrupt_exit` notice the program's start, imports, workers and end.
"""

from __future__ import annotations

import atexit
import logging
import os
import sys

from logdrive._base import _environment, _warnings
from logdrive._client import Client, _exit, address_of
from logdrive._errors import ConfigurationError
from logdrive._follow import (
    _abrupt_exit,
    _imports,
    _loguru_lines,
    _observing,
    _set_up,
    _structlog_output,
    _uncaught,
    _workers,
)
from logdrive._follow._output import Output
from logdrive._handler import Handler

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# `_logdrive_start` names it too. It does not start with `LOGDRIVE_`, because programs
# in other languages share the environment, and take such a variable for a mistyped option.
_VARIABLE = "PYTHON_LOGDRIVE_URL"
# How much longer a worker waits for a silent server if `close.deadline` is set, which suggests a slow one.
_SLOW_SERVER_SECONDS = 2.0

_has_process_hooks = False
# The follower that the variable has started.
_of_variable: Follower | None = None
# Whether the variable was set at the interpreter's start. `_logdrive_start` says so.
was_set_at_start = False


def follow(url: str | None = None, *, required: bool = True, **options: Any) -> Follower:
    """Sends each record that the program's own handlers write to `url`, once.

    Call it at any point of the start. It is on no logger, so no configuration of `logging` removes
    it. Setting `PYTHON_LOGDRIVE_URL` has the same effect. `options` are those of `Handler`.
    An invalid URL or option raises ConfigurationError.

    Without arguments, it returns the current follower, or else reads `LOGDRIVE_URL`. A second call
    with other arguments replaces the first, and warns if it names another destination.

    If there is no URL at all, it raises ConfigurationError. With `required=False` it does nothing
    instead, and returns a follower that gets no records.

    The workers of `multiprocessing` follow too, with any start method. One that is not forked begins
    after it has imported the main module, and lacks an `on_warning` that is no module-level function. Its
    own first call ignores what it has inherited. Its `SocketHandler` leaves records to the process that reads
    them, so a record that the worker also prints may arrive twice. During an outage, it leaves its records to
    its parent, and warns if that has not logged yet.

    The first handler or sink of loguru that writes a record decides what is sent, after its filters. With a plain
    `logging.Formatter`, that is the message with its extras and exception. Any other formatter may hide
    data, and so may loguru's format. The server then gets the message, the exception and the extras that the line
    shows unchanged. If the line changes the message, it takes its place. The members of a JSON line
    become the attributes. What a handler or sink changes while it writes is not seen, nor is a `handle`
    that replaces the standard one. A message's arguments are formatted a second time, so their `__str__` runs twice.
    loguru's tracebacks are sent without the values of variables, unless its sink leads to a handler of `logging`.

    `extras=True`, or the option `follow.fields`, adds the extras that neither the line nor its format
    names, except to an event of structlog or behind a format function of loguru. `extras=False` sends such a
    line whole, and no extras.

    A record is left to a `Handler` that sends it to the same address, spelled alike, and loguru's calls are left
    to such a sink. The handlers of Sentry, OpenTelemetry, Dask's dashboard, pytest and Django's error mail count
    only on a logger that reaches no other. A handler that only passes its record to loguru does not count, nor does a sink that
    passes its line to a logger. If structlog logs past both `logging` and logdrive, one line on standard error says so.

    Uncaught exceptions are sent as FATAL, unless the program's own hook logs a record. Such a hook may
    mask the message, so only the type and frames are sent, unless it calls the hook that `follow` has set.
    What the program passes to that hook is sent too, but an error at a prompt is not.

    The exceptions of threads are not sent if a later `threading.excepthook` does not call the earlier one.
    Nor are those of greenlets, `atexit`, `__del__`, or a `Process` that calls `follow` only in its `run`.
    The text of `sys.exit` is not sent either.
    """
    current = _current()
    is_first_call = current is None or current._is_inherited
    if current is not None and not is_first_call and (url, options) in ((None, {}), (current._url, current._options)):
        current._open()
        return current

    url = url or _environment.variable(_VARIABLE) or _environment.variable("LOGDRIVE_URL")
    if not url and not required:
        return Follower("memory://", {})
    if not url:
        raise ConfigurationError(f"follow has no destination; pass a URL, or set {_VARIABLE} or LOGDRIVE_URL, or pass required=False")

    follower = Follower(url, options)
    follower._open()
    _start(follower)
    if current is None:
        return follower

    is_unused = _is_unused_late_start(current)
    current._close_unless_stalled()
    if current._address != follower._address and not is_first_call and not is_unused:
        follower._open().warn(f"follow has replaced {current._address} with {follower._address}; use only one URL")
    return follower


def _current() -> Follower | None:
    follower = _observing.follower
    return follower if isinstance(follower, Follower) else None


def _is_unused_late_start(follower: Follower) -> bool:
    """A program that sets the variable itself may mean it only for its subprocesses."""
    return follower is _of_variable and not follower._has_logged() and not was_set_at_start


def start_from_variable() -> None:
    """Runs at the import, often at the interpreter's start. The client opens later, when the program is known.

    That is at its first handler or record, or at the exit of a script that imports `logging`.
    """
    global _of_variable
    url = _environment.variable(_VARIABLE)
    if not url or _observing.follower is not None:
        return

    _of_variable = Follower(url, {})
    _start(_of_variable)

    # Only an open client delivers the backlog of an earlier run, and this run may log nothing.
    _set_up.when_handler_added(_observing.current_output)
    atexit.register(_open_for_script)
    _abrupt_exit.watch(_close_for_abrupt_exit)


def _open_for_script() -> None:
    if _observing.follower is _of_variable and _set_up.main_uses_logging():
        _observing.current_output()


def _close_for_abrupt_exit(status: int) -> None:
    """A program that knows nothing of logdrive cannot close the client itself."""
    current = _current()
    if current is None or current is not _of_variable or current._output is None:
        return

    client = current._take_client()
    if status:
        client.dump()

    _warnings.is_exiting_abruptly = True
    try:
        client.close()
    finally:
        # An `exec` may fail.
        _warnings.is_exiting_abruptly = False


class Follower:
    """What `follow` returns."""

    def __init__(self, url: str, options: dict[str, Any], is_inherited: bool = False) -> None:
        self._url = url
        self._options = options
        # Whether this is a worker that was not forked, and has not asked to follow.
        self._is_inherited = is_inherited
        self._address = address_of(url)
        self._output: Output | None = None

    @property
    def client(self) -> Client:
        """The client that delivers the records, for example for its `stats`."""
        client = self._open()._own
        assert client is not None, "a handler with a URL has its own client"
        return client

    def flush(self, timeout: float | None = None) -> bool:
        """Waits for delivery, and returns whether nothing was lost, as `Client.flush` does."""
        return self.client.flush(timeout)

    def stop(self, timeout: float | None = None) -> bool:
        """Stops following and closes the client. Returns the result of a last `flush`.

        An exit flushes without this call.
        """
        if _observing.follower is self:
            _observing.stop()

        is_flushed = self.flush(timeout)
        self._close_unless_stalled()
        return is_flushed

    def _open(self) -> Output:
        if self._output is None:
            self._output = Output(self._url, **self._options)
        return self._output

    def _has_logged(self) -> bool:
        return self._output is not None and bool(self._output.target.stats().get("accepted"))

    def _take_client(self) -> Client:
        """Returns the client, to be closed. A later record, as of a finalizer or after a failed `exec`, opens another."""
        client = self.client
        self._output = None
        _observing.withdraw_shortcut()
        return client

    def _is_set(self, option: str) -> bool:
        keyword = option.replace(".", "_")
        is_in_url = f"&{option}=" in self._url.replace("?", "&")
        return is_in_url or keyword in self._options or bool(_environment.variable(f"LOGDRIVE_{keyword.upper()}"))

    def _try_open(self) -> Output | None:
        """Ends the following if a client that opens late cannot, so that the program runs on."""
        try:
            return self._open()
        except Exception as error:
            _observing.stop()
            destination = _VARIABLE if self is _of_variable else self._address
            _warnings.write_to_real_stderr(f"logdrive: no records are sent to {destination}: {error}")
            return None

    def _close_unless_stalled(self) -> None:
        if self._output is not None:
            Handler.close(self._output)


def _start(follower: Follower) -> None:
    global _has_process_hooks
    _observing.start(follower)
    if _has_process_hooks:
        return

    _has_process_hooks = True
    _uncaught.watch_for_follower(_send_uncaught, _observing.withdraw_shortcut)
    _imports.when_imported("multiprocessing.process", _cover_workers)
    _imports.when_imported("loguru._logger", _notice_loguru)
    _imports.when_imported("structlog._output", lambda module: _structlog_output.watch(module, _warn))

    # A parent delivers what its children leave only if it has a client, even if it never logs.
    atexit.register(_open_for_pool)
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(before=_observing.current_output)


def _cover_workers(module: Any) -> None:
    _uncaught.watch_workers(module.BaseProcess)
    _workers.pass_on(module, _arguments_for_worker, _start_in_worker)


def _notice_loguru(module: Any) -> None:
    # A handler that has counted as a writer may pass its records on from now on.
    _observing.withdraw_shortcut()
    _loguru_lines.watch(module, _warn)


def _arguments_for_worker() -> tuple[str, dict[str, Any], bool, bool] | None:
    """A worker reads the variable itself."""
    current = _current()
    if current is None or current is _of_variable:
        return None

    output = current._output
    warns = output is not None and output.target._warns
    return current._url, current._options, warns, current._has_logged()


def _start_in_worker(url: str, options: dict[str, Any], has_parent_logged: bool) -> None:
    """Follows as the parent does, unless the worker has called `follow` while it imported the main module."""
    current = _current()
    if current is not None and current is not _of_variable:
        return

    _start(Follower(url, options, is_inherited=True))
    if current is not None:
        current._close_unless_stalled()

    # To a parent that has logged, the core leaves the records itself, without a warning.
    if not has_parent_logged:
        _exit.before_flush.append(_leave_to_parent_if_stalled)


def _leave_to_parent_if_stalled() -> None:
    """Keeps a worker that has not asked to follow from waiting for an outage at its exit.

    Its records stay in the spool, and its parent has a client that delivers them. The close warns,
    because that may happen only at the parent's exit.
    """
    current = _current()
    if current is None or not current._is_inherited or current._output is None:
        return

    if current.client._flush_unless_stalled():
        return

    client = current._take_client()
    may_be_slow = current._is_set("close.deadline") and not any(it["problems"] for it in client.health())
    client.close(_SLOW_SERVER_SECONDS if may_be_slow else 0)


def _open_for_pool() -> None:
    """A pool terminates its workers, which need not have been forked."""
    if "multiprocessing.pool" in sys.modules:
        _observing.current_output()


def _warn(message: str) -> None:
    output = _observing.current_output()
    if output is not None:
        output.warn(message)


def _send_uncaught(record: logging.LogRecord) -> None:
    output = _observing.current_output()
    if output is not None:
        output.handle(record)
