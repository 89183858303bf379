"""Level control: applies `logdrive level` and the flight recorder's level to the logging frameworks.

A handler or logger factory calls `register`, and `update` applies what its client wants.

* `_wanted` has the wanted levels, and `_obstacles` finds what still hides their records.
* `_temporary` sets the levels of `logging`, and `_recording` passes on its disabled calls.
* `_loguru_levels` and `_structlog_levels` lower the levels of those frameworks.

A thread polls the directives, from the creation of a handler and in each forked child. Where there
is none, directives may only lower levels, because nothing would revert a raised one. That is so in
the master of uWSGI.

The thread calls no function that a test would patch, such as those of `time`, `os` and `logging`.
"""

from __future__ import annotations

import _thread
import contextlib
import os
import re
import sys
import warnings
import weakref
from collections.abc import Callable
from functools import partial
from logging import root

from logdrive import _native
from logdrive._base import _patches, _requests
from logdrive._client import _exit
from logdrive._levels import _loguru_levels, _obstacles, _recording, _structlog_levels, _temporary
from logdrive._levels._wanted import NUMBERS, OFF, Wanted

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_INTERVAL_SECONDS = 0.25
# With the core's own second, a first change still arrives within two.
_UNUSED_INTERVAL_SECONDS = 0.8
_UPDATE_WAIT_SECONDS_MAX = 0.25
# The core takes one clause about the recorder at a time, and warns of one that lasts.
_POLLS_PER_CLAUSE = 16
_FORK_WARNING = r"This process \(pid=\d+\) is multi-threaded, use of fork"


def _unpatched(module: Any, name: str) -> Any:
    """With gevent's replacements, the loop would be a greenlet that keeps `gevent.wait` waiting."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey.get_original(module.__name__, name) if monkey else getattr(module, name)


# Each applies the wanted levels to another framework, and returns what still hides them.
_FRAMEWORKS = (_structlog_levels.apply, _loguru_levels.apply)

_allocate_lock = _unpatched(_thread, "allocate_lock")
_start_new_thread = _unpatched(_thread, "start_new_thread")
# The `Following` of each handler or factory, which has a `target`. `logging` holds its locks while
# it calls us, so no wait here is without a limit. Single operations and `list` are atomic.
_sources: dict[weakref.ref[Any], Any] = {}
# The process that the locks belong to. A server may fork without running Python's hooks.
_process = _native._process_number()
_updating = _allocate_lock()
# Held while the thread runs.
_running = _allocate_lock()
_polls_with_clauses = 0
_has_uwsgi_hook = False
# Whether there has ever been a directive, a flight recorder or a middleware. Until then, only a new
# source needs an update.
_is_used = False
_pause_seconds: float = _UNUSED_INTERVAL_SECONDS
_updated_sources: list[weakref.ref[Any]] = []
# What the thread runs before each poll. Each function returns whether it needs another poll.
before_poll: list[Callable[[], bool]] = []


def register(source: Any) -> None:
    def forget(dead: weakref.ref[Any], sources: dict[Any, Any] = _sources) -> None:
        sources.pop(dead, None)

    _sources[weakref.ref(source, forget)] = source.target._follow()
    # The application has yet to attach the handler and to set its levels.
    _recording.before_next_call(update)
    if update():
        start_thread()


def note_first_record() -> None:
    """Follows the application's set-up, which is complete by now."""
    _temporary.end_start()
    if update():
        start_thread()


def start_thread() -> None:
    """Starts the polling thread, unless this process has one or must not have one."""
    if _process != _native._process_number():
        _forget_parent()
    if _defers_to_uwsgi_workers() or not _running.acquire(blocking=False):
        return
    try:
        # The kernel would give our thread any signal that the program's own threads block.
        _native._call_without_signals(_start_new_thread, _run, ())
    except RuntimeError:
        # The interpreter is shutting down, or has no thread to spare.
        _running.release()


def _defers_to_uwsgi_workers() -> bool:
    """The master of uWSGI forks without the GIL, so that a worker could inherit it locked."""
    global _has_uwsgi_hook
    uwsgi: Any = sys.modules.get("uwsgi")
    if not hasattr(uwsgi, "worker_id") or uwsgi.worker_id() != 0:
        return False
    if not _has_uwsgi_hook:
        _has_uwsgi_hook = True
        previous = getattr(uwsgi, "post_fork_hook", lambda: None)

        def in_worker() -> None:
            previous()
            if uwsgi.worker_id() != 0:
                start_thread()

        _patches.UWSGI.install(uwsgi, "post_fork_hook", in_worker)
    return True


def _run() -> None:
    while True:
        # A child that only calls `exec` is gone before the first poll.
        _native._pause(_pause_seconds)
        if not _update_in_thread():
            _running.release()
            # A handler may have been created just before the release.
            if not (_update_in_thread() and _running.acquire(blocking=False)):
                return


def _update_in_thread() -> bool:
    try:
        needs_poll = [callback() for callback in before_poll]
        return update(may_start=True) or any(needs_poll)
    except Exception:
        # A test may have put mocks among the loggers. Without the thread, nothing would revert a change.
        return True


def update(may_start: bool = False) -> bool:
    """Applies the current directives. Returns whether the thread is needed.

    With `may_start`, which the thread passes, a directive starts its client's threads.
    """
    if _process != _native._process_number():
        _forget_parent()
    updating = _updating
    # The holder may be this thread, or wait for a lock of `logging` that this thread has.
    if not updating.acquire(timeout=0 if may_start else _UPDATE_WAIT_SECONDS_MAX):
        return True
    try:
        return _update(may_start)
    finally:
        updating.release()


