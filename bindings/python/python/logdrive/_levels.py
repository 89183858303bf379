"""Applies the directives of `logdrive level` to the logging frameworks.

The first directive wraps `Logger.getEffectiveLevel`. No logger is created or modified, so loggers
that appear later follow at once, and a revert has nothing to restore.

A thread polls the directives, from the creation of a handler and in each forked child. Where there
is none, directives may only lower levels, because nothing would revert a raised one. That is so in
the master of uWSGI, and in a subinterpreter, whose records call `poll`.
"""

from __future__ import annotations

import _thread
import contextlib
import functools
import logging
import os
import re
import sys
import time
import warnings
import weakref
from collections.abc import Callable
from typing import Any, final

from logdrive import _exit, _loguru_levels, _obstacles, _recording, _requests, _structlog_levels
from logdrive._interpreter import IS_SUBINTERPRETER
from logdrive._wanted import NUMBERS, OFF, Wanted, is_path, parse

_INTERVAL_SECONDS = 0.25
_FORK_WARNING = r"This process \(pid=\d+\) is multi-threaded, use of fork"


def _unpatched(module: Any, name: str) -> Any:
    """With gevent's replacements, the loop would be a greenlet that keeps `gevent.wait` waiting."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey.get_original(module.__name__, name) if monkey else getattr(module, name)


@final
class _Temporary(int):
    """An overridden level. A logger that is set to it has the application's level `own` instead."""

    own: int


# Each applies the wanted levels to another framework, and returns what still hides them.
_FRAMEWORKS = (_structlog_levels.apply, _loguru_levels.apply)

_allocate_lock = _unpatched(_thread, "allocate_lock")
# The `Following` of each handler or factory, which has a `target`. `logging` holds its locks while
# it calls us, so nothing here waits for a lock. Single operations and `list` are atomic, but before
# Python 3.12 `copy` is not: it can start a garbage collection, which removes entries.
_sources: dict[weakref.ref[Any], Any] = {}
# By logger name, "" for the root: the level, and whether it may be higher than the application's.
# Replaced as a whole, under `_updating`.
_overrides: dict[str, tuple[int, bool]] = {}
_is_wrapped = False
# The process that the locks belong to. A server may fork without running Python's hooks.
_pid = os.getpid()
_updating = _allocate_lock()
# Held while the thread runs.
_running = _allocate_lock()
_next_poll = 0.0
_has_uwsgi_hook = False


def register(source: Any) -> None:
    def forget(dead: weakref.ref[Any], sources: dict[Any, Any] = _sources) -> None:
        sources.pop(dead, None)

    # A subinterpreter polls too rarely for the command to wait for it.
    _sources[weakref.ref(source, forget)] = None if IS_SUBINTERPRETER else source.target._follow()
    if update():
        start_thread()


def start_thread() -> None:
    """Starts the polling thread, unless this process has one or must not have one."""
    if _pid != os.getpid():
        _forget_parent()
    if IS_SUBINTERPRETER or _defers_to_uwsgi_workers() or not _running.acquire(blocking=False):
        return
    try:
        _unpatched(_thread, "start_new_thread")(_run, ())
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

        uwsgi.post_fork_hook = in_worker
    return True


def poll() -> None:
    """Applies the current directives, at most once per interval."""
    global _next_poll
    now = time.monotonic()
    if now >= _next_poll:
        _next_poll = now + _INTERVAL_SECONDS
        update()


def _run() -> None:
    sleep = _unpatched(time, "sleep")
    while True:
        # A child that only calls `exec` is gone before the first poll.
        sleep(_INTERVAL_SECONDS)
        if not update(may_start=True):
            _running.release()
            # A handler may have been created just before the release.
            if not (update() and _running.acquire(blocking=False)):
                return


def update(may_start: bool = False) -> bool:
    """Applies the current directives. Returns whether the thread is needed.

    With `may_start`, a directive starts its client's threads.
    """
    updating = _updating
    if not updating.acquire(blocking=False):
        return True
    try:
        return _update(may_start)
    finally:
        updating.release()


