"""CPU time and wire bytes from the log call to Kafka or OTLP: logdrive against a file and an agent.

    for peer in python kafka-4 cpp-loggers rsyslog-daemon rsyslog-kafka collector; do
        tests/peers/setup.sh $peer
    done
    bindings/c/install.sh PREFIX
    python3 -m venv VENV && VENV/bin/pip install ./bindings/python
    LOGHUB=DIR target/peers/python/bin/python benches/agents/run.py \\
        --prefix PREFIX --python VENV/bin/python

A run starts when the lines of a warm-up have arrived, and ends when its own are acknowledged. It
fails unless each message arrives exactly once. Runs never overlap, because a wake-up costs less on
a core that another process keeps awake. The table has medians per line, as logdrive / file and
agent. The rows of each round go to standard error.
"""

import argparse
import functools
import os
import re
import sys
from collections.abc import Mapping
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "network"))

from agents import AGENTS
from destinations import DESTINATIONS, Destination
from measure import Bench, Load
from rig import Rig
from table import Row, Sample, markdown

# Each service, and the output with which it uses logdrive.
PROGRAMS = [("spdlog", "logdrive"), ("Python", "logdrive"), ("Python", "accelerated")]
RATES = [10, 100, 10_000]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--prefix", type=Path, required=True, help="where the C library is")
    parser.add_argument("--python", type=Path, required=True, help="an interpreter with logdrive")
    parser.add_argument("--seconds", type=float, default=3, help="of each run")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--rows", default="", help="a regex for names like 'spdlog 100/s Kafka'")
    return parser.parse_args()


def all_rows() -> list[Row]:
    rows = []
    for program, output in PROGRAMS:
        for rate in RATES:
            rows += [Row(Load(program, rate), output, agent) for agent in AGENTS]
    return rows


def run_round(bench: Bench, destinations: Mapping[str, Destination], rows: list[Row]) -> None:
    # Rows share the runs that they have in common.
    without_logging = functools.cache(bench.without_logging)
    with_logdrive = functools.cache(bench.with_logdrive)
    with_agent = functools.cache(bench.with_agent)
    for row in rows:
        destination = destinations[row.agent.protocol]
        sample = Sample(
            loop=without_logging(row.load),
            ours=with_logdrive(row.load, destination, row.output),
            theirs=with_agent(row.load, destination, row.agent),
        )
        row.samples.append(sample)
        print(row.line([sample]), file=sys.stderr)


def main() -> None:
    options = arguments()
    rows = [row for row in all_rows() if re.search(options.rows, row.name)]
    if not rows:
        raise SystemExit(f"no row matches {options.rows!r}")
    loghub = Path(os.environ["LOGHUB"])
    with Rig([], loghub) as rig:
        protocols = {row.agent.protocol for row in rows}
        destinations = {protocol: DESTINATIONS[protocol](rig) for protocol in protocols}
        bench = Bench(rig, loghub, options.prefix, options.python, options.seconds)
        for _ in range(options.rounds):
            run_round(bench, destinations, rows)
    print(markdown(rows))


if __name__ == "__main__":
    main()
