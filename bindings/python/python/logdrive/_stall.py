"""Detects a stall or an outage, so that a handler's flush and close do not wait for it."""

from __future__ import annotations

import threading
import time
from typing import Any

from logdrive._client import Client
from logdrive._interpreter import IS_SUBINTERPRETER
from logdrive._native import Logger

# Time to reconnect before a failed connection counts as an outage.
_RECONNECT_SECONDS = 0.1
# This long without an acknowledgement is a stall.
_STALL_SECONDS = 0.5
_POLL_SECONDS = 0.001


class StallDetector:
    """Remembers the last stall, so that only one flush waits to detect it."""

    def __init__(self) -> None:
        self._stalled_at: tuple[str, int] | None = None

    def is_stalled(self, target: Logger) -> bool:
        """Flushes until the destination either acknowledges something or proves not to."""
        before = _progress(target.stats())
        for step in (0.0, _RECONNECT_SECONDS, _STALL_SECONDS - _RECONNECT_SECONDS):
            if target.flush(step):
                return False
            stats = target.stats()
            if _progress(stats) != before:
                return False
            if before == self._stalled_at or (step and _is_unreachable(stats)):
                break
        if stats["stored"]:
            self._stalled_at = before
        return bool(stats["stored"])


def close_in_background(client: Client, timeout: float | None) -> None:
    """Returns when the client refuses records. The interpreter waits for the thread at exit."""
    thread = threading.Thread(target=client.close, args=(timeout,), name="logdrive-close", daemon=False)
    # A thread that starts after the main thread has ended is not joined.
    if threading.main_thread().is_alive() and not IS_SUBINTERPRETER:
        try:
            thread.start()
        except RuntimeError:
            pass
    while thread.is_alive() and not client.closed:
        time.sleep(_POLL_SECONDS)
    if not client.closed:
        client.close(timeout)


def _progress(stats: dict[str, Any]) -> tuple[str, int]:
    return stats["instance"], stats["delivered"] + stats["unconfirmed"]


def _is_unreachable(stats: dict[str, Any]) -> bool:
    receivers = stats["receivers"]
    return any(it["last_failure"] for it in receivers) and not any(it["is_connected"] for it in receivers)