def _update(may_start: bool) -> bool:
    followers = []
    levels: dict[str, int] = {}
    recorder = OFF
    for reference in list(_sources):
        source = reference()
        if source is None:
            continue
        following = _sources.get(reference)
        recorder = min(recorder, NUMBERS[source.target._recorder])
        directives = source.target._level_override(may_start)
        if directives is None:
            # The command must not wait for a closed handler.
            _sources[reference] = None
        else:
            followers.append((source, following, directives))
            levels.update(parse(directives))
    overrides = {name: (level, _running.locked()) for name, level in levels.items() if not is_path(name)}
    if overrides != _overrides:
        _apply(overrides)
    paths = min((level for name, level in levels.items() if is_path(name)), default=OFF)
    wanted = Wanted(levels.get("", OFF), paths, min(levels.values(), default=OFF), recorder)
    _recording.apply(wanted)
    if recorder < OFF:
        _requests.follow_frameworks()
    obstacles = [_apply_to(framework, wanted) for framework in _FRAMEWORKS]
    obstacles.append(_obstacles.find([source for source, _, _ in followers], levels, wanted))
    known = _find_origins(levels)
    for _, following, directives in followers:
        if following is not None:
            for logger, file in known:
                following.note(logger, file)
            following.report(directives, next(filter(None, obstacles), None))
    return bool(followers) or recorder < OFF


def _apply_to(framework: Callable[[Wanted], str | None], wanted: Wanted) -> str | None:
    try:
        return framework(wanted)
    except Exception as error:
        return f"its logging framework cannot be changed: {error!r}"


def _find_origins(levels: dict[str, int]) -> list[tuple[str, str]]:
    """Returns the logger names and source files that these rules may match."""
    known = [("root", "")] if levels else []
    for name in filter(None, levels):
        if is_path(name):
            # A module that loads lazily must not notice this.
            modules = [it for it in list(sys.modules.values()) if type(it) is type(sys)]
            files = [vars(module).get("__file__") for module in modules]
            part = max(name.split("*"), key=len)
            known += [("", file) for file in files if isinstance(file, str) and part in file and file.isprintable()]
        elif name in logging.root.manager.loggerDict or (name in sys.modules and "loguru" in sys.modules):
            # loguru names its loggers after modules.
            known.append((name, ""))
    return known


def _apply(wanted: dict[str, tuple[int, bool]]) -> None:
    global _overrides, _is_wrapped
    if not _is_wrapped:
        _is_wrapped = True
        _wrap_effective_level()
    _overrides = wanted
    # Loggers cache the results of `isEnabledFor`.
    getattr(logging.root.manager, "_clear_cache")()


def _wrap_effective_level() -> None:
    """Never undone, because another library may wrap the method in turn."""
    original = logging.Logger.getEffectiveLevel

    @functools.wraps(original)
    def effective_level(self: logging.Logger) -> int:
        own, overrides = original(self), _overrides
        if isinstance(own, _Temporary):
            own = own.own
        override = _find_override(self, overrides) if overrides else None
        if override is None:
            return own
        level, may_raise = override
        temporary = _Temporary(level if may_raise else min(level, own))
        temporary.own = own
        return temporary

    setattr(logging.Logger, "getEffectiveLevel", effective_level)


def _find_override(start: logging.Logger, overrides: dict[str, tuple[int, bool]]) -> tuple[int, bool] | None:
    """Returns the nearest override. It only lowers the level of a logger below it that has its own."""
    if start is not logging.root and logging.root.manager.loggerDict.get(start.name) is not start:
        # The revert could not clear the cache of an unregistered logger.
        return None
    name, has_own = "" if start is logging.root else start.name, False
    while name not in overrides:
        if not name:
            return None
        own = getattr(logging.root.manager.loggerDict.get(name), "level", logging.NOTSET)
        if own > logging.CRITICAL and not has_own:
            # A logger that is off may hold secrets.
            return None
        name, has_own = name.rpartition(".")[0], has_own or own != logging.NOTSET
    level, may_raise = overrides[name]
    return level, may_raise and not has_own


def _before_fork() -> None:
    """Python 3.12 warns of a fork beside any thread. Ours is safe: it leaves the child no lock held."""
    entry = ("ignore", re.compile(_FORK_WARNING, re.IGNORECASE), DeprecationWarning, None, 0)
    with contextlib.suppress(OSError, ValueError):
        if _running.locked() and len(os.listdir("/proc/self/task")) == 2:
            warnings.filterwarnings("ignore", _FORK_WARNING, DeprecationWarning)
        else:
            getattr(warnings, "filters").remove(entry)


def _forget_parent() -> None:
    global _pid, _updating, _running
    _pid, _updating, _running = os.getpid(), _allocate_lock(), _allocate_lock()


def _after_fork() -> None:
    _forget_parent()
    for client in _exit.clients():
        client._level_override(False)
    if _is_wrapped:
        # The fork may have interrupted `_apply`.
        _apply(_overrides)
    # A `preexec_fn` may need to be alone in its process, for example to enter a namespace.
    caller = sys._getframe().f_back
    if update() and (caller is None or caller.f_globals.get("__name__") != "subprocess"):
        start_thread()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
    if sys.version_info >= (3, 12):
        os.register_at_fork(before=_before_fork)
