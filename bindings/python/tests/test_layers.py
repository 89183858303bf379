"""The package has the layers of the map in its `__init__.py`, and no import cycle.

Every import counts: in a function, under `TYPE_CHECKING`, in a stub, and by a string that names a
module, in Python or in the native module.
"""

import ast
import graphlib
import pathlib
import re
from collections.abc import Iterator

import pytest

BINDING = pathlib.Path(__file__).parent.parent
SOURCES = BINDING / "python"
PACKAGE = "logdrive"
NATIVE = "logdrive._native"
# It is outside the package, and imports it.
START = "_logdrive_start"

type Graph = dict[str, set[str]]


def module_paths() -> dict[str, pathlib.Path]:
    """Returns the source or stub of each module, by its dotted name."""
    paths = {}
    for path in [*SOURCES.rglob("*.py"), *SOURCES.rglob("*.pyi")]:
        parts = path.relative_to(SOURCES).with_suffix("").parts
        name = ".".join(parts).removesuffix(".__init__")
        paths[name] = path
    return paths


PATHS = module_paths()


def layers() -> list[str]:
    """Returns the names of the layers, the highest first."""
    source = PATHS[PACKAGE].read_text()
    entries = re.findall(r"^# [├└]── (\w+)", source, re.MULTILINE)
    return [START, PACKAGE, *(f"{PACKAGE}.{entry}" for entry in entries)]


def layer_of(module: str) -> str:
    parts = module.split(".")
    return ".".join(parts[:2])


def names_in_python(path: pathlib.Path) -> Iterator[str]:
    """Yields what a file imports, and each of its strings that is the name of a module."""
    tree = ast.parse(path.read_text())
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{path}:{node.lineno} has a relative import; use the full name"
            for alias in node.names:
                submodule = f"{node.module}.{alias.name}"
                yield submodule if submodule in PATHS else str(node.module)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            # The package's own name is also that of keys and of the distribution.
            if node.value in PATHS and node.value != PACKAGE:
                yield node.value


def names_in_rust() -> set[str]:
    """Returns the modules that the native module names in strings, apart from itself."""
    names = set()
    for path in (BINDING / "src").rglob("*.rs"):
        names.update(re.findall(r'"(logdrive\._[\w.]+)"', path.read_text()))
    return names - {NATIVE}


def dependencies(module: str) -> set[str]:
    """Returns the modules of ours that a module imports, and the other subpackages that this loads."""
    names = set(names_in_python(PATHS[module]))
    if module == NATIVE:
        names |= names_in_rust()

    imported = names & PATHS.keys()
    loaded = {layer_of(name) for name in imported} - {layer_of(module)}
    return imported | loaded


@pytest.fixture(scope="module")
def graph() -> Graph:
    return {module: dependencies(module) for module in PATHS}


def test_the_map_lists_each_layer_once() -> None:
    existing = {layer_of(module) for module in PATHS}
    assert sorted(layers()) == sorted(existing)


def test_the_native_module_names_only_modules_that_exist() -> None:
    names = names_in_rust()
    assert names and names <= PATHS.keys()


def test_a_module_uses_only_the_layers_below_it(graph: Graph) -> None:
    order = layers()
    upward = []
    for module, imported in graph.items():
        position = order.index(layer_of(module))
        higher = order[:position]
        upward += [f"{module} imports {name}" for name in imported if layer_of(name) in higher]
    assert upward == []


def test_no_modules_import_each_other_in_a_circle(graph: Graph) -> None:
    # The `CycleError` lists the modules.
    graphlib.TopologicalSorter(graph).prepare()
