"""Passes the arguments of `follow` to the workers that `spawn` or `forkserver` starts.

Each `Process` copies the private `_config` of its parent, and is pickled with it through a pipe. So
the URL, which may hold credentials, is neither in a worker's arguments nor in its environment.
"""

from __future__ import annotations

import contextlib
import operator
import os
from collections.abc import Callable
from types import BuiltinFunctionType, FunctionType, ModuleType

from logdrive._base import _patches

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    # A URL, its options, whether warnings are on, and whether the parent has logged.
    _Arguments = tuple[str, dict[str, Any], bool, bool]
    _Start = Callable[[str, dict[str, Any], bool], None]

# What a worker runs when it unpickles the entry. It may have another interpreter or `sys.path`, without logdrive.
_ARRIVAL = """
import pickle, sys
try:
    entry = pickle.loads(pickled)
except Exception as error:
    entry = None
    if warns and sys.stderr is not None:
        sys.stderr.write(f"logdrive: the records of a worker are not sent: {error}\\n")
"""


class _Entry:
    """Calls `start` in the worker that unpickles it, with what `current` has returned in the parent."""

    def __init__(self, current: Callable[[], _Arguments | None], start: _Start) -> None:
        self.current = current
        self.start = start

    def __reduce__(self) -> tuple[Any, ...]:
        import pickle

        url, options, warns, has_logged = self.current() or (None, {}, False, False)
        # The parent has emptied the file for `mode="w"`.
        inherited = {name: value for name, value in options.items() if name != "mode"}
        pickled_options = _converted(lambda it: pickle.dumps(_plain(it)), inherited)
        call = _Call(_arrive, self.current, self.start, url, pickled_options, has_logged)

        # Only built-in names, because a pickle cannot catch an error.
        return eval, ("exec(source) or entry", {"source": _ARRIVAL, "pickled": pickle.dumps(call), "warns": warns})


class _Call:
    """Is unpickled as the result of a function."""

    def __init__(self, function: Callable[..., object], *arguments: object) -> None:
        self.reduced = (function, arguments)

    def __reduce__(self) -> tuple[Any, ...]:
        return self.reduced


def pass_on(module: Any, current: Callable[[], _Arguments | None], start: _Start) -> None:
    """Has the workers that start from now on call `start`. `module` is `multiprocessing.process`."""
    entry = _Entry(current, start)
    # `_dangling` has the `Process` objects that have made their copy already.
    for process in [module.current_process(), *module._dangling]:
        _patches.add_to_config(process, entry)


def _arrive(
    current: Callable[[], _Arguments | None], start: _Start, url: str | None, options: dict[str, bytes], has_parent_logged: bool
) -> _Entry:
    import pickle

    if url is not None:
        start(url, _converted(pickle.loads, options), has_parent_logged)
    return _Entry(current, start)


def _plain(value: Any) -> object:
    """Returns an option's value without the program's objects, or raises TypeError.

    The copy of an object, such as that of a bound method, may be large, or close the worker's descriptors when it is freed.
    """
    import datetime

    # A function is pickled by its name.
    is_builtin = isinstance(value, BuiltinFunctionType) and isinstance(value.__self__, ModuleType)
    if is_builtin or value is None or type(value) in (bool, float, datetime.time, FunctionType):
        return value
    if isinstance(value, (str, os.PathLike)):
        # For the member of an enumeration, `str` would return the name.
        return str.__str__(os.fspath(value))
    return operator.index(value)


def _converted(convert: Callable[[Any], Any], options: dict[str, Any]) -> dict[str, Any]:
    """Leaves out a value that cannot travel, such as a lambda for `on_warning`, because the worker must start."""
    converted = {}
    for name, value in options.items():
        with contextlib.suppress(Exception):
            converted[name] = convert(value)
    return converted
