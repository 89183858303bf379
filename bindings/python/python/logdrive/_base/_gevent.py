"""Lets other greenlets run during a flush."""

from __future__ import annotations

import sys
from collections.abc import Callable


def wait(flush: Callable[[float | None], bool], timeout: float | None) -> bool:
    """Runs `flush` in gevent's thread pool if the process is monkey-patched."""
    gevent = sys.modules["gevent"]
    if not gevent.monkey.is_module_patched("socket") or gevent.getcurrent() is gevent.get_hub():
        return flush(timeout)
    try:
        result = gevent.get_hub().threadpool.spawn(flush, timeout)
    except RuntimeError:
        # No thread can be started, as during interpreter shutdown.
        return flush(timeout)
    return bool(result.get())
