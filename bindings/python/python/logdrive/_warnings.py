"""The default channel for a client's warnings."""

from __future__ import annotations

import collections
import sys
import warnings

from logdrive._types import DeliveryWarning

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from logdrive._client import Client

# As many as the core keeps delivering in the background.
_CLOSED_CLIENTS_MAX = 16

_closed_clients: collections.deque[Client] = collections.deque(maxlen=_CLOSED_CLIENTS_MAX)


def issue(warning: DeliveryWarning) -> None:
    """Like `warnings.warn`, which would hide a second loss that has the same message as the first."""
    caller = sys._getframe().f_back or sys._getframe()
    module = str(caller.f_globals.get("__name__"))
    warnings.warn_explicit(warning, DeliveryWarning, caller.f_code.co_filename, caller.f_lineno, module)
    # As with `logging.captureWarnings`, the warning may have gone to the destination that is failing.
    is_redirected = getattr(warnings.showwarning, "__module__", None) not in ("warnings", "_py_warnings")
    if is_redirected and sys.stderr and not _is_ignored(warning, module):
        print(warning, file=sys.stderr)


def follow_closed(client: Client) -> None:
    """Keeps a client that was closed with a backlog, for its warning if records remain."""
    _closed_clients.append(client)


def deliver_for_closed() -> None:
    """Issues the warnings of those clients, which have no log calls of their own."""
    for client in list(_closed_clients):
        client._deliver_warnings()


def would_block() -> bool:
    """Returns whether standard error is full, like a pipe that nobody reads."""
    import select

    # gevent's replacement would switch greenlets, possibly inside a finalizer.
    monkey = sys.modules.get("gevent.monkey")
    ready = monkey.get_original("select", "select") if monkey else select.select
    try:
        return not ready([], [sys.stderr], [], 0)[1]
    except (OSError, TypeError, ValueError):
        return False


def _is_ignored(warning: DeliveryWarning, module: str) -> bool:
    for action, message, category, source, _ in warnings.filters:
        if isinstance(warning, category) and _matches(message, str(warning)) and _matches(source, module):
            return action == "ignore"
    return False


def _matches(pattern: Any, text: str) -> bool:
    return pattern is None or bool(pattern == text if isinstance(pattern, str) else pattern.match(text))
