"""Finds the test files of a release that the checkout's own suites do not run in the same form.

Dependencies are found by name in the release's sources. A name that appears by chance only makes
more tests run. See README.md.
"""

import dataclasses
import re
import subprocess
from fnmatch import fnmatchcase
from pathlib import Path

# The other suites check the sources, or need root or third-party servers.
RUST_SUITES = ["cli", "end_to_end", "facades", "fork", "security", "sidecar", "smoke"]


@dataclasses.dataclass
class Layout:
    """The files of one language's tests, as regular expressions for their paths."""

    tests: str
    # Tests depend on these only if they name them.
    helpers: str | None = None
    # All tests depend on these, unless they are tests or helpers themselves.
    shared: str | None = None


LAYOUTS = {
    "rust": Layout(
        # The folder `opentelemetry` is a package of its own.
        tests=rf"tests/({'|'.join(RUST_SUITES)})(/(?!opentelemetry/).+)?\.rs",
        helpers=r"tests/support/.+\.rs",
        shared=rf"tests/(support|{'|'.join(RUST_SUITES)})/(?!opentelemetry/).+",
    ),
    "c": Layout(
        tests=r"bindings/c/tests/\w+\.rs",
        helpers=r"bindings/c/tests/.+/.+\.rs",
        # The C sources include each other, and tests compose their names.
        shared=r"bindings/c/tests/.+",
    ),
    "python": Layout(
        tests=r"bindings/python/tests/(.+/)?test_\w+\.py",
        shared=r"bindings/python/(tests/.+|[^/]+\.(py|toml|ini|cfg))",
    ),
    "java": Layout(
        # The pom excludes the tag of this one class.
        tests=r"bindings/java/src/test/java/.+(?<!UnsupportedVersion)Test\.java",
        shared=r"bindings/java/(pom\.xml|src/test/(java|resources)/.+)",
    ),
}
# Files that tests read without spelling out their names, and a text that each such test contains.
UNNAMED_INPUTS = {
    "*.md": '"md"',
    "examples/*": "examples",
    "bindings/c/tests/c/*": "bindings/c/tests/c",
    "tests/compat/programs/*": "tests/compat/programs",
    "tests/peers/*": '"tests/peers"',
    "tests/vectors/*": "vectors",
}
MODULE_ROOTS = ("main.rs", "mod.rs")


def matches(pattern: str | None, path: str) -> bool:
    return pattern is not None and re.fullmatch(pattern, path) is not None


def version_in(manifest: bytes) -> bytes:
    versions: list[bytes] = re.findall(rb'^version = "(.+)"', manifest, re.M)
    return versions[0]


def changed_files(checkout: Path, commit: str, product: list[str]) -> set[str]:
    """Returns the files outside the product that the work tree has changed, added or removed."""

    def git(*arguments: str) -> bytes:
        return subprocess.check_output(["git", *arguments], cwd=checkout)

    def paths(*arguments: str) -> set[str]:
        exclusions = [f":!{path}" for path in ["src", *product]]
        output = git(*arguments, "-z", "--", *exclusions)
        return set(output.decode().split("\0")) - {""}

    diff = ["diff", "--name-only", "--no-renames", commit]
    changed = paths(*diff) | paths("ls-files", "--others", "--exclude-standard")

    # The version is raised right after a release. In pom.xml, that would select every Java test.
    old_version = version_in(git("show", f"{commit}:Cargo.toml"))
    new_version = version_in((checkout / "Cargo.toml").read_bytes())
    for path in paths(*diff, "--diff-filter=M"):
        released = git("show", f"{commit}:{path}")
        if released.replace(old_version, new_version) == (checkout / path).read_bytes():
            changed.remove(path)
    return changed


def reads(text: str, path: str) -> bool:
    """Returns whether a source with this text may read the file at `path`."""
    file = Path(path)

    # Names such as mod.rs and program.py would select everything. `uses` and UNNAMED_INPUTS cover them.
    has_common_name = file.name in MODULE_ROOTS or file.is_relative_to("tests/compat/programs")
    if file.suffix and not has_common_name and f'{file.name}"' in text:
        return True

    return any(fnmatchcase(path, files) and sign in text for files, sign in UNNAMED_INPUTS.items())


def uses(user: str, other: str, sources: dict[str, str]) -> bool:
    """Returns whether the source `user` may use code of the source `other`."""
    file = Path(other)
    text = sources[user]
    if file.suffix != ".rs":
        return file.stem in text

    # Each Rust suite is a crate, and shares only tests/support with the others.
    suite = Path(*file.parts[:2])
    if suite != Path("tests/support") and not Path(user).is_relative_to(suite):
        return False

    # A root decides whether its modules are compiled, and they reach it as `crate` or `super`.
    is_root = file.name in MODULE_ROOTS
    if is_root and Path(user).is_relative_to(file.parent):
        return True

    # Callers of a method name only the module of its type, which may be another than its own.
    extended = re.findall(r"^impl\b(?:<.*?>)? (?:.* for )?(?:\w+::)*(\w+)", sources[other], re.M)
    if (set(extended) - types_in(sources[other])) & types_in(text):
        return True

    module = file.parent.name if is_root else file.stem
    return re.search(rf"\b{module}::|^\s*(pub\S* )?use [^;]*\b{module}\b", text, re.M) is not None


def types_in(text: str) -> set[str]:
    return set(re.findall(r"\b(?:struct|enum) (\w+)", text))


def reasons_to_run(language: str, tree: Path, changed: set[str]) -> dict[str, str | None]:
    """Maps each test file of the release in `tree` to the reason why it must run, if it has one."""
    layout = LAYOUTS[language]
    paths = sorted(str(path.relative_to(tree)) for path in tree.rglob("*") if path.is_file())
    tests = [path for path in paths if matches(layout.tests, path)]
    if not tests:
        raise SystemExit(f"{tree} has no {language} tests; correct LAYOUTS in {__file__}")

    def is_named(path: str) -> bool:
        return matches(layout.tests, path) or matches(layout.helpers, path)

    def is_shared(path: str) -> bool:
        return matches(layout.shared, path) and not is_named(path)

    for path in sorted(changed):
        if is_shared(path):
            return dict.fromkeys(tests, f"{path} has changed")

    code = [path for path in paths if path.endswith((".rs", ".py", ".java"))]
    sources = {path: (tree / path).read_text() for path in code if is_named(path) or is_shared(path)}
    causes = find_causes(sources, changed)

    for path, cause in causes.items():
        # No test names this file, because pytest loads it.
        if path.endswith("/conftest.py"):
            return dict.fromkeys(tests, f"{cause} has changed")
    return {path: f"{causes[path]} has changed" if path in causes else None for path in tests}


def find_causes(sources: dict[str, str], changed: set[str]) -> dict[str, str]:
    """Maps each source that depends on a changed file, directly or not, to one such file."""
    causes = {path: path for path in sources if path in changed}
    for path in sorted(changed):
        for user, text in sources.items():
            if reads(text, path):
                causes.setdefault(user, path)

    pending = list(causes)
    while pending:
        other = pending.pop()
        for user in sources:
            if user not in causes and uses(user, other, sources):
                causes[user] = causes[other]
                pending.append(user)
    return causes
