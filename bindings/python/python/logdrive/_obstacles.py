"""Finds what in the set-up of `logging` keeps the wanted records from logdrive's handlers."""

from __future__ import annotations

import logging
from typing import Any

from logdrive import _loguru_levels, _native
from logdrive._recording import handlers_of
from logdrive._wanted import OFF, Wanted, is_path


def find(sources: list[Any], levels: dict[str, int], wanted: Wanted) -> str | None:
    """Returns the obstacle to the temporary `levels`, or without any, to the flight recorder."""
    lowest = max(wanted.lowest if levels else wanted.recorder, logging.DEBUG)
    if lowest >= OFF:
        return None
    # One handler may take only errors, as long as another takes the rest.
    level = min((getattr(source, "level", logging.NOTSET) for source in sources), default=logging.NOTSET)
    if level > lowest:
        return f"its logdrive.Handler has the level {logging.getLevelName(level)}; set the level on the logger instead"
    if logging.root.manager.disable >= lowest:
        return "logging.disable hides it"
    if not all(isinstance(source, logging.Handler) for source in sources) or _loguru_levels.feeds(sources):
        return None
    loggers = [it for it in list(logging.root.manager.loggerDict.values()) if isinstance(it, logging.Logger)]
    loggers.append(logging.root)
    attached = [source for source in sources if any(source in logger.handlers for logger in loggers)]
    if levels:
        return _find_unreachable(loggers, levels, are_attached=len(attached) == len(sources))
    is_captured = any(source.target._recorder != "off" for source in attached)
    if not is_captured and all(logger.getEffectiveLevel() > lowest for logger in loggers):
        return "its logdrive.Handler is on no logger; add it to the root logger, without a queue"
    return None


def _find_unreachable(loggers: list[logging.Logger], levels: dict[str, int], are_attached: bool) -> str | None:
    for name, level in levels.items():
        if is_path(name) or level >= OFF:
            continue
        within = [it for it in loggers if not name or it.name == name or it.name.startswith(name + ".")]
        if within and not any(_reaches(logger, max(level, logging.DEBUG), are_attached) for logger in within):
            return (
                f"no logdrive.Handler gets the records of {name or 'any logger'}; check `propagate`, "
                "`disable_existing_loggers` and the levels of the handlers in between"
            )
    return None


def _reaches(logger: logging.Logger, level: int, are_attached: bool) -> bool:
    """A handler of ours that is on no logger may be behind another, such as a `QueueHandler`."""
    handlers = [] if logger.disabled else handlers_of(logger, level)
    if are_attached:
        return any(isinstance(handler, _native.RecordHandler) for handler in handlers)
    return any(not isinstance(handler, (logging.StreamHandler, logging.NullHandler)) for handler in handlers)
