"""Builds the program of a contender, and reuses whatever has unchanged inputs."""

import argparse
import dataclasses
import hashlib
import subprocess
from collections.abc import Iterable
from pathlib import Path

from contenders import CONTENDERS, Contender

HERE = Path(__file__).resolve().parent
WORK = HERE.parent.parent / "target/bench-statements"
FLAGS = ("-O2", "-DNDEBUG", "-pthread")


@dataclasses.dataclass(frozen=True)
class Library:
    compile_flags: tuple[str, ...] = ()
    link_flags: tuple[str, ...] = ()
    headers: tuple[Path, ...] = ()
    archives: tuple[Path, ...] = ()


def logdrive(prefix: Path) -> Library:
    prefix = prefix.resolve()
    return Library(
        compile_flags=("-DLOGDRIVE", f"-I{prefix}/include"),
        link_flags=(f"-L{prefix}/lib", f"-Wl,-rpath,{prefix}/lib", "-llogdrive"),
        headers=tuple(sorted(prefix.glob("include/**/logdrive*.h*"))),
    )


def quill(prefix: Path) -> Library:
    prefix = prefix.resolve()
    return Library(
        compile_flags=("-DQUILL", f"-I{prefix}/include"),
        headers=tuple(sorted(prefix.glob("include/quill/**/*.h"))),
    )


def spdlog() -> Library:
    def flags(kind: str) -> list[str]:
        return subprocess.check_output(["pkg-config", kind, "spdlog"], text=True).split()

    return Library(
        compile_flags=("-DSPDLOG", *flags("--cflags")),
        link_flags=tuple(flags("--libs")),
        headers=tuple(sorted(Path("/usr").glob("include/spdlog/*.h"))),
    )


def rust(archive: Path) -> Library:
    archive = archive.resolve()
    return Library(
        link_flags=(str(archive), "-Wl,--gc-sections,--strip-debug", "-ldl"), archives=(archive,)
    )


def cached(name: str, command: list[str], inputs: Iterable[Path], work: Path) -> Path:
    """Returns the output of a compiler command, which runs only if it or an input is new."""
    digest = hashlib.sha256(" ".join(command).encode())
    for path in inputs:
        digest.update(path.read_bytes())
    output = work.resolve() / f"{digest.hexdigest()[:16]}-{name}"
    if not output.exists():
        work.mkdir(parents=True, exist_ok=True)
        # An interrupted build must not leave a file with the final name.
        partial = output.with_suffix(".partial")
        # Relative names keep the checkout's path, and so its length, out of the program's data.
        subprocess.run([*command, "-o", str(partial)], cwd=HERE, check=True)
        partial.rename(output)
    return output


def compiled(source: str, library: Library, defines: tuple[str, ...], work: Path) -> Path:
    compiler = ["gcc"] if source.endswith(".c") else ["g++", "-std=c++23"]
    macros = [f"-D{name}" for name in defines]
    command = [*compiler, *FLAGS, *library.compile_flags, *macros, "-c", source]
    inputs = [HERE / source, HERE / "sites.h", HERE / "library.hpp", *library.headers]
    return cached(f"{source}.o", command, inputs, work)


def build(main: str, contender: Contender, library: Library, work: Path) -> Path:
    """Returns the program of MAIN.cpp with the contender's call sites."""
    objects = []
    # The sites come first, so that a change to the other files does not move their code.
    if contender.source:
        objects.append(compiled(contender.source, library, contender.defines, work))
    objects.append(compiled(f"with_{contender.library}.cpp", library, (), work))
    objects.append(compiled(f"{main}.cpp", Library(), (), work))
    command = ["g++", *FLAGS, *map(str, objects), *library.link_flags]
    return cached(main, command, library.archives, work)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Adds the options that `libraries` and `selected` read."""
    parser.add_argument("--prefix", type=Path, required=True, help="where logdrive is installed")
    parser.add_argument("--quill", type=Path, help="the prefix of Quill 7.3")
    parser.add_argument("--rust", type=Path, help="the archive of the example `statements`")
    parser.add_argument("--work", type=Path, default=WORK, help="where builds are kept")
    parser.add_argument(
        "--contenders",
        nargs="+",
        choices=CONTENDERS,
        metavar="NAME",
        help=f"of {', '.join(CONTENDERS)}; default: all whose library is given",
    )


def libraries(arguments: argparse.Namespace) -> dict[str, Library]:
    given = {"logdrive": logdrive(arguments.prefix)}
    if arguments.quill:
        given["quill"] = quill(arguments.quill)
    if arguments.rust:
        given["rust"] = rust(arguments.rust)
    return given


def selected(arguments: argparse.Namespace) -> set[str]:
    if arguments.contenders:
        return set(arguments.contenders)
    given = libraries(arguments)
    return {name for name, contender in CONTENDERS.items() if contender.library in given}


def build_all(main: str, names: set[str], arguments: argparse.Namespace) -> dict[str, Path]:
    """Returns the programs of these contenders, in the order of CONTENDERS."""
    given = libraries(arguments)
    chosen = {name: contender for name, contender in CONTENDERS.items() if name in names}
    for name, contender in chosen.items():
        if contender.library not in given:
            raise SystemExit(f"the contender {name} needs --{contender.library}")
    return {name: build(main, it, given[it.library], arguments.work) for name, it in chosen.items()}
