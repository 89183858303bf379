#!/usr/bin/env python3
"""Runs a release's own tests against the checkout's build. Start it with .ci/released-tests."""

import argparse
import concurrent.futures
import dataclasses
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from xml.etree import ElementTree

sys.dont_write_bytecode = True

import selection

PREVIOUS_RELEASE = "a7e66fc7"
CHECKOUT = Path(__file__).resolve().parents[2]
EXCEPTIONS = CHECKOUT / "tests/compat/exceptions.txt"
EXCEPTION = re.compile(
    r"(?P<release>[0-9a-f]{8}) (?P<language>rust|c|python|java) (?P<test>.+)"
    r" \| (private name|wording|corrected result): \S.*"
)
TARGET = Path(os.environ["CARGO_TARGET_DIR"])
COMMAND = TARGET / "debug/logdrive"
# The parts of the product that tests find by a relative path. They replace the release's.
PRODUCT = [
    "include",
    "bindings/c/tests/symbols.txt",
    "bindings/c/tsan.supp",
    "bindings/python/backend.py",
    "bindings/python/python",
    "bindings/python/src",
]
# Entry points of subprocesses, tests for more toolchains, and checks of the release's own files.
NOT_RUN = re.compile(
    r"::child_process|^(oldest|full_run)_|^the_header_is_what_cbindgen|::relative_links_and_anchors"
)
WORKERS = 4
TEST_TIMEOUT = "20m"
OUTPUT_CHARS_MAX = 4000


@dataclasses.dataclass
class Result:
    """The outcome of a test, or of a source file that does not compile."""

    name: str
    has_passed: bool
    output: str


