"""Counts the instructions that all threads execute for one line of a file, and fails above a limit.

Needs Valgrind. A figure is the difference between a long run and a short one, which leaves out
opening and closing. It excludes the kernel, and includes computing the arguments.
"""

import argparse
import os
import re
import subprocess
import tempfile
from pathlib import Path

import loads
import programs
from loads import Load

SHORT_LINES = 10_000
LONG_LINES = 110_000
# Valgrind runs one thread at a time. A call may then wait long, and a chance backlog be compressed.
STEADY = "&ring.full_deadline=1m&codec=none"
# Valgrind would count each byte of a `rep movsb` as an instruction.
VECTOR_COPIES = {"GLIBC_TUNABLES": "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff"}
LIMITS = {loads.NAMED: 2200, loads.ACCENTED: 2600, loads.PADDED: 2600, loads.USUAL: 3000}


def instructions(load: Load, program: Path, lines: int) -> int:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name:
        directory = Path(name)
        options = f"ring.dir={directory}/ring{loads.BLOCK}{STEADY}{load.layout}"
        valgrind = ["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={directory}/out"]
        arguments = [f"file://{directory}/log?{options}", load.context, "50", str(lines)]
        command = [*valgrind, str(program), *arguments]
        environment = os.environ | VECTOR_COPIES
        subprocess.run(command, env=environment, stdout=subprocess.DEVNULL, check=True)
        load.contender().check_lines(directory, lines)
        totals = re.findall(r"(?m)^totals: (\d+)$", (directory / "out").read_text())
        return int(totals[0])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--prefix", type=Path, required=True, help="where logdrive is installed")
    parser.add_argument("--work", type=Path, default=programs.WORK, help="where builds are kept")
    arguments = parser.parse_args()
    library = programs.logdrive(arguments.prefix)
    print("| Line | Instructions | Limit |\n|---|---|---|")
    excesses = []
    for load, limit in LIMITS.items():
        program = programs.build("load", load.contender(), library, arguments.work)
        extra = instructions(load, program, LONG_LINES) - instructions(load, program, SHORT_LINES)
        per_line = extra // (LONG_LINES - SHORT_LINES)
        print(f"| {load.label} | {per_line} | {limit} |", flush=True)
        if per_line > limit:
            excesses.append(f"{load.label}: the instructions exceed the limit")
    if excesses:
        raise SystemExit("\n".join(excesses))


main()
