"""`logdrive.accelerate`. The native `Accelerator` does the work of each call.

`accelerate` replaces `logging.Logger._log`, and every call checks that only logdrive would read its
record. A call takes the usual path while it has any of these, even if they were added later:

- Another reader: a handler that accepts the level, such as a `StreamHandler` or pytest's `caplog`;
  a filter; a record factory; or a formatter that is not translated. A library's `NullHandler` does
  not count. For the console, use `logdrive.Handler(sys.stderr)`.
- An overridden or patched method that would see the record, as Sentry installs.
- A need for the record itself: an exception, a stack, a custom level, `thread_name=True`,
  `extras=False`, named arguments with `redact`, a patched `time.time`, or `relativeCreated` or
  `taskName` in the format.

It does work with a translated format, `redact`, a recorder and several handlers of logdrive.
"""

from __future__ import annotations

import functools
import logging

from logdrive import _native
from logdrive._base import _patches, _warnings
from logdrive._frameworks import _originals, _presence, _roles
from logdrive._levels import _temporary
from logdrive._types import DeliveryWarning

_LEVELS = (logging.DEBUG, logging.INFO, logging.WARNING, logging.ERROR, logging.CRITICAL)

_was_called = False
_has_warned = False


def accelerate() -> None:
    """Makes `logging` calls skip the `LogRecord` while only logdrive's handlers would read it.

    The records stay the same. A call takes the usual path whenever anything else could observe its
    record, such as another handler, a filter or a record factory, even if that is added later. If
    that applies to all calls, it warns once.
    """
    global _was_called
    _was_called = True
    original = getattr(logging.Logger, "_log", None)
    # Otherwise this has run before, or another library has wrapped the method and sees every call.
    if original is not None and _originals.is_original(original):
        accelerator = _native.Accelerator(original, _originals.Bypass())
        if accelerator is not original:
            _patches.LOG.install(logging.Logger, "_log", functools.update_wrapper(accelerator, original))
    warn_if_useless()


def why_not_accelerated(logger: logging.Logger | str | None = None, level: int | None = None) -> str | None:
    """Returns why the calls of a logger take the usual path, or None if they are accelerated.

    The defaults are the root logger, and the lowest level that the logger has enabled. A call with
    an exception or a stack always takes the usual path.
    """
    if logger is None or isinstance(logger, str):
        logger = logging.getLogger(logger)
    if level is None:
        level = next(iter(_enabled_levels(logger)), logging.CRITICAL)
    accelerator = vars(logging.Logger).get("_log")
    if not _was_called or _originals.is_original(accelerator):
        return "logdrive.accelerate() is not in effect"
    if type(accelerator) is not _native.Accelerator:
        return "`Logger._log` is patched"
    if _presence.is_following:
        return "logdrive.follow needs every record"
    return accelerator._obstacle(logger, level) if level in _LEVELS else "the level is not a standard one"


def warn_if_useless() -> None:
    """Warns once if some calls reach logdrive's handlers, and none of them is accelerated."""
    global _has_warned
    # Without the native module, a warning has said so.
    if not _was_called or _has_warned or not isinstance(_native.Accelerator, type):
        return
    # `basicConfig` has made the call, and `follow` needs every record.
    if _presence.is_following:
        return

    first = None
    for logger in _temporary.loggers():
        for level in _enabled_levels(logger):
            ours = [it for it in _roles.handlers_of(logger, level) if isinstance(it, _native.RecordHandler)]
            # A handler with `delay` opens at its first record, which calls this again.
            if ours and not any(getattr(it, "_path_to_empty", None) for it in ours):
                reason = why_not_accelerated(logger, level)
                if reason is None:
                    return
                first = first or f"For the logger `{logger.name}`, {reason}"
    if first is None or _originals.is_original(vars(logging.Logger).get("_log")):
        return
    _has_warned = True
    warning = DeliveryWarning(f"logdrive: accelerate() can take no call. {first}", "configuration")
    _warnings.issue_or_print(warning, stacklevel=3)


def _enabled_levels(logger: logging.Logger) -> list[int]:
    lowest = logger.getEffectiveLevel()
    return [level for level in _LEVELS if level >= lowest]
