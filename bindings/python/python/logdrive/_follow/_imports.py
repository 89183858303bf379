"""Runs a callback when the program has imported a module, so that logdrive need not import it."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable

from logdrive._base import _patches

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# By the name of each module that has yet to be imported.
_callbacks: dict[str, Callable[[Any], None]] = {}
# The modules for which the other finders are being asked. Some of them ask all finders in turn.
_sought: set[str] = set()


def when_imported(name: str, callback: Callable[[Any], None]) -> None:
    """Passes a module to `callback`, now or at the end of its import. A module has one callback."""
    module = sys.modules.get(name)
    if module is not None:
        _call(callback, module)
    else:
        _callbacks[name] = callback
        _patches.add_finder(_Finder)


def _call(callback: Callable[[Any], None], module: Any) -> None:
    # Another version or a test's mock may lack what the callback expects. The import must still succeed.
    with contextlib.suppress(Exception):
        callback(module)


class _Finder:
    """Finds a module with a callback as the other finders do, but with our loader."""

    @staticmethod
    def find_spec(fullname: str, path: Any = None, target: Any = None) -> Any:
        if fullname not in _callbacks or fullname in _sought:
            return None

        _sought.add(fullname)
        try:
            specs = (it.find_spec(fullname, path, target) for it in sys.meta_path if hasattr(it, "find_spec"))
            spec: Any = next(filter(None, specs), None)
        finally:
            _sought.discard(fullname)

        if spec is not None and hasattr(spec.loader, "exec_module"):
            spec.loader = _Loader(spec)
        return spec


class _Loader:
    """Stands in for a module's loader until the module runs."""

    def __init__(self, spec: Any) -> None:
        self._spec = spec
        self._loader = spec.loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: Any) -> None:
        module.__loader__ = self._spec.loader = self._loader
        self._loader.exec_module(module)

        callback = _callbacks.pop(self._spec.name, None)
        if callback is not None:
            _call(callback, module)
