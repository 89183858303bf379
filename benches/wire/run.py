"""Counts what a record costs on the network path, and fails above a budget.

    bindings/c/install.sh PREFIX
    LOGHUB=DIR python3 benches/wire/run.py --prefix PREFIX --binary LOGDRIVE [CASE...]

Needs gcc, and Valgrind with its headers. cases.py has the cases and their budgets. A rule of
rules.py is checked if both its cases have run. A client of the Kafka protocol runs in simulated
time, so its counts do not depend on the machine's load; that simulation needs x86-64.
"""

import argparse
import dataclasses
import os
import tempfile
from pathlib import Path

import export
import otlp
import receive
import send
from cases import CASES, Case, Export, Otlp, Receive, Send
from counts import Counts
from programs import Programs
from rules import RULES


def measure(case: Case, programs: Programs, arguments: argparse.Namespace) -> Counts:
    match case:
        case Send():
            return send.measure(case, programs, arguments.options, arguments.functions)
        case Receive():
            return receive.measure(case, programs, arguments.binary, arguments.functions)
        case Export():
            return export.measure(case, programs, arguments.options, arguments.functions)
        case Otlp():
            return otlp.measure(case, arguments.binary)


def cell(figure: float | None) -> str:
    if figure is None:
        return "-"
    return f"{figure:.0f}" if figure >= 100 else f"{figure:.3g}"


def print_row(name: str, cells: list[str], remarks: list[str]) -> None:
    columns = "".join(f"{text:>13}" for text in cells)
    print(f"{name:18}{columns}", *remarks, sep="  ", flush=True)


def check_rules(measured: dict[str, Counts]) -> list[str]:
    """Returns the statements of the broken rules."""
    broken = []
    for rule in RULES:
        if rule.few_partitions not in measured or rule.many_partitions not in measured:
            continue
        figure = rule.compare(measured[rule.few_partitions], measured[rule.many_partitions])
        print(f"{rule.statement}: {figure:.3f} {rule.unit}, limit {rule.limit:g}", flush=True)
        if figure > rule.limit:
            broken.append(rule.statement)
    return broken


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("cases", nargs="*", default=list(CASES), help=" ".join(CASES))
    parser.add_argument("--prefix", type=Path, required=True, help="where logdrive is installed")
    parser.add_argument("--binary", default=os.environ.get("BIN", "logdrive"), help="the command")
    parser.add_argument("--functions", type=int, default=0, help="list this many of the costliest")
    parser.add_argument("--options", default="", help="further URL options of the measured client")
    arguments = parser.parse_args()
    for name in arguments.cases:
        if name not in CASES:
            parser.error(f"there is no case {name}; choose from {' '.join(CASES)}")
    if not os.environ.get("LOGHUB"):
        parser.error("LOGHUB must name a directory with the .log files of loghub")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    measured = {}
    failures = []
    print_row("per record", [field.name for field in dataclasses.fields(Counts)], [])
    with tempfile.TemporaryDirectory() as directory:
        programs = Programs(arguments.prefix, Path(os.environ["LOGHUB"]), Path(directory))
        for name in arguments.cases:
            counts = measure(CASES[name], programs, arguments)
            excesses = counts.excesses(CASES[name].budget)
            print_row(name, [cell(figure) for figure in dataclasses.astuple(counts)], excesses)
            measured[name] = counts
            failures += [f"{name}: {excess}" for excess in excesses]
    failures += check_rules(measured)
    if failures:
        raise SystemExit("\n".join(f"FAILED {failure}" for failure in failures))


main()