def _update(may_start: bool) -> bool:
    global _is_used, _pause_seconds, _updated_sources
    pause_seconds = _UNUSED_INTERVAL_SECONDS
    sources = []
    adapters = []
    references = list(_sources)
    for reference in references:
        source = reference()
        if source is None:
            continue
        sources.append(source)
        following = _sources.get(reference)
        directives = source.target._level_override(may_start)
        if directives is None and source.target._recorder == "off":
            # The command must not wait for a closed handler.
            _sources[reference] = None
            continue
        adapters.append((source, following, directives or ""))
        if directives or source.target._recorder != "off" or _requests.middleware_code:
            _is_used = True
            pause_seconds = _INTERVAL_SECONDS
    _pause_seconds = pause_seconds
    if not _is_used and references == _updated_sources:
        return bool(adapters)
    _updated_sources = references
    rules = _native.Rules([directives for _, _, directives in adapters])
    has_rules = bool(rules.loggers or rules.files)
    _temporary.apply(rules, _running.locked())
    automatic = _find_automatic(sources)
    wanted = Wanted(rules, min(map(_recorder_level, automatic), default=OFF))
    _capture(sources, automatic, wanted, may_start)
    clauses = list(filter(None, [_apply_to(framework, wanted) for framework in _FRAMEWORKS]))
    if has_rules:
        obstacle = clauses[0] if clauses else _obstacles.of_levels([source for source, _, _ in adapters], rules.loggers, wanted.lowest)
    else:
        obstacle = _take_turns(clauses + _obstacles.of_recorder(automatic, wanted.recorder) if automatic else [], may_start)
    known = _find_origins(rules) if has_rules else []
    for source, following, directives in adapters:
        if following is not None:
            for logger, file in known:
                following.note(logger, file)
            following.report(directives, obstacle if has_rules or source in automatic else None)
    return bool(adapters)


def _recorder_level(source: Any) -> int:
    return NUMBERS[source.target._recorder]


def _find_automatic(sources: list[Any]) -> list[Any]:
    """Returns the sources whose clients have the automatic form of the flight recorder."""
    recording = [source for source in sources if _recorder_level(source) < OFF]
    explicit = {source.target._client_number for source in recording if source.target._is_recorder_explicit(partial(_is_fed, source))}
    return [source for source in recording if source.target._client_number not in explicit]


def _is_fed(source: Any) -> bool:
    """Returns whether the application passes on the calls of the flight recorder's level."""
    level = _recorder_level(source)
    if not isinstance(source, _native.RecordHandler):
        return _structlog_levels.is_fed(level)
    return _obstacles.is_fed(source, level) if _obstacles.is_of_logging(source) else _loguru_levels.is_fed(source, level)


def _capture(sources: list[Any], automatic: list[Any], wanted: Wanted, is_poll: bool) -> None:
    """Makes `logging` pass on the disabled calls that are wanted, each with its request."""
    lowest = OFF
    for source in sources:
        if _recorder_level(source) < OFF:
            _requests.follow_frameworks()
        # A new handler is on no logger either, until the application attaches it.
        if is_poll and _requests.middleware_code and _obstacles.is_wrapped(source):
            _requests.follow_queues()
        if not isinstance(source, _native.RecordHandler):
            continue
        source._is_automatic = source in automatic  # type: ignore[attr-defined]
        recorder = _recorder_level(source) if source in automatic else OFF
        source._want_disabled(recorder, wanted.paths)
        if min(recorder, wanted.paths) < OFF and _obstacles.is_of_logging(source):
            lowest = min(lowest, recorder, wanted.paths)
    _recording.apply(lowest)


def _take_turns(clauses: list[str], is_poll: bool) -> str | None:
    global _polls_with_clauses
    if not clauses:
        return None
    _polls_with_clauses += is_poll
    return clauses[_polls_with_clauses // _POLLS_PER_CLAUSE % len(clauses)]


def _apply_to(framework: Callable[[Wanted], str | None], wanted: Wanted) -> str | None:
    try:
        return framework(wanted)
    except Exception as error:
        return f"its logging framework cannot be changed: {error!r}"


def _find_origins(rules: _native.Rules) -> list[tuple[str, str]]:
    """Returns the logger names and source files that these rules may match."""
    known = [("root", "")]
    for name in rules.files:
        # A module that loads lazily must not notice this.
        modules = [it for it in list(sys.modules.values()) if type(it) is type(sys)]
        files = [vars(module).get("__file__") for module in modules]
        part = max(name.split("*"), key=len)
        known += [("", file) for file in files if isinstance(file, str) and part in file and file.isprintable()]
    for name in filter(None, rules.loggers):
        if name in root.manager.loggerDict or (name in sys.modules and "loguru" in sys.modules):
            # loguru names its loggers after modules.
            known.append((name, ""))
    return known


def _before_fork() -> None:
    """Python warns of a fork beside any thread. Ours is safe: it leaves the child no lock held."""
    entry = ("ignore", re.compile(_FORK_WARNING, re.IGNORECASE), DeprecationWarning, None, 0)
    with contextlib.suppress(OSError, ValueError):
        if _running.locked() and len(os.listdir("/proc/self/task")) == 2:
            warnings.filterwarnings("ignore", _FORK_WARNING, DeprecationWarning)
        else:
            getattr(warnings, "filters").remove(entry)


def _forget_parent() -> None:
    global _process, _updating, _running
    _process, _updating, _running = _native._process_number(), _allocate_lock(), _allocate_lock()


def _after_fork() -> None:
    _forget_parent()
    for client in _exit.clients():
        client._level_override(False)
    # A `preexec_fn` may need to be alone in its process, for example to enter a namespace.
    caller = sys._getframe().f_back
    if update() and (caller is None or caller.f_globals.get("__name__") != "subprocess"):
        start_thread()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_child=_after_fork)
