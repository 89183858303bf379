"""Finds the fields of a `LogRecord` as its constructor does, for calls that do not run it."""

from __future__ import annotations

import functools
import logging
import os
import sys
import threading
from collections.abc import Callable
from types import FrameType

from logdrive import _native
from logdrive._base import _formatting, _requests

_CACHED_PATHS_MAX = 1024
# A patch of `os.getpid` leaves this one as it is.
_GETPID: Callable[[], int] = sys.modules.get("posix", os).getpid

filename = functools.lru_cache(_CACHED_PATHS_MAX)(os.path.basename)
module: Callable[[str], str] = functools.lru_cache(_CACHED_PATHS_MAX)(lambda path: os.path.splitext(filename(path))[0])
_process_id: Callable[[int], int] = functools.lru_cache(1)(lambda _process_number: _GETPID())


def process(is_disabled: bool) -> int | None:
    if not logging.logProcesses:
        return None
    return _process_id(_native._process_number()) if is_disabled or os.getpid is _GETPID else os.getpid()


def process_name(_is_disabled: bool) -> str | None:
    current = getattr(sys.modules.get("multiprocessing"), "current_process", None)
    if not logging.logMultiprocessing:
        return None
    return "MainProcess" if current is None else str(current().name)


def thread(_is_disabled: bool) -> int | None:
    return threading.get_ident() if logging.logThreads else None


def thread_name(_is_disabled: bool) -> str | None:
    return threading.current_thread().name if logging.logThreads else None


def of_disabled_call(name: str, level: int, text: str, caller: FrameType, time: tuple[float, float]) -> logging.LogRecord:
    """Returns the record of a call at this `created` and `msecs`. It reads no clock that a test may patch."""
    record = _formatting.copied(_formatting.BLANK_RECORD)
    record.relativeCreated += (time[0] - record.created) * 1000
    record.created, record.msecs = time
    record.name, record.msg = name, text
    record.levelno, record.levelname = level, logging.getLevelName(level)
    path = record.pathname = caller.f_code.co_filename
    record.filename, record.module = filename(path), module(path)
    record.lineno, record.funcName = caller.f_lineno, caller.f_code.co_name
    record.process, record.processName = process(True), process_name(True)
    record.thread, record.threadName = thread(True), thread_name(True)
    task = _requests.current_task() if getattr(logging, "logAsyncioTasks") else None
    setattr(record, "taskName", task and getattr(task, "get_name")())
    return record
