"""Selects the native module, or the console fallback if it cannot be loaded."""

import sys


def _reason(error: ImportError) -> str:
    import zipimport

    if sys.platform != "linux":
        return f"there is none for {sys.platform}"
    if isinstance(__spec__.loader, zipimport.zipimporter):
        return f"Python cannot load it from the zip file {__spec__.loader.archive}; install the wheel"
    return str(error)


def _select() -> None:
    try:
        import logdrive._native  # noqa: F401
    except ImportError as error:
        if "subinterpreter" in str(error):
            raise
        from logdrive import _fallback

        _fallback.reason = _reason(error)
        sys.modules["logdrive._native"] = _fallback


_select()

# The native module needs these during interpreter shutdown, when new imports can fail.
# Bundlers such as PyInstaller do not see its imports either.
from logdrive._base import (  # noqa: E402, F401
    _collector,
    _creation,
    _exceptions,
    _formatting,
    _gevent,
    _location,
    _requests,
    _trace,
    _upcalls,
    _values,
    _warnings,
)
