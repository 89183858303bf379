"""Counts what a log call executes and touches, and fails if that exceeds a limit. Needs x86-64.

The calls are single-stepped, so the figures do not depend on the machine's load. Each is a mean
over the call sites, and includes computing the arguments. A line has 64 bytes.
"""

import argparse
import math
import os
import statistics
import subprocess
import tempfile
from pathlib import Path

import programs
import steps
from contenders import CONTENDERS, Contender
from steps import Counts, Step

# A multiple of each number of sites, so that the trace begins with the first site.
WARM_UP_CALLS = 3000
# The median of a site's calls leaves out the change of a ring's chunk.
CALLS_PER_SITE = 3
COLUMNS = ("Instructions", "Taken jumps", "Code lines", "Data lines")
LIMITS = {
    "cpp": Counts(128, 3, 10, 15.5),
    "cpp-1000": Counts(135, math.inf, math.inf, math.inf),
    # GCC 16 lays this call out with one more jump than GCC 12, and with fewer instructions.
    "cpp-kv": Counts(165, 4.8, 12.3, 17.7),
    "cpp-named": Counts(128, 2.2, 10, 15),
    "cpp-five": Counts(135, 2.2, 10.3, 15),
    "cpp-scoped": Counts(128, 2.2, 10, 15),
    "c-typed": Counts(143, 3.1, 11.1, 17.3),
    "c": Counts(220, 10, 18, 23),
    "rust": Counts(135, 6, 13, 17),
}


def trace(contender: Contender, program: Path) -> list[list[Step]]:
    traced_calls = CALLS_PER_SITE * contender.sites
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name:
        directory = Path(name)
        arguments = [*contender.arguments(directory), str(WARM_UP_CALLS), str(traced_calls)]
        # Addresses decide which lines a call touches, and the environment moves them.
        command = ["setarch", "--addr-no-randomize", str(program), *arguments]
        done = subprocess.run(command, env={"PATH": os.defpath}, capture_output=True, check=False)
        if done.returncode:
            raise SystemExit(f"{contender.label}: status {done.returncode}: {done.stderr.decode()}")
        contender.check_lines(directory, WARM_UP_CALLS + traced_calls)
    return steps.decode(done.stdout)


def typical_calls(contender: Contender, program: Path) -> list[list[Step]]:
    """Returns the call of median length of each site."""
    calls = trace(contender, program)
    typical = []
    for site in range(contender.sites):
        by_length = sorted(calls[site :: contender.sites], key=len)
        typical.append(by_length[CALLS_PER_SITE // 2])
    return typical


def mean_counts(calls: list[list[Step]]) -> Counts:
    columns = zip(*map(steps.count, calls), strict=True)
    return Counts(*map(statistics.fmean, columns))


def limits_of(name: str, results: dict[str, Counts]) -> Counts:
    unlimited = Counts(math.inf, math.inf, math.inf, math.inf)
    if name == "cpp-suppressed":
        return unlimited._replace(instructions=results["cpp"].instructions)
    return LIMITS.get(name, unlimited)


def cell(figure: float, limit: float) -> str:
    return f"{figure:.2f}" if limit == math.inf else f"{figure:.2f} ({limit:g})"


def report(built: dict[str, Path]) -> None:
    print("| Mean per call (limit) |", " | ".join(COLUMNS), "|")
    print("|---" * (1 + len(COLUMNS)) + "|")
    results = {}
    excesses = []
    for name, program in built.items():
        contender = CONTENDERS[name]
        results[name] = mean_counts(typical_calls(contender, program))
        limits = limits_of(name, results)
        cells = map(cell, results[name], limits)
        print(f"| {contender.label} |", " | ".join(cells), "|", flush=True)
        for column, figure, limit in zip(COLUMNS, results[name], limits, strict=True):
            if figure > limit:
                excesses.append(f"{contender.label}: {column.lower()} exceed the limit")
    if excesses:
        raise SystemExit("\n".join(excesses))


def list_site(built: dict[str, Path], site: int) -> None:
    for name, program in built.items():
        contender = CONTENDERS[name]
        print(f"{contender.label}:")
        for registers, instruction in typical_calls(contender, program)[site]:
            print(f"{registers[steps.RIP]:x} {instruction.text}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    programs.add_arguments(parser)
    parser.add_argument(
        "--list",
        type=int,
        choices=range(50),
        metavar="SITE",
        help="print the instructions of a site, from 0 to 49, instead of the counts",
    )
    arguments = parser.parse_args()
    names = programs.selected(arguments)
    if arguments.list is not None:
        list_site(programs.build_all("trace", names, arguments), arguments.list)
        return
    # The plain call is the limit of a suppressed one.
    if "cpp-suppressed" in names:
        names.add("cpp")
    report(programs.build_all("trace", names, arguments))


main()
