"""The Markdown tables of docs/dev/measurements.md, from the saved results."""

import dataclasses
import statistics
from collections.abc import Callable

from contenders import (
    ACCELERATED,
    CATCHING_UP,
    DETAILED,
    IN_POD,
    LOGDRIVE,
    NULL_SINK,
    Contender,
    on_all_routes,
)
from cost import CASES, FULL_RATE, SUSTAINED
from results import Figures, Results

MISSING = "no result"

Cell = Callable[[Results, Contender, str], str]


def median(runs: list[Figures], figure: str) -> float:
    return statistics.median(run[figure] for run in runs)


def rounded(value: float) -> str:
    """At least two significant digits."""
    return f"{value:,.0f}" if value >= 9.95 else f"{value:#.2g}"


def duration(millis: float) -> str:
    if millis < 1:
        return "under 1 ms"
    return f"{millis:.0f} ms" if millis < 1000 else f"{rounded(millis / 1000)} s"


def cpu_cell(results: Results, contender: Contender, case: str) -> str:
    runs = results.read(contender, case)
    if not runs:
        return MISSING

    cell = rounded(median(runs, "cpu_us"))
    ours = [dataclasses.replace(contender, sender=sender) for sender in (LOGDRIVE, IN_POD)]
    our_runs = filter(None, (results.read(one, case) for one in ours))
    ratios = [median(own, "cpu_us") / median(runs, "cpu_us") for own in our_runs]
    if ratios and contender.sender not in (LOGDRIVE, IN_POD, ACCELERATED, NULL_SINK):
        texts = [f"{ratio:.2f}" if ratio >= 0.01 else f"{ratio:.1g}" for ratio in ratios]
        cell += f" ({'; '.join(texts)})"

    if case != FULL_RATE and median(runs, "calls") < median(runs, "planned"):
        cell += f", only {median(runs, 'calls_per_second'):,.0f}/s"

    # A median would hide the loss of a single round.
    lost = sum(run["lost"] for run in runs)
    if lost:
        calls = sum(run["calls"] for run in runs)
        cell += f", {rounded(100 * lost / calls)}% lost"
    return cell


def wire_cell(results: Results, contender: Contender, case: str) -> str:
    runs = results.read(contender, case)
    if not runs:
        return MISSING
    return f"{median(runs, 'wire_bytes'):,.0f} B, {duration(median(runs, 'delay_ms'))}"


def memory_cell(results: Results, contender: Contender, case: str) -> str:
    runs = results.read(contender, case)
    return f"{median(runs, 'memory_mib'):.1f}" if runs else MISSING


def catch_up_cells(results: Results, contender: Contender) -> list[str]:
    runs = results.read(contender, "catch-up")
    if not runs:
        return [MISSING] * 5

    [run] = runs
    rates = [f"{round(run[name], -3):,.0f}" for name in ("rate", "live_rate")]
    times = [f"{rounded(run[name])} s" for name in ("seconds", "cpu_seconds")]
    return [*rates, *times, f"{run['memory_mib']:.0f} MiB"]


def outage_cells(results: Results, contender: Contender) -> list[str]:
    kills = results.read(contender, "kill")
    if not kills:
        return [MISSING] * 4

    [kill] = kills
    [outage] = results.read(contender, "outage")
    counts = [outage["calls"], outage["lost"], kill["lost"]]
    return [duration(outage["longest_ms"]), *(f"{count:,}" for count in counts)]


def line(cells: list[str]) -> str:
    return "| " + " | ".join(cells) + " |"


def table(rows: list[Contender], headings: list[str], cells: Callable[[Contender], list[str]]) -> str:
    lines = [line(headings), "|---" * len(headings) + "|"]
    for contender in rows:
        route = contender.route if contender.sender == LOGDRIVE else ""
        lines.append(line([route, contender.sender.label, *cells(contender)]))
    return "\n".join(lines)


def cost_tables(results: Results) -> str:
    def by_rate(title: str, rows: list[Contender], cases: list[str], cell: Cell) -> str:
        def cells(row: Contender) -> list[str]:
            is_skipped = [row.sender.is_only_quiet and CASES[case].takes_turns for case in cases]
            pairs = zip(cases, is_skipped, strict=True)
            return ["" if skips else cell(results, row, case) for case, skips in pairs]

        return table(rows, [title, "Sender", *cases], cells)

    common = [name for name, case in CASES.items() if not case.is_only_detailed]
    timed = [name for name in CASES if name != SUSTAINED]
    sustained = [name for name, case in CASES.items() if not case.takes_turns]
    return "\n\n".join([
        by_rate("CPU per record, µs", on_all_routes("cost"), common, cpu_cell),
        by_rate("Bytes and delay", on_all_routes("cost"), common, wire_cell),
        by_rate("CPU in C++, µs per record", DETAILED, timed, cpu_cell),
        by_rate("Memory, MiB", DETAILED, sustained, memory_cell),
    ])


def catch_up_table(results: Results) -> str:
    figures = ["Records/s", "Live full rate", "Current after", "CPU time", "Peak memory"]
    headings = ["Backlog", "Sender", *figures]
    return table(CATCHING_UP, headings, lambda row: catch_up_cells(results, row))


def outage_table(results: Results) -> str:
    headings = ["Outage", "Sender", "Longest call", "Calls made", "Lost", "Lost at `kill -9`"]
    return table(on_all_routes("outage"), headings, lambda row: outage_cells(results, row))
