"""Reads loguru's records, and the format of its handler, which may mask bound values or show redacted ones."""

from __future__ import annotations

import contextlib
import functools
import re
import string
import sys
from collections.abc import Callable, Mapping
from types import FrameType

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

OMISSION_WARNING = "loguru's bound values are not sent, because its format may mask them; pass extras=True to the Handler to send them"

_CACHED_FORMATS_MAX = 64
# A specification that may pad a value, but has no precision and selects no part of a date.
_WHOLE_VALUE = r"(.?[<>=^])?[-+ ]?#?\d*[,_]?[bdnosxX]?"


def _variables(module: str) -> Mapping[str, Any]:
    """Returns the local variables of the innermost function of `module` on the stack."""
    frame: FrameType | None = sys._getframe(1)
    while frame is not None and frame.f_globals.get("__name__") != module:
        frame = frame.f_back
    return frame.f_locals if frame else {}


def calling_object(module: str) -> object:
    """Returns `self` of the innermost method of `module` on the stack, or None."""
    return _variables(module).get("self")


def current() -> str | Callable[..., str] | None:
    """Returns the format string or function, or None outside a call from loguru. It does not tell a sink."""
    formatter: Any = getattr(calling_object("loguru._handler"), "_formatter", None)
    found: str | Callable[..., str] | None = formatter if formatter is None or callable(formatter) else formatter.strip()
    return found


def only_redacted(extra: dict[Any, Any], is_redacted: Callable[[str], bool]) -> dict[Any, Any]:
    """The core needs the values of redacted names, to remove them from the text."""
    return {name: value for name, value in extra.items() if is_redacted(str(name))}


def hidden_names() -> frozenset[str] | None:
    """Returns the names of the bound values that the format shows only in part, or None if it may mask any."""
    found = current()
    return None if callable(found) else _hidden_by(found or "")


def _find_hidden(template: str) -> frozenset[str] | None:
    hidden = set()
    for _, field, specification, _ in string.Formatter().parse(template):
        bound = re.fullmatch(r"extra\[(.*?)\](.*)", field or "")
        if bound and (bound[2] or not re.fullmatch(_WHOLE_VALUE, specification or "")):
            hidden.add(bound[1])

    # A bound value in place of the message is what a patcher has made of the whole event.
    replaces_message = "{extra[" in template and "{message" not in template
    return None if replaces_message else frozenset(hidden)


_hidden_by: Callable[[str], frozenset[str] | None] = functools.lru_cache(_CACHED_FORMATS_MAX)(_find_hidden)


def _describe(formatter: Any) -> tuple[str, frozenset[str] | None]:
    """Returns the string of a handler's format, which is empty for a function, and its `hidden_names`."""
    if callable(formatter):
        return "", None

    template = formatter.strip()
    return template, _hidden_by(template)


described: Callable[[Any], tuple[str, frozenset[str] | None]] = functools.lru_cache(_CACHED_FORMATS_MAX)(_describe)


def fields_of(event: dict[str, Any]) -> dict[str, Any]:
    """Returns the origin, level and bound values of loguru's record, named as in a `LogRecord`."""
    level = event["level"]
    return {
        "name": event["name"],
        "levelno": level.no,
        "levelname": level.name,
        "pathname": event["file"].path,
        "lineno": event["line"],
        "funcName": event["function"],
        "created": event["time"].timestamp(),
        "thread": event["thread"].id,
        "extra": event["extra"],
    }


def listed_arguments(is_redacted: Callable[[str], bool]) -> dict[str, str]:
    """Returns the texts that the current call has put into its message for listed names, such as `{user.email}`.

    The keys are dotted names. With `enqueue=True` the call is not on the stack, and the result is empty.
    """
    variables = _variables("loguru._logger")
    template = variables.get("message")
    arguments = variables.get("kwargs")
    if not isinstance(template, str) or not arguments:
        return {}

    formatter = string.Formatter()
    texts: dict[str, str] = {}
    for _, field, specification, conversion in formatter.parse(template):
        path = (field or "").replace("[", ".").replace("]", "")
        if not field or path.partition(".")[0] not in arguments or not is_redacted(path):
            continue
        value = formatter.convert_field(formatter.get_field(field, (), arguments)[0], conversion)
        # A specification may refer to positional arguments.
        with contextlib.suppress(LookupError, ValueError):
            texts[f"{path}.{len(texts)}"] = format(value, (specification or "").format_map(arguments))
    return texts


def with_values(text: str, extra: dict[Any, Any]) -> str:
    """Returns loguru's output as it would be with other bound values. loguru formats before it calls a sink.

    The text stays as it is if its format is unknown, as that of a function is with `enqueue=True`.
    """
    variables = _variables("loguru._handler")
    handler = variables.get("self")
    event = getattr(variables.get("str_record", variables.get("message")), "record", None)
    if event is None:
        return text

    coloured = getattr(handler, "_precolorized_formats", {}).get(event["level"].name)
    template = variables.get("precomputed_format") or coloured or getattr(handler, "_decolorized_format", None) or ""
    # Only the text has the traceback.
    for part in template.split("{exception}"):
        if "{extra" in part:
            text = _replace_part(text, part, event, extra, getattr(handler, "_serialize", False))
    return text


def _replace_part(text: str, part: str, event: dict[str, Any], extra: dict[Any, Any], is_json: bool) -> str:
    try:
        shown = part.format_map(event)
        wanted = part.format_map({**event, "extra": extra})
    except (LookupError, ValueError, TypeError, AttributeError):
        # `opt(raw=True)` skips the format, so the event need not fit it.
        return text

    if is_json:
        import json

        shown = json.dumps(shown, ensure_ascii=False)[1:-1]
        wanted = json.dumps(wanted, ensure_ascii=False)[1:-1]
    return text.replace(shown, wanted, 1) if shown else text
