"""The source location of a direct log call, for a layout that shows it."""

from __future__ import annotations

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def of_call(keywords: dict[str, Any] | None, origin: dict[str, Any] | None) -> dict[str, object]:
    """Returns the attributes for the caller of the native method, or for the `origin` that an adapter has found."""
    if origin is not None:
        return _attributes(origin["pathname"], origin["lineno"], origin["funcName"])
    level = (keywords or {}).get("stacklevel")
    frame = sys._getframe()
    for _ in range(max(level, 1) if isinstance(level, int) else 1):
        if frame.f_back is None:
            break
        frame = frame.f_back
    if frame.f_code is of_call.__code__:
        return {}
    return _attributes(frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name)


def _attributes(file: str, line: int, function: str) -> dict[str, object]:
    return {"code.file.path": file, "code.line.number": line, "code.function.name": function}
