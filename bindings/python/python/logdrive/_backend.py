"""Selects the native module, or the console fallback if it cannot be loaded."""

import importlib
import sys


def _select() -> None:
    try:
        importlib.import_module("logdrive._native")
    except ImportError as error:
        if "subinterpreter" in str(error):
            raise
        from logdrive import _fallback

        _fallback.reason = str(error) if sys.platform == "linux" else f"there is none for {sys.platform}"
        sys.modules["logdrive._native"] = _fallback


_select()

# The native module needs these during interpreter shutdown, when new imports can fail.
# Bundlers such as PyInstaller do not see its imports either.
from logdrive import _exceptions, _formatting, _gevent, _values, _warnings  # noqa: E402, F401
