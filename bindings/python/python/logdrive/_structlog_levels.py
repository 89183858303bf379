"""Lowers the level of structlog's filtering logger, by lending its class the methods of a lower one."""

from __future__ import annotations

import logging
import sys
from typing import Any

from logdrive._wanted import OFF, Wanted

_METHODS = ("log", "debug", "info", "msg", "warning", "warn", "error")

# The application's level while its class is changed, and otherwise 0.
own_level = 0
# The changed class, the level that it has now, and its own methods.
_changed: tuple[type, int, dict[str, Any]] | None = None


def apply(wanted: Wanted) -> str | None:
    """Returns what still hides the temporary level."""
    structlog = sys.modules.get("structlog")
    if min(wanted.lowest, wanted.recorder) == OFF or not hasattr(structlog, "get_config"):
        _restore()
        return None
    config = getattr(structlog, "get_config")()
    classes = {level: getattr(structlog, "make_filtering_bound_logger")(level) for level in range(0, 60, 10)}
    wrapper, factory = config["wrapper_class"], type(config["logger_factory"]).__module__
    own = next((level for level, known in classes.items() if known is wrapper), logging.NOTSET)
    if factory == "logdrive.structlog":
        level = min(wanted.lowest, wanted.recorder)
    elif factory == "structlog.stdlib":
        # Nothing would tell `logging` which of these calls to discard.
        level = wanted.default
    else:
        own = level = logging.NOTSET
    level = max(level, logging.DEBUG)
    if level >= own:
        _restore()
    elif _changed is None or _changed[:2] != (wrapper, level):
        _change(wrapper, own, level, classes[level])
    if max(wanted.lowest, logging.DEBUG) < min(level, own):
        return "structlog's filtering logger hides it; give a level without a name, or use structlog.stdlib.filter_by_level"
    return None


def _change(wrapper: type, own: int, level: int, lender: type) -> None:
    global _changed, own_level
    _restore()
    names = [name for method in _METHODS for name in (method, f"a{method}") if name in vars(lender)]
    _changed, own_level = (wrapper, level, {name: vars(wrapper)[name] for name in names}), own
    for name in names:
        setattr(wrapper, name, vars(lender)[name])


def _restore() -> None:
    global _changed, own_level
    if _changed is not None:
        wrapper, _, methods = _changed
        for name, method in methods.items():
            setattr(wrapper, name, method)
    _changed, own_level = None, 0
