"""The Markdown tables of docs/performance.md, from the saved results."""

import dataclasses
import statistics
from collections.abc import Callable

from contenders import ACCELERATED, LOGDRIVE, Contender, contenders_of
from cost import BUSY_RATES, FULL_RATE, QUIET_RATES
from results import Figures, Results

CASES = [*QUIET_RATES, *BUSY_RATES]
MISSING = "no result"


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
    ours = results.read(dataclasses.replace(contender, sender=LOGDRIVE), case)
    if ours and contender.sender not in (LOGDRIVE, ACCELERATED):
        ratio = median(ours, "cpu_us") / median(runs, "cpu_us")
        cell += f" ({ratio:.2f})" if ratio >= 0.01 else f" ({ratio:.1g})"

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


def table(mode: str, headings: list[str], cells: Callable[[Contender], list[str]]) -> str:
    lines = [line(headings), "|---" * len(headings) + "|"]
    for contender in contenders_of(mode):
        route = contender.route if contender.sender == LOGDRIVE else ""
        lines.append(line([route, contender.sender.label, *cells(contender)]))
    return "\n".join(lines)


def cost_tables(results: Results) -> str:
    cpu = table(
        "cost",
        ["CPU per record, µs", "Sender", *CASES],
        lambda contender: [cpu_cell(results, contender, case) for case in CASES],
    )
    wire = table(
        "cost",
        ["Bytes and delay", "Sender", *CASES],
        lambda contender: [wire_cell(results, contender, case) for case in CASES],
    )
    return f"{cpu}\n\n{wire}"


def outage_table(results: Results) -> str:
    headings = ["Outage", "Sender", "Longest call", "Calls made", "Lost", "Lost at `kill -9`"]
    return table("outage", headings, lambda contender: outage_cells(results, contender))
