"""Tells whether an exception hook prints an exception as it is. Any other hook may mask the message."""

from __future__ import annotations

import contextlib
import sys
import threading
from types import FunctionType

# These hooks print an exception as it is, or pass it on to the hook in one of these variables.
_PLAIN_PACKAGES = ("apport_python_hook", "logdrive", "rich", "sentry_sdk", "typer")
_EARLIER_HOOKS = ("earlier_hook", "old_excepthook", "_original_except_hook")


def is_plain(hook: object) -> bool:
    """Returns whether a hook is Python's own or that of a known package, as are all that it calls."""
    if hook is sys.__excepthook__ or hook is threading.__excepthook__:
        return True
    if type(hook) is not FunctionType or str(hook.__globals__.get("__name__")).partition(".")[0] not in _PLAIN_PACKAGES:
        return False

    variables = _variables_of(hook)
    return all(is_plain(variables[it]) for it in _EARLIER_HOOKS if it in variables)


def _variables_of(function: FunctionType) -> dict[str, object]:
    """Returns the values of a function's global and enclosing variables."""
    variables = dict(function.__globals__)
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or ()):
        # A cell is empty until its variable is assigned.
        with contextlib.suppress(ValueError):
            variables[name] = cell.cell_contents
    return variables
