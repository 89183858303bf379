"""Applies the directives of `logdrive level` to the loggers of `logging`.

The first directive wraps `Logger.getEffectiveLevel`. No logger is created or modified, so loggers
that appear later follow at once, and a revert has nothing to restore.

A handler's first record starts a thread that follows them. Before that, directives may only lower
levels: nothing would revert a raised one, while a lowered one lets that first record through.
A subinterpreter gets no thread: it stays in that state, and its records call `poll`.
"""

from __future__ import annotations

import _thread
import functools
import logging
import os
import sys
import time
import weakref
from typing import Any

from logdrive import _exit
from logdrive._interpreter import IS_SUBINTERPRETER

_INTERVAL_SECONDS = 0.25
_NUMBERS = {"trace": 1, "debug": 10, "info": 20, "warn": 30, "error": 40, "fatal": 50, "off": 1000}


def _unpatched(module: Any, name: str) -> Any:
    """With gevent's replacements, the loop would be a greenlet that keeps `gevent.wait` waiting."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey.get_original(module.__name__, name) if monkey else getattr(module, name)


_allocate_lock = _unpatched(_thread, "allocate_lock")
# Whether each handler follows the directives fully. `logging` holds its locks while it calls us, so
# nothing here waits for a lock; single dictionary operations are atomic.
_handlers: dict[weakref.ref[Any], bool] = {}
# By logger name, "" for the root: the level, and whether it may be higher than the application's.
# Replaced as a whole, under `_updating`.
_overrides: dict[str, tuple[int, bool]] = {}
_is_wrapped = False
_updating = _allocate_lock()
# Held while the thread runs.
_running = _allocate_lock()
_next_poll = 0.0


def register(handler: Any) -> None:
    _handlers[_reference(handler)] = False
    if handler.target._is_eager:
        follow(handler)
    update()


def follow(handler: Any) -> None:
    """Called at a handler's first record in each process."""
    if IS_SUBINTERPRETER:
        return
    _handlers[_reference(handler)] = True
    if _running.acquire(blocking=False):
        try:
            _unpatched(_thread, "start_new_thread")(_run, ())
        except RuntimeError:
            # The interpreter is shutting down, or has no thread to spare.
            _handlers[_reference(handler)] = False
            _running.release()


def poll() -> None:
    """Applies the current directives, at most once per interval."""
    global _next_poll
    now = time.monotonic()
    if now >= _next_poll:
        _next_poll = now + _INTERVAL_SECONDS
        update()


def _reference(handler: Any) -> weakref.ref[Any]:
    def forget(dead: weakref.ref[Any], handlers: dict[Any, bool] = _handlers) -> None:
        handlers.pop(dead, None)

    return weakref.ref(handler, forget)


def _run() -> None:
    sleep = _unpatched(time, "sleep")
    while True:
        while update():
            sleep(_INTERVAL_SECONDS)
        _running.release()
        # A handler may have logged just before the release.
        if not (update() and _running.acquire(blocking=False)):
            return


def update() -> bool:
    """Applies the current directives. Returns whether the thread is still needed."""
    if not _updating.acquire(blocking=False):
        return True
    try:
        wanted, is_needed = _wanted_levels()
        if wanted != _overrides:
            _apply(wanted)
        return is_needed
    finally:
        _updating.release()


def _wanted_levels() -> tuple[dict[str, tuple[int, bool]], bool]:
    """Also returns whether a handler that follows is still open."""
    wanted: dict[str, tuple[int, bool]] = {}
    is_needed = False
    # Handlers that follow come last: the others may have outdated directives.
    for reference, follows in sorted(_handlers.copy().items(), key=lambda entry: entry[1]):
        handler = reference()
        directives = None if handler is None else handler.target._level_override()
        is_needed |= follows and directives is not None
        wanted.update((name, (level, follows)) for name, level in _parse(directives or "").items())
    return wanted, is_needed


def _parse(directives: str) -> dict[str, int]:
    """Of the default level and a rule for `root`, the lower one applies. The core filters the rest."""
    levels: dict[str, int] = {}
    for directive in filter(None, directives.split(",")):
        name, _, level = directive.rpartition("=")
        if "/" not in name and "*" not in name:
            name = "" if name == "root" else name
            levels[name] = min(_NUMBERS[level], levels.get(name, _NUMBERS["off"]))
    return levels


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
        override = _find_override(self, overrides) if overrides else None
        if override is None:
            return own
        level, may_raise = override
        return level if may_raise else min(level, own)

    setattr(logging.Logger, "getEffectiveLevel", effective_level)


def _find_override(start: logging.Logger, overrides: dict[str, tuple[int, bool]]) -> tuple[int, bool] | None:
    """Returns the nearest override, unless a logger below it has a level of its own."""
    if start is not logging.root and logging.root.manager.loggerDict.get(start.name) is not start:
        # The revert could not clear the cache of an unregistered logger.
        return None
    logger = start
    while logger.parent is not None:
        name = logger.name
        if logger.level != logging.NOTSET:
            return overrides.get(name)
        # The names between a logger and its parent have no loggers.
        while name and name != logger.parent.name:
            if name in overrides:
                return overrides[name]
            name = name.rpartition(".")[0]
        logger = logger.parent
    return overrides.get("" if logger is logging.root else logger.name)


def _after_fork() -> None:
    global _updating, _running
    _updating, _running = _allocate_lock(), _allocate_lock()
    _handlers.update(dict.fromkeys(_handlers.copy(), False))
    for client in _exit.clients():
        client._level_override()
    if _is_wrapped:
        # The fork may have interrupted `_apply`.
        _apply(_overrides)
    update()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
