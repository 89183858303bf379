"""Tells `follow` how loguru and structlog are connected to `logging`."""

from __future__ import annotations

import sys

from logdrive import _loguru_levels, _vocabulary

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# loguru's recipe for the records of `logging` calls `logger.opt(...).log(...)`.
_RECIPE_WORDS = {"loguru", "opt", "log"}


def may_pass_on(handler: Any) -> bool:
    """Returns whether a handler's code can pass records to loguru, or from loguru to `logging`.

    The other side then decides what the log shows. Such a handler is a writer only if it formats.
    """
    if "loguru" not in sys.modules:
        return False

    words = _vocabulary.of(handler)
    if words is None or "loguru" in words:
        return True
    return "getLogger" in words and any(getattr(it, "_handler", None) is handler for it in _loguru_sinks())


def follows_recipe(handler: Any) -> bool:
    """Returns whether a handler passes records to loguru even if it formats them first."""
    return _RECIPE_WORDS <= (_vocabulary.of(handler) or set())


def _loguru_sinks() -> list[Any]:
    """Returns loguru's wrappers of the current sinks."""
    return [getattr(it, "_sink", None) for it in _loguru_levels.handlers()]
