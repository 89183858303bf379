"""Keeps the core's handler of SIGTERM and SIGHUP when the program restores their default action.

Python does not see that handler, and reports `SIG_DFL`. So code that installs its own for a while and
then restores the previous one, as asyncio and many libraries do, would remove it for good.
"""

from __future__ import annotations

import sys

from logdrive import _native
from logdrive._base import _patches

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def watch() -> None:
    """Wraps the function behind `signal.signal`, which also covers an earlier `from signal import signal`."""
    # An import would make an embedded Python take SIGINT from its host.
    module: Any = sys.modules.get("_signal")
    if module is None or _patches.SIGNAL:
        return

    original = module.signal
    default = module.SIG_DFL
    update = _native._update_stand_in

    def signal(number: int, handler: object, /) -> object:
        previous = original(number, handler)
        if handler is default:
            update()
        return previous

    _patches.SIGNAL.install(module, "signal", signal)
