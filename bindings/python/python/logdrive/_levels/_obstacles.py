"""Finds what in the set-up of `logging` keeps the wanted records from logdrive's handlers."""

from __future__ import annotations

from logging import DEBUG, NOTSET, Logger, root

from logdrive import _native
from logdrive._frameworks import _presence, _roles
from logdrive._frameworks._roles import handlers_of
from logdrive._levels import _loguru_levels, _temporary
from logdrive._levels._wanted import NUMBERS, OFF

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_REASONS_MAX = 8

# The first logger that was not recorded for each reason.
_unrecorded: dict[str, str] = {}


def note_unrecorded(logger: str, reason: str) -> None:
    """Notes that the disabled calls of a logger are skipped."""
    if len(_unrecorded) < _REASONS_MAX:
        _unrecorded.setdefault(reason, logger)


def of_recorder(sources: list[Any], level: int) -> list[str]:
    """Returns what keeps calls of this level from the automatic form of the flight recorder."""
    found = [_of_thresholds(sources, max(level, DEBUG))]
    if any(is_wrapped(source) for source in sources):
        found.append("it does not record for a logdrive.Handler that is on no logger, such as one behind a queue")
    for reason, logger in list(_unrecorded.items()):
        found.append(f"it does not record loggers such as `{logger}`, because {reason}")
    return [clause for clause in found if clause]


def of_levels(sources: list[Any], levels: dict[str, int], lowest: int) -> str | None:
    """Returns the obstacle to these temporary levels of loggers. `lowest` includes those of files."""
    lowest = max(lowest, DEBUG)
    if lowest >= OFF:
        return None
    threshold = _of_thresholds(sources, lowest)
    if threshold or not all(map(is_of_logging, sources)):
        return threshold
    loggers, are_attached = _temporary.loggers(), not any(map(is_wrapped, sources))
    for name, level in levels.items():
        if level >= OFF:
            continue
        within = [it for it in loggers if not name or it.name == name or it.name.startswith(name + ".")]
        if within and not any(_reaches_any(logger, max(level, DEBUG), are_attached) for logger in within):
            return (
                f"no logdrive.Handler gets the records of {name or 'any logger'}; check `propagate`, "
                "`disable_existing_loggers` and the levels of the handlers in between"
            )
    return None


def is_of_logging(source: Any) -> bool:
    """Returns whether a source gets its records from `logging`, and not from another framework."""
    return isinstance(source, _native.RecordHandler) and not _loguru_levels.feeds([source])


def is_wrapped(source: Any) -> bool:
    """A handler that is on no logger may be behind another, such as a `QueueHandler`."""
    return is_of_logging(source) and not any(source in logger.handlers for logger in _temporary.loggers())


def is_fed(handler: Any, level: int) -> bool:
    """Returns whether the application has enabled this level on a logger that reaches the handler."""
    enabled = [it for it in _temporary.loggers() if _temporary.own_effective_level(it) <= level]
    if is_wrapped(handler):
        # Without any record, it may be yet to be attached.
        return bool(handler._has_records) and any(_reaches_any(it, level, are_attached=False) for it in enabled)
    return any(handler in handlers_of(logger, level) for logger in enabled)


def _of_thresholds(sources: list[Any], lowest: int) -> str | None:
    # One handler may take only errors, as long as another takes the rest.
    level = min((getattr(source, "level", NOTSET) for source in sources), default=NOTSET)
    if level > lowest:
        name = next((name.upper() for name, number in NUMBERS.items() if number == level), level)
        return f"its logdrive.Handler has the level {name}; set the level on the logger instead"
    return "logging.disable hides it" if root.manager.disable >= lowest else None


def _reaches_any(logger: Logger, level: int, are_attached: bool) -> bool:
    handlers = handlers_of(logger, level)
    if are_attached:
        return any(isinstance(handler, _native.RecordHandler) for handler in handlers)
    if _presence.is_following:
        return any(_roles.of(handler) is not _roles.DISCARDER for handler in handlers)
    return any(map(_may_wrap, handlers))


def _may_wrap(handler: object) -> bool:
    # By name, because tests replace these classes.
    return not any(base.__name__ in ("StreamHandler", "NullHandler") for base in type(handler).__mro__)
