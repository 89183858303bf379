"""Warns if structlog writes its lines past both `logging` and logdrive."""

from __future__ import annotations

from collections.abc import Callable

from logdrive._base import _patches
from logdrive._client import SharedClient, _exit
from logdrive._follow import _passing

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_WARNING = (
    "the records of structlog are not sent; configure it with logger_factory=structlog.stdlib.LoggerFactory(), "
    "or with logdrive.structlog.LoggerFactory(url)"
)
# The loggers of structlog that write to a file themselves.
_CLASSES = ("PrintLogger", "WriteLogger", "BytesLogger")


def watch(module: Any, warn: Callable[[str], None]) -> None:
    """Calls `warn` if structlog's first own line does not reach `logging` or logdrive. `module` is `structlog._output`."""
    # Of several threads, only one gets the item.
    first_line = iter([True])

    def write(original: Callable[..., None], *arguments: Any, **keywords: Any) -> None:
        _patches.STRUCTLOG_WRITE.remove_all()

        # The file may be a proxy for a logger. Any record counts, because each contains the empty message.
        with _passing.Line("", is_sent=False) as line:
            original(*arguments, **keywords)

        if next(first_line, False) and not line.is_handled and not _has_own_client():
            warn(_WARNING)

    for kind in [getattr(module, it) for it in _CLASSES if hasattr(module, it)]:
        # The method of each level is the same function.
        for name in [name for name, method in vars(kind).items() if method is kind.msg]:
            _patches.STRUCTLOG_WRITE.wrap(kind, name, write)


def _has_own_client() -> bool:
    """The file may call it. That is not visible at once, because a client counts its records in the background."""
    return any(not isinstance(it, SharedClient) and not it.closed for it in _exit.clients())
