"""Sets logdrive's version in every file that git tracks, or checks that this would miss none.

    python3 packaging/version.py set 1.2.3
    python3 packaging/version.py check

A file that has the current version outside PLACES fails both commands, and nothing is written.
"""

import re
import subprocess
import sys
from fnmatch import fnmatch
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
VERSION = r"\d+\.\d+\.\d+"
# A greater minor or patch version would carry into the next part of LOGDRIVE_VERSION_NUMBER.
SETTABLE_VERSION = r"\d+\.\d{1,3}\.\d{1,3}"
MAVEN = r"<artifactId>logdrive[\w-]*</artifactId>\s*<version>@<"
FILE_OR_IMAGE = r"\blogdrive[-_:]@"

# For each pattern of paths, the expressions in which `@` stands for our version.
PLACES = {
    "Cargo.toml": [r'^version = "@"', r'^logdrive-macros = .*version = "=@"'],
    "src/cli/Cargo.toml": [r'^logdrive = .*version = "=@"'],
    "bindings/python/Cargo.toml": [r'^version = "@"'],
    # Our packages have no source. Those outside the workspace have version 0.0.0.
    "*Cargo.lock": [r'^version = "(?!0\.0\.0)@"\n(?!source)'],
    "bindings/c/cmake/logdrive-config-version.cmake": [r'PACKAGE_VERSION "@"'],
    "packaging/helm/Chart.yaml": [r"^version: @", r"^appVersion: @"],
    "tests/packages/java.sh": [MAVEN],
    "tests/packages/platform/linking.sh": [r"^version=@"],
    "*pom.xml": [MAVEN],
    "README.md": [r"^The version is @"],
    "*.md": [MAVEN, FILE_OR_IMAGE],
    "examples/*.yaml": [FILE_OR_IMAGE],
}

# For each path, the expression for the version as one number. The header is generated from the other
# file, but is set here too, so that this script needs no build.
NUMBER_PLACES = {
    "bindings/c/src/codes.rs": r"(?<=const LOGDRIVE_VERSION_NUMBER: u32 = )\d+",
    "include/logdrive.h": r"(?<=#define LOGDRIVE_VERSION_NUMBER )\d+",
}

# Files about past releases, or about other projects' versions.
IGNORED = ["CHANGELOG.md", "tests/compat/*", "*/go.mod", "*/go.sum", "*.svg"]
# Mentions that keep their number: what a release has introduced, and a dependency in a lock file.
KEPT = [r"(?i)\b(before|since|until|than|releases?)\s+@", r"@ or (later|newer)", r'"@"\nsource = ']


def tracked_texts() -> dict[str, str]:
    listing = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True)

    texts = {}
    for path in listing.split("\0"):
        is_ignored = any(fnmatch(path, pattern) for pattern in IGNORED)
        if is_ignored or not (ROOT / path).is_file():
            continue
        try:
            texts[path] = (ROOT / path).read_bytes().decode()
        except UnicodeDecodeError:
            continue
    return texts


def versions_in(text: str, expressions: list[str]) -> list[tuple[int, int]]:
    """Returns the start and end of each version that one of the expressions finds, in order."""
    spans: set[tuple[int, int]] = set()
    for expression in expressions:
        pattern = expression.replace("@", f"(?P<version>{VERSION})")
        spans.update(match.span("version") for match in re.finditer(pattern, text, re.MULTILINE))
    return sorted(spans)


def places_in(path: str, text: str) -> list[tuple[int, int]]:
    expressions = []
    for pattern, known in PLACES.items():
        if fnmatch(path, pattern):
            expressions += known
    return versions_in(text, expressions)


def problems_in(path: str, text: str, current: str) -> list[str]:
    """Returns the places that have another version, and the mentions that are in no known place."""
    places = places_in(path, text)
    if not places and current not in text:
        return []

    kept = versions_in(text, KEPT)
    problems = []
    for start, end in versions_in(text, [r"(?<!\d)(?<!\d\.)@(?!\.?\d)"]):
        found = text[start:end]
        is_place = (start, end) in places
        if is_place and found != current:
            problem = f"has version {found}, but Cargo.toml has {current}"
        elif found == current and not is_place and (start, end) not in kept:
            problem = f"has {current} in an unknown place; extend PLACES or KEPT in packaging/version.py"
        else:
            continue
        line = text.count("\n", 0, start) + 1
        problems.append(f"{path}:{line} {problem}")
    return problems


def number_of(version: str) -> str:
    major, minor, patch = map(int, version.split("."))
    return str(major * 1_000_000 + minor * 1000 + patch)


def problems_in_numbers(texts: dict[str, str], current: str) -> list[str]:
    number = number_of(current)
    return [
        f"{path} must define LOGDRIVE_VERSION_NUMBER as {number}, because Cargo.toml has {current}"
        for path, expression in NUMBER_PLACES.items()
        if re.findall(expression, texts.get(path, "")) != [number]
    ]


def set_in_places(texts: dict[str, str], version: str) -> None:
    for path, text in texts.items():
        changed = text
        for start, end in reversed(places_in(path, text)):
            changed = changed[:start] + version + changed[end:]
        if path in NUMBER_PLACES:
            changed = re.sub(NUMBER_PLACES[path], number_of(version), changed)
        if changed != text:
            (ROOT / path).write_bytes(changed.encode())
            print(path)


def set_in_changelog(version: str) -> None:
    """Begins the version's section, or renames the newest section if that is not released yet."""
    path = ROOT / "CHANGELOG.md"
    head, newest, rest = re.split(r"^## (.*)\n", path.read_text(), maxsplit=1, flags=re.MULTILINE)
    if newest.split()[0] == version:
        return

    if "unreleased" not in newest.lower():
        rest = f"\n## {newest}\n{rest}"
    path.write_text(f"{head}## {version} (unreleased)\n{rest}")
    print(path.name)


def main() -> int:
    match sys.argv[1:]:
        case ["check"]:
            wanted = None
        case ["set", version] if re.fullmatch(SETTABLE_VERSION, version):
            wanted = version
        case _:
            sys.exit("usage: version.py check | version.py set MAJOR.MINOR.PATCH (MINOR and PATCH below 1000)")

    texts = tracked_texts()
    start, end = places_in("Cargo.toml", texts["Cargo.toml"])[0]
    current = texts["Cargo.toml"][start:end]

    problems = problems_in_numbers(texts, current)
    for path, text in texts.items():
        problems += problems_in(path, text, current)
    for problem in problems:
        print("FAILED", problem)
    if problems:
        return 1

    if wanted is not None:
        set_in_places(texts, wanted)
        set_in_changelog(wanted)
    return 0


if __name__ == "__main__":
    sys.exit(main())
