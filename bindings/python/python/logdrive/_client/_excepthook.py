"""Wraps `sys.excepthook` and `threading.excepthook`, to ship the flight recorders at an uncaught exception.

One wrapper also serves a reporter, which a higher layer may set.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable

from logdrive import _native
from logdrive._base import _patches

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    # It gets the module `sys` or `threading`, the exception, and the earlier hook with its arguments.
    _Reporter = Callable[[object, BaseException | None, Callable[..., object], tuple[object, ...]], None]

# Whether a client has a flight recorder.
_has_recorder = False
_reporter: _Reporter | None = None


def watch_for_recorder() -> None:
    """Ships the flight recorders at each uncaught exception."""
    global _has_recorder
    if not _has_recorder:
        _has_recorder = True
        _hook(sys)
        _hook(threading)


def watch_for_reporter(reporter: _Reporter) -> None:
    """Passes each uncaught exception to `reporter`, which must call the earlier hook."""
    global _reporter
    _reporter = reporter
    _hook(sys)
    _hook(threading)


def dump_if_failure(error: BaseException | None) -> None:
    """Ships the flight recorders, unless this is a request to exit."""
    if isinstance(error, Exception):
        _native._dump_for_exception()


def is_ours(hook: object) -> bool:
    """Returns whether a hook is a wrapper from this module."""
    return getattr(hook, "__globals__", None) is globals()


def _hook(module: Any) -> None:
    """Wraps the `excepthook` of `sys` or `threading`, unless ours is called first already."""
    earlier_hook = module.excepthook
    if is_ours(earlier_hook):
        return

    def hook(*arguments: Any) -> None:
        error = arguments[1] if module is sys else arguments[0].exc_value
        if _has_recorder:
            dump_if_failure(error)

        if _reporter is None:
            earlier_hook(*arguments)
        else:
            _reporter(module, error, earlier_hook, arguments)

    _patches.EXCEPTIONS.install(module, "excepthook", hook)
