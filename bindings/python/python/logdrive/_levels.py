"""Applies the directives of `logdrive level` to the loggers of `logging`, and restores their levels.

A handler's first record starts a thread that follows them. Before that, directives may only lower
levels: nothing would revert a raised one, while a lowered one lets that first record through.
"""

from __future__ import annotations

import _thread
import logging
import os
import sys
import time
import weakref
from typing import Any

from logdrive import _exit

_INTERVAL_SECONDS = 0.25
# NOTSET would make a logger inherit its level.
_NUMBERS = {"trace": 1, "debug": 10, "info": 20, "warn": 30, "error": 40, "fatal": 50, "off": 1000}


def _unpatched(module: Any, name: str) -> Any:
    """With gevent's replacements, the loop would be a greenlet that keeps `gevent.wait` waiting."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey.get_original(module.__name__, name) if monkey else getattr(module, name)


_allocate_lock = _unpatched(_thread, "allocate_lock")
# Whether each handler follows the directives fully. `logging` holds its locks while it calls us, so
# nothing here waits for a lock; single dictionary operations are atomic.
_handlers: dict[weakref.ref[Any], bool] = {}
# By logger name: the application's level and the one that replaces it. Guarded by `_updating`.
_overrides: dict[str, tuple[int, int]] = {}
_updating = _allocate_lock()
# Held while the thread runs.
_running = _allocate_lock()


def register(handler: Any) -> None:
    _handlers[_reference(handler)] = False
    if handler.target._is_eager:
        follow(handler)
    _update()


def follow(handler: Any) -> None:
    """Called at a handler's first record in each process."""
    _handlers[_reference(handler)] = True
    if _running.acquire(blocking=False):
        try:
            _unpatched(_thread, "start_new_thread")(_run, ())
        except RuntimeError:
            # The interpreter is shutting down, or has no thread to spare.
            _handlers[_reference(handler)] = False
            _running.release()


def _reference(handler: Any) -> weakref.ref[Any]:
    def forget(dead: weakref.ref[Any], handlers: dict[Any, bool] = _handlers) -> None:
        handlers.pop(dead, None)

    return weakref.ref(handler, forget)


def _run() -> None:
    sleep = _unpatched(time, "sleep")
    while True:
        while _update():
            sleep(_INTERVAL_SECONDS)
        _running.release()
        # A handler may have logged just before the release.
        if not (_update() and _running.acquire(blocking=False)):
            return


def _update() -> bool:
    """Returns whether the thread is still needed."""
    if not _updating.acquire(blocking=False):
        return True
    try:
        wanted, is_needed = _wanted_levels()
        _apply(wanted)
        return is_needed
    finally:
        _updating.release()


def _wanted_levels() -> tuple[dict[str, int], bool]:
    """Also returns whether a handler that follows is still open."""
    wanted: dict[str, int] = {}
    is_needed = False
    for reference, follows in _handlers.copy().items():
        handler = reference()
        directives = None if handler is None else handler.target._level_override()
        is_needed |= follows and directives is not None
        for directive in filter(None, (directives or "").split(",")):
            name, _, level = directive.rpartition("=")
            if "/" not in name and "*" not in name and (follows or _NUMBERS[level] <= _own_level(name)):
                wanted[name] = _NUMBERS[level]
    return wanted, is_needed


def _apply(wanted: dict[str, int]) -> None:
    for name in wanted.keys() | _overrides.keys():
        logger = logging.getLogger(name)
        original, applied = _overrides.get(name, (logger.level, logger.level))
        if logger.level != applied:
            # The application has set it since, and that level is the one to restore.
            original = logger.level
        if name in wanted:
            _overrides[name] = original, wanted[name]
        if logger.level != wanted.get(name, original):
            logger.setLevel(wanted.get(name, original))
        if name not in wanted:
            del _overrides[name]


def _own_level(name: str) -> int:
    """The effective level without overrides."""
    logger: logging.Logger | None = logging.getLogger(name)
    while logger is not None:
        level, _ = _overrides.get(logger.name if logger.parent else "", (logger.level, 0))
        if level != logging.NOTSET:
            return level
        logger = logger.parent
    return logging.NOTSET


def _after_fork() -> None:
    global _updating, _running
    _updating, _running = _allocate_lock(), _allocate_lock()
    _handlers.update(dict.fromkeys(_handlers.copy(), False))
    for client in _exit.clients():
        client._level_override()
    _update()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
