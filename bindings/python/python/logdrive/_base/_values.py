"""Maps library types to the built-in types that the native module converts.

Other objects are sent as `str(value)`. That includes arbitrary mappings and iterables: a request
object can be a mapping of its credentials, and iterating can consume a value or query a database.

`format=text` sends `str(value)`, with booleans in lower case and bytes unchanged. Typed
formats convert each value and nested member separately:

- `None`, `bool`, `bytes`: Null, boolean, bytes.
- `int`, `float`, their subclasses, NumPy scalars, `Decimal`: A number, or a string if 64 bits would
  lose digits.
- `dict`; `list`, `tuple`, `set`, `deque`: A map; an array. Truncated at 75% of `record.bytes_max`.
- A named tuple: A map.
- A subclass of these containers whose `__str__` or `__repr__` omits or masks a member:
  `str(value)`.
- `datetime`: An ISO 8601 string.
- Anything else: `str(value)`.

Lone surrogates are escaped. A name that starts with the reserved `logdrive.` gets a leading
underscore.
"""

from __future__ import annotations

import collections
import itertools
import sys
import types
from collections.abc import Iterable

from logdrive._base import _formatting

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# More members than fit in the largest record.
_MEMBERS_MAX = 1 << 18
_CONTAINERS = (dict, list, tuple, set, frozenset, collections.deque)
_STANDARD_REPRS = [
    kind.__repr__ for kind in (*_CONTAINERS, collections.OrderedDict, collections.defaultdict, collections.Counter)
]
# Each named tuple has its own `__repr__`, with the same code.
_NAMED_TUPLE_REPR = getattr(collections.namedtuple("_Empty", ()).__repr__, "__code__", object())


class _JsonText:
    """A nested member of a JSON line stays JSON where it becomes text."""

    def __str__(self) -> str:
        import json

        return json.dumps(self, ensure_ascii=False)


class JsonObject(_JsonText, dict[str, object]):
    """An object within a JSON line."""


class JsonArray(_JsonText, list[object]):
    """An array within a JSON line."""


def to_builtin(value: Any) -> object:
    """Returns the equivalent built-in value, or `value` itself if there is none."""
    kind = value.__class__
    if issubclass(kind, _CONTAINERS):
        return _container(value)
    if issubclass(kind, bytearray):
        return bytes(value)
    if kind is types.MappingProxyType:
        return dict(value)
    # By name, so that their modules need not be imported.
    bases = [(base.__module__, base.__name__) for base in kind.__mro__]
    if ("datetime", "datetime") in bases:
        return value.isoformat()
    if ("decimal", "Decimal") in bases:
        # A string keeps the digits that a double would lose.
        decimal = kind.__mro__[bases.index(("decimal", "Decimal"))]
        is_exact = value.is_finite() and decimal(repr(float(value))) == value
        return float(value) if is_exact else value
    numbers = sys.modules.get("numbers")
    if numbers is not None and issubclass(kind, numbers.Real):
        return int(value) if issubclass(kind, numbers.Integral) else float(value)
    return bool(value) if kind.__module__ == "numpy" and kind.__name__ in ("bool", "bool_") else value


def _container(value: Iterable[object]) -> object:
    kind = type(value)
    if not issubclass(kind, _JsonText) and not _has_standard_text(kind):
        text = str(value)
        if not _shows_every_member(text, value):
            return text
    if isinstance(value, tuple):
        names = getattr(kind, "_fields", None)
        # The names let `redact` apply.
        return dict(zip(names, value)) if isinstance(names, tuple) and len(names) == len(value) else value
    return value if isinstance(value, (dict, list)) else list(itertools.islice(value, _MEMBERS_MAX))


def _has_standard_text(kind: type) -> bool:
    if getattr(kind, "__str__") is not object.__str__:
        return False
    method = getattr(kind, "__repr__")
    return method in _STANDARD_REPRS or getattr(method, "__code__", None) is _NAMED_TUPLE_REPR


def _shows_every_member(text: str, container: Iterable[object]) -> bool:
    """Each member needs a place of its own in the text, because a hidden one may equal another."""
    members = itertools.chain.from_iterable(container.items()) if isinstance(container, dict) else container
    position = 0
    for member in itertools.islice(members, _MEMBERS_MAX):
        shown = repr(member)
        position = text.find(shown, position)
        if position < 0:
            return False
        position += len(shown)
    return True


def without_query(request: object) -> object:
    """Returns the text of a Django request without its query string, or any other object as it is.

    Django adds the request to its records for 4xx and 5xx responses, but logs only the path.
    """
    request_class = getattr(sys.modules.get("django.http.request"), "HttpRequest", None)
    if request_class is None or not issubclass(type(request), request_class):
        return request
    text = _formatting.text(request)
    start, separator, _ = text.partition("?")
    # The text ends with a quote and an angle bracket.
    return start + text[-2:] if separator else text


def without_task_arguments(data: dict[Any, Any]) -> dict[Any, Any]:
    """Returns only the name, ID and run time of a task of Celery, or any other dictionary as it is.

    Celery adds the arguments to its records of each task, but does not log them.
    """
    if "celery" not in sys.modules or not data.keys() >= {"id", "name", "args", "kwargs"}:
        return data
    return {name: data[name] for name in ("id", "name", "runtime") if name in data}
