"""Masks the fields that `redact` lists before a formatter sees them. The core says which those are."""

from __future__ import annotations

import collections
import logging
from collections.abc import Callable, Iterator, Mapping

from logdrive._base import _formatting
from logdrive._base._formatting import REDACTED

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from logdrive._native import Logger

# Beyond these bounds, only the core's scan of the formatter's output finds a nested field.
_DEPTH_MAX = 8
_CONTAINERS_MAX = 1024
# A copy of an application's own container would show what its class hides.
_CONTAINERS = (dict, collections.OrderedDict, collections.defaultdict, list, tuple)


class _Placeholder(str):
    """Replaces a value other than a string. A formatter that expects a number or an object still succeeds."""

    __slots__ = ()

    def __format__(self, specification: str) -> str:
        try:
            return format(REDACTED, specification.lstrip("0"))
        except ValueError:
            return REDACTED

    def __getattr__(self, name: str) -> _Placeholder:
        if name.startswith("_"):
            raise AttributeError(name)
        return self

    def __int__(self) -> int:
        return 0

    def __float__(self) -> float:
        return 0.0

    def __iter__(self) -> Iterator[str]:
        return iter(())

    def _is_ordered(self, _other: object) -> bool:
        return False

    def _itself(self, *_arguments: object, **_keywords: object) -> _Placeholder:
        return self

    __lt__ = __le__ = __gt__ = __ge__ = _is_ordered
    __call__ = __getitem__ = __round__ = __sub__ = __mul__ = __truediv__ = __floordiv__ = _itself


_PLACEHOLDER = _Placeholder(REDACTED)


class Masking:
    """The masking of one event. Other handlers share the event, so nothing is changed in place."""

    def __init__(self, target: Logger) -> None:
        self._target = target
        self._containers = 0
        # The texts of the masked values, by dotted name and a number, since the items of a list share a name.
        self._secrets: dict[str, object] = {}

    def record(self, given: logging.LogRecord) -> logging.LogRecord:
        """Returns a copy with masked extras, named arguments and entries of a logged dictionary."""
        record = _formatting.copied(given)
        fields = vars(record)
        for name in fields.keys() - _formatting.STANDARD_FIELDS:
            fields[name] = self.field(str(name), fields[name])

        record.msg = self.field("", record.msg)
        if record.args and isinstance(record.args, Mapping):
            record.msg = _formatting.redact_template(str(record.msg), self._target._is_redacted)
            record.args = self.field("", record.args)
        return record

    def field(self, path: str, value: Any, depth: int = 0) -> Any:
        """Masks a field, or those nested in it. Returns `value` itself if nothing is listed."""
        if self._target._is_redacted(path):
            if value is not None and not isinstance(value, bool):
                self._secrets[f"{path}.{len(self._secrets)}"] = _formatting.text(value)
            return REDACTED if type(value) is str else _PLACEHOLDER

        is_named_tuple = isinstance(value, tuple) and hasattr(type(value), "_asdict") and hasattr(type(value), "_make")
        is_container = is_named_tuple or type(value) in _CONTAINERS
        if not is_container or depth == _DEPTH_MAX or self._containers == _CONTAINERS_MAX:
            return value

        self._containers += 1
        if is_named_tuple:
            entries = value._asdict()
            masked = self._entries(path, entries, depth + 1)
            return value if masked is entries else value._make(masked.values())
        if isinstance(value, dict):
            return self._entries(path, value, depth + 1)
        members = [self.field(path, member, depth + 1) for member in value]
        return value if all(new is old for new, old in zip(members, value)) else type(value)(members)

    def _entries(self, path: str, entries: dict[Any, Any], depth: int) -> dict[Any, Any]:
        masked = entries.copy()
        is_changed = False
        for name, value in list(masked.items()):
            masked[name] = self.field(f"{path}.{_formatting.text(name)}", value, depth)
            is_changed |= masked[name] is not value
        return masked if is_changed else entries

    def finish(self, text: str) -> str:
        """Removes the masked values from a formatter's output: the message or a traceback may repeat them."""
        return self.scan(text) if self._secrets else text

    def scan(self, text: str) -> str:
        """Applies all of `redact` to a text, for an output that does not pass through the core."""
        return self._target._redact(text, self._secrets)


def format_record(format: Callable[[logging.LogRecord], str], record: logging.LogRecord) -> str:
    """Calls a handler's method `format`, such that `%(name)d` accepts the placeholder of a masked number."""
    is_standard = getattr(format, "__func__", None) is logging.Handler.format
    formatter: Any = getattr(format, "__self__").formatter if is_standard else None
    style = getattr(formatter, "_style", None)
    if type(style) is not logging.PercentStyle:
        return format(record)

    template = _formatting.with_text_placeholders(style._fmt, lambda name: vars(record).get(name) is _PLACEHOLDER)
    if template == style._fmt:
        return format(record)

    # Only this rare case pays for the import.
    import copy

    tolerant: logging.Formatter = copy.copy(formatter)
    tolerant._style = copy.copy(style)
    tolerant._style._fmt = template
    return tolerant.format(record)
