"""Finds the words that a handler's or formatter's own code and data contain, without running any of it.

An object can hardly use a module or an attribute whose name is not among them.
"""

from __future__ import annotations

import contextlib
import gc
import logging
import re
import sys
import weakref
from types import CodeType, FunctionType, ModuleType

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# The code of these packages is not read. It takes extras only from its format, and does not use loguru.
_KNOWN_PACKAGES = sys.stdlib_module_names | {"absl", "celery", "coloredlogs", "colorlog", "django", "logdrive", "sanic", "tornado", "uvicorn"}
# A formatter of its own has a few hundred. This many take about 10 ms.
_OBJECTS_MAX = 5000

_found: weakref.WeakKeyDictionary[object, frozenset[str] | None] = weakref.WeakKeyDictionary()


def of(owner: object) -> frozenset[str] | None:
    """Returns the words as they were at the first call, or None if not all of them can be found.

    Any object of loguru counts as `loguru`, and a logger of `logging` as `getLogger`.
    """
    # The object may have no hash, or allow no weak reference.
    with contextlib.suppress(KeyError, TypeError):
        return _found[owner]

    try:
        words = _search(owner)
    except Exception:
        # A class is unusual, or another thread has changed an object.
        return None

    with contextlib.suppress(TypeError):
        _found[owner] = words
    return words


def _search(owner: object) -> frozenset[str] | None:
    words: set[str] = set()
    pending: list[Any] = [owner]
    # It holds the objects, so that no `id` is reused.
    seen: dict[int, object] = {}
    while pending:
        item = pending.pop()
        if id(item) in seen:
            continue
        if len(seen) == _OBJECTS_MAX:
            return None
        seen[id(item)] = item

        if issubclass(type(item), str):
            words.update(re.findall(r"\w+", item))
        else:
            pending += _parts_of(item)
    return frozenset(words)


def _parts_of(item: Any) -> list[object]:
    """Uses `type` and not `isinstance`, which would make a lazy proxy load its object."""
    kind = type(item)
    if kind is FunctionType:
        return _parts_of_function(item)
    if issubclass(kind, type):
        return _parts_of_class(item)
    if issubclass(kind, ModuleType):
        return [_attributes_of(item).get("__name__")]
    if issubclass(kind, logging.Logger):
        return ["getLogger"]
    if issubclass(kind, logging.LogRecord):
        return []
    if _package(kind.__module__) == "loguru":
        return ["loguru"]

    if issubclass(kind, dict):
        return [kind, *dict.keys(item), *dict.values(item)]
    attributes = _attributes_of(item)
    others = [it for it in gc.get_referents(item) if it is not attributes]
    return [kind, *attributes.values(), *others]


def _parts_of_class(kind: type) -> list[object]:
    if _package(kind.__module__) == "loguru":
        return ["loguru"]

    # Only the functions of a known class, because the program may have replaced one.
    is_known = _package(kind.__module__) in _KNOWN_PACKAGES
    members = list(vars(kind).items())
    own = [value for name, value in members if type(value) is FunctionType or not (is_known or name.startswith("__"))]
    return [*own, *kind.__bases__]


def _parts_of_function(function: FunctionType) -> list[object]:
    package = _package(function.__globals__.get("__name__"))
    if package == "loguru":
        return ["loguru"]
    if package in _KNOWN_PACKAGES:
        # It may be a decorator's wrapper.
        return [*(function.__closure__ or ())]

    names: list[str] = []
    constants: list[object] = []
    codes = [function.__code__]
    for code in codes:
        names += code.co_names
        codes += [it for it in code.co_consts if type(it) is CodeType]
        constants += [it for it in code.co_consts if type(it) is not CodeType and it is not function.__doc__]

    # A name that is not global may be that of a module which the function imports.
    values = [function.__globals__.get(it, sys.modules.get(it)) for it in names]
    modules = [_attributes_of(it) for it in values if issubclass(type(it), ModuleType)]
    values += [it.get(name) for it in modules if _package(it.get("__name__")) not in _KNOWN_PACKAGES for name in names]
    return [*names, *constants, *values, function.__closure__, function.__defaults__, function.__kwdefaults__]


def _attributes_of(item: object) -> dict[str, object]:
    """Bypasses the class's own `__getattribute__`."""
    try:
        attributes = object.__getattribute__(item, "__dict__")
    except Exception:
        return {}
    return attributes if type(attributes) is dict else {}


def _package(module: object) -> str:
    return module.partition(".")[0] if type(module) is str else ""
