"""Reads environment variables by the core's rules, also where the native module is missing."""

from __future__ import annotations

import os


def variable(name: str) -> str:
    """Returns the value without enclosing quotes, or an empty string if it is unset or blank."""
    value = os.environ.get(name, "").strip()
    for quote in "\"'":
        if value.startswith(quote) and value.endswith(quote) and value.count(quote) == 2:
            return value[1:-1].strip()
    return value
