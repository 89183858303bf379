"""Times a log call beside Quill's, and prints a Markdown table. Needs x86-64.

    benches/compare/quill.sh      installs both and runs all cases

Contenders take short turns on one core, and write to files on tmpfs. Each is compared with the
Quill contender that does the same, which is added to any selection. The cases:

    warm    100,000 calls per second, each timed
    cold    2,000 calls per second, with 4 MiB of other memory read before each
    bursts  Quill's own method: 20 calls of one site with four numbers, every 2 ms

A time is the mean of the middle half of a turn, and includes the timer. The table has the median
of the rounds. Its p99.9 is that of all warm calls together.
"""

import argparse
import os

import figures
import programs
import turns
from contenders import CONTENDERS
from figures import Ratio
from turns import CASES, Results


def ratio_cell(ratio: Ratio) -> str:
    return f"{ratio.value:.2f} ({ratio.low:.2f} to {ratio.high:.2f})"


def typical_cells(name: str, case: str, results: Results) -> list[str]:
    peer = CONTENDERS[name].peer
    ours = results[name, case]
    nanos = f"{figures.typical(ours):.1f}"
    if name == peer:
        return ["1", nanos]
    return [ratio_cell(figures.typical_ratio(ours, results[peer, case])), nanos]


def tail_cells(name: str, results: Results) -> list[str]:
    peer = CONTENDERS[name].peer
    ours = results[name, "warm"]
    nanos = f"{figures.tail(ours):.0f}"
    if name == peer:
        return ["1", nanos]
    return [ratio_cell(figures.tail_ratio(ours, results[peer, "warm"])), nanos]


def print_row(cells: list[str]) -> None:
    print("|", " | ".join(cells), "|")


def report(names: list[str], cases: list[str], results: Results) -> None:
    rounds = len(results[names[0], cases[0]])
    load = os.getloadavg()[0]
    print(f"Ratios to Quill with 95% intervals. Rounds: {rounds}. Load average: {load:.1f}.\n")
    header = ["Call"]
    for case in cases:
        header += [case.capitalize(), "ns"]
    if "warm" in cases:
        header += ["p99.9", "ns"]
    print_row(header)
    print("|---" * len(header) + "|")
    for name in names:
        cells = [CONTENDERS[name].label]
        for case in cases:
            cells += typical_cells(name, case, results)
        if "warm" in cases:
            cells += tail_cells(name, results)
        print_row(cells)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    programs.add_arguments(parser)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=CASES, help="default: all")
    parser.add_argument("--seconds", type=float, default=180, help="default: 180; 0 only compiles")
    arguments = parser.parse_args()
    names = programs.selected(arguments)
    peers = {CONTENDERS[name].peer for name in names}
    built = programs.build_all("driver", names | peers, arguments)
    cases = [case for case in CASES if case in arguments.cases]
    if arguments.seconds > 0:
        report(list(built), cases, turns.measure(built, cases, arguments.seconds))


main()
