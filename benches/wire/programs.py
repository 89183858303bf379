"""Builds the programs of rig/ and their input."""

import functools
import subprocess
from pathlib import Path

SOURCES = Path(__file__).resolve().parent / "rig"
# As in rig/load.h.
RECORD_BYTES = 200
SIMULATION_SOURCES = ["simulate", "load", "scheduler", "libc", "network", "broker", "batch", "lz4"]
SIMULATION_FLAGS = [
    "-msse4.2",
    # The library must bind to the replacements of libc's functions.
    "-rdynamic",
    "-U_FORTIFY_SOURCE",
    # The compiler must add no calls of libc, which would count as the library's.
    "-fno-builtin",
    "-fno-tree-loop-distribute-patterns",
]
# `mov eax, LEAF` with the CPUID leaf that reports an invariant time stamp counter, and another.
COUNTER_LEAF = b"\xb8\x07\x00\x00\x80"
OTHER_LEAF = b"\xb8\x08\x00\x00\x80"


class Programs:
    """Builds each file when a case first needs it. Only `simulate` is specific to x86-64."""

    def __init__(self, prefix: Path, loghub: Path, directory: Path) -> None:
        self.prefix = prefix.resolve()
        self.loghub = loghub
        self.directory = directory.resolve()

    @functools.cached_property
    def corpus(self) -> Path:
        """As in benches/network: every tenth record has a character that is not ASCII."""
        logs = b"".join(path.read_bytes() for path in sorted(self.loghub.glob("*.log")))
        text = bytearray(logs.replace(b"\n", b""))
        accent = "é".encode()
        for start in range(50, len(text) - RECORD_BYTES, 10 * RECORD_BYTES):
            text[start : start + len(accent)] = accent
        path = self.directory / "corpus"
        path.write_bytes(text)
        return path

    @functools.cached_property
    def feed(self) -> Path:
        return self._compile(["feed", "load"], self.prefix / "lib", [])

    @functools.cached_property
    def export(self) -> Path:
        return self._compile(["export"], self.prefix / "lib", [])

    @functools.cached_property
    def simulate(self) -> Path:
        return self._compile(SIMULATION_SOURCES, self._library_without_counter(), SIMULATION_FLAGS)

    def _library_without_counter(self) -> Path:
        """Returns the directory of a copy of the library that reads the system's clock.

        The time stamp counter cannot be simulated. The copy asks for another CPUID leaf, and so
        finds no invariant counter. That adds about 110 instructions to a call.
        """
        installed = self.prefix / "lib"
        library = (installed / "liblogdrive.so").resolve()
        copy = self.directory / library.name
        copy.write_bytes(library.read_bytes().replace(COUNTER_LEAF, OTHER_LEAF))
        for link in installed.glob("liblogdrive.so*"):
            if link.is_symlink():
                (self.directory / link.name).symlink_to(copy)
        # Callgrind finds the names of functions there.
        (self.directory / ".debug").symlink_to(installed / ".debug")
        return self.directory

    def _compile(self, names: list[str], libraries: Path, flags: list[str]) -> Path:
        """The program has the name of its first source."""
        program = self.directory / names[0]
        sources = [str(SOURCES / f"{name}.c") for name in names]
        compiler = ["cc", "-O2", "-Wall", "-Wextra", *flags, f"-I{self.prefix}/include"]
        linker = [f"-L{libraries}", f"-Wl,-rpath,{libraries}", "-llogdrive", "-ldl", "-pthread"]
        subprocess.run([*compiler, *sources, "-o", str(program), *linker], check=True)
        return program
