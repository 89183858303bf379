"""uvicorn exits by re-raising the signal that stopped it, which skips `atexit`.

A signal handler cannot intercept that: workers import the application after uvicorn has saved the
handlers that it will restore. It would also be inherited by forked children, and delay their
termination.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from logdrive._base import _patches

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


class _Signal:
    """Stands in for the `signal` module, in `uvicorn.server` only."""

    def __init__(self, signal: Any, flush: Callable[[], None]) -> None:
        self._signal = signal
        self._flush = flush

    def __getattr__(self, name: str) -> Any:
        return getattr(self._signal, name)

    def raise_signal(self, number: int) -> None:
        signal = self._signal
        try:
            if signal.getsignal(number) is signal.SIG_DFL:
                self._flush()
        finally:
            signal.raise_signal(number)


def before_exit(flush: Callable[[], None]) -> None:
    """Calls `flush` before uvicorn terminates the process. Has no effect unless it is imported."""
    server = sys.modules.get("uvicorn.server")
    signal = getattr(server, "signal", None)
    if signal is not None and signal is sys.modules.get("signal"):
        _patches.UVICORN.install(server, "signal", _Signal(signal, flush))