def run(*command: str | Path, cwd: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    # A pipe would stay open if a failed test left a process behind.
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        status = subprocess.call(
            command,
            cwd=cwd,
            env=os.environ | variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
        output.seek(0)
        return subprocess.CompletedProcess(command, status, output.read())


def output_of(*command: str | Path) -> str:
    return subprocess.check_output(command, cwd=CHECKOUT, text=True)


def extract(commit: str, tree: Path) -> None:
    shutil.rmtree(tree, ignore_errors=True)
    tree.mkdir(parents=True)
    exclusions = [f":!{path}" for path in PRODUCT]
    archive = subprocess.check_output(["git", "archive", commit, *exclusions], cwd=CHECKOUT)
    subprocess.run(["tar", "--extract"], input=archive, cwd=tree, check=True)

    for path in PRODUCT:
        (tree / path).symlink_to(CHECKOUT / path)


def compile_tests(
    compiler: Callable[[], subprocess.CompletedProcess[str]], error_pattern: str, tree: Path
) -> Iterator[Result]:
    """Reports and empties each file that does not compile, so that the others can run."""
    while (done := compiler()).returncode != 0:
        named = {Path(path).resolve() for path in re.findall(error_pattern, done.stdout, re.M)}
        broken = [path for path in named if path.is_relative_to(tree) and path.stat().st_size]
        if not broken:
            sys.exit(done.stdout)

        for path in broken:
            errors = [line for line in done.stdout.splitlines() if path.name in line]
            yield Result(str(path.relative_to(tree)), False, "\n".join(errors))
            path.write_text("")


def rustc_flags(package_name: str) -> list[str]:
    """Returns the features and crates that cargo gives to the checkout's tests of a package."""
    metadata = json.loads(output_of("cargo", "metadata", "--format-version=1", "--all-features"))
    [package] = [it["id"] for it in metadata["packages"] if it["name"] == package_name]
    [node] = [it for it in metadata["resolve"]["nodes"] if it["id"] == package]
    crates = {it["pkg"]: it["name"] for it in node["deps"]}
    crates[package] = "logdrive"

    messages = map(json.loads, Path(os.environ["ARTIFACTS"]).read_text().splitlines())
    builds = [it for it in messages if "filenames" in it and "lib" in it["target"]["kind"]]
    # A crate that a macro or build script uses may have a second build, with fewer features.
    builds.sort(key=lambda it: len(it["features"]))
    libraries = {it["package_id"]: it for it in builds if it["package_id"] in crates}

    flags = ["--edition=2024", "--cap-lints=allow", f"-Ldependency={TARGET}/debug/deps"]
    for identifier, library in libraries.items():
        flags.append(f"--extern={crates[identifier]}={library['filenames'][0]}")
        if identifier == package:
            flags += [f'--cfg=feature="{feature}"' for feature in library["features"]]
    return flags


def source_of(test: str, root: Path) -> Path:
    """Returns the file that defines a Rust test, in the suite whose first file is `root`."""
    if root.name != "main.rs":
        return root

    *modules, _function = test.split("::")
    while modules:
        module = root.parent.joinpath(*modules)
        for path in (module.with_suffix(".rs"), module / "mod.rs"):
            if path.exists():
                return path
        modules.pop()
    return root


def rust_suite(
    name: str, package: Path, flags: list[str], tree: Path, files: set[Path]
) -> Iterator[Result]:
    """Compiles with rustc, because cargo would build the product again for another workspace."""
    source = package / f"tests/{name}.rs"
    if not source.exists():
        source = package / f"tests/{name}/main.rs"
    if not any(path == source or path.is_relative_to(package / "tests" / name) for path in files):
        return

    # Tests look for the libraries and examples in the directory above their own.
    program = TARGET / "debug/released-tests" / name
    program.parent.mkdir(exist_ok=True)

    def rustc() -> subprocess.CompletedProcess[str]:
        return run(
            "rustc", "--test", "--error-format=short", *flags, source, "-o", program,
            cwd=CHECKOUT,
            CARGO=str(shutil.which("cargo")),
            CARGO_BIN_EXE_logdrive=str(COMMAND),
            CARGO_MANIFEST_DIR=str(package),
            CARGO_TARGET_TMPDIR=str(TARGET / "tmp"),
        )  # fmt: skip

    def run_test(test: str) -> Result:
        done = run("timeout", TEST_TIMEOUT, program, "--exact", "--nocapture", test, cwd=package)
        return Result(f"{name}::{test}", done.returncode == 0, done.stdout)

    # Records name their module, which begins with the crate's name.
    flags = [*flags, f"--crate-name={name}"]
    yield from compile_tests(rustc, r"^(/.+?\.rs):\d+:\d+: error", tree)

    tests = re.findall(r"^(\S+): test$", output_of(program, "--list"), re.M)
    tests = [test for test in tests if source_of(test, source) in files]
    with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
        yield from pool.map(run_test, [test for test in tests if not NOT_RUN.search(test)])


def junit_results(report: Path) -> Iterator[Result]:
    for case in ElementTree.parse(report).iter("testcase"):
        problems = [it for it in case if it.tag in ("error", "failure", "skipped")]
        output = "\n".join(it.get("message") or it.text or it.tag for it in problems)
        yield Result(f"{case.get('classname')}.{case.get('name')}", not problems, output)


def rust(tree: Path, files: set[Path]) -> Iterator[Result]:
    flags = rustc_flags("logdrive")
    for name in selection.RUST_SUITES:
        yield from rust_suite(name, tree, flags, tree, files)


def c(tree: Path, files: set[Path]) -> Iterator[Result]:
    flags = rustc_flags("logdrive-c")
    package = tree / "bindings/c"
    for source in sorted(package.glob("tests/*.rs")):
        yield from rust_suite(source.stem, package, flags, tree, files)


def python(tree: Path, files: set[Path]) -> Iterator[Result]:
    if "WHEEL" not in os.environ:
        sys.exit("the wheel is missing or out of date; run `make wheel`")

    report = tree / "pytest.xml"
    done = run(
        os.environ["PYTHON"], "-m", "pytest", "--continue-on-collection-errors",
        f"--numprocesses={WORKERS}", f"--junitxml={report}", *sorted(files),
        cwd=tree / "bindings/python",
        BINARY=str(COMMAND),
    )  # fmt: skip
    # Status 1 means that all tests have run, and some have failed.
    if done.returncode not in (0, 1) or not report.exists():
        sys.exit(done.stdout)
    yield from junit_results(report)


def java(tree: Path, files: set[Path]) -> Iterator[Result]:
    if "JAR" not in os.environ:
        sys.exit("the jar is missing or out of date; run `make jar`")

    project = tree / "bindings/java"
    shutil.copytree(CHECKOUT / "bindings/java/target/classes", project / "target/classes")

    # Unlike the phase `test`, single goals do not build the release's own classes.
    def maven(*arguments: str) -> subprocess.CompletedProcess[str]:
        repository = f"-Dmaven.repo.local={TARGET}/maven"
        return run("mvn", "--batch-mode", "--quiet", repository, *arguments, cwd=project)

    goals = ["resources:testResources", "compiler:testCompile@default-testCompile"]
    yield from compile_tests(lambda: maven(*goals), r"^\[ERROR\] (/.+?\.java):\[", tree)

    classes = sorted(str(path.relative_to(project / "src/test/java")) for path in files)
    done = maven(
        "surefire:test",
        f"-Dtest={','.join(classes)}",
        f"-Dtests.binary={COMMAND}",
        "-Dmaven.test.failure.ignore",
    )
    if done.returncode != 0:
        sys.exit(done.stdout)
    for report in sorted(project.glob("target/surefire-reports/TEST-*.xml")):
        yield from junit_results(report)


def exceptions_of(commit: str, language: str) -> set[str]:
    tests = set()
    for line in EXCEPTIONS.read_text().splitlines():
        if not line or line.startswith("#"):
            continue
        entry = EXCEPTION.fullmatch(line)
        if entry is None:
            sys.exit(f"{EXCEPTIONS}: this line does not have the form given at the top: {line}")
        if commit.startswith(entry["release"]) and entry["language"] == language:
            tests.add(entry["test"])
    return tests


def judge(
    language: str, results: Iterator[Result], exceptions: set[str], may_be_empty: bool
) -> bool:
    """Prints the results, and returns whether exactly the exceptions have failed."""
    passed = 0
    failures = set()
    for result in results:
        if result.has_passed:
            passed += 1
            continue
        failures.add(result.name)
        if result.name in exceptions:
            print(f"excepted {language} {result.name}", flush=True)
        else:
            print(f"FAILED {language} {result.name}")
            print(result.output[-OUTPUT_CHARS_MAX:], flush=True)

    for name in sorted(exceptions - failures):
        print(f"FAILED {language} {name} does not fail: remove it from {EXCEPTIONS.name}")

    failed = len(failures ^ exceptions)
    print(f"{passed} passed, {failed} failed, 0 skipped", flush=True)
    return (passed > 0 or may_be_empty) and failed == 0


def select(reasons: dict[str, str | None], tree: Path, runs_all: bool) -> set[Path]:
    """Returns the test files to run, and prints why each runs or is left out."""
    files = set()
    for path, reason in reasons.items():
        if reason is None and not runs_all:
            print(f"left out {path}: the checkout has the same tests")
            continue
        print(f"selected {path}: {reason or '--all'}")
        files.add(tree / path)

    print(f"{len(files)} of {len(reasons)} files are selected", flush=True)
    return files


def main() -> int:
    suites = {"rust": rust, "c": c, "python": python, "java": java}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=suites, help="run the tests of one language")
    parser.add_argument("--all", action="store_true", help="also run the unchanged tests")
    parser.add_argument("release", nargs="?", default=PREVIOUS_RELEASE, help="a commit")
    arguments = parser.parse_args()
    commit = output_of("git", "rev-parse", "--verify", f"{arguments.release}^{{commit}}").strip()
    changed = selection.changed_files(CHECKOUT, commit, PRODUCT)

    status = 0
    for language in [arguments.only] if arguments.only else suites:
        print(f"The {language} tests of {arguments.release}", flush=True)
        tree = (TARGET / "released-tests" / language).resolve()
        extract(commit, tree)

        reasons = selection.reasons_to_run(language, tree, changed)
        files = select(reasons, tree, arguments.all)
        results = suites[language](tree, files) if files else iter([])

        # Some files have only helpers, or only tests of NOT_RUN.
        may_be_empty = len(files) < len(reasons)
        if not judge(language, results, exceptions_of(commit, language), may_be_empty):
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
