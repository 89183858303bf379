"""Delivery to Kafka and OTLP from C++, Java and Python: logdrive against each language's usual way.

    for peer in python kafka-4 cpp-senders java-senders rsyslog-daemon rsyslog-kafka; do
        tests/peers/setup.sh $peer
    done
    LOGHUB=DIR target/peers/python/bin/python benches/delivery/run.py cost \\
        --prefix PREFIX --jar JAR --python VENV/bin/python

It also needs g++, JDK 25 and Go. All Python senders run in VENV, so install logdrive there, and the
confluent-kafka and OpenTelemetry packages that tests/peers/setup.sh names.
cost.py, outage.py and catch_up.py describe the modes, and contenders.py has the peers'
settings.

Each figure is saved at once. The tables show all that are saved, so `--only` can repeat some rows.
A wake-up costs less beside other processes, so repeat a peer's costs together with logdrive's, as
in `--only log4j-to-kafka`.
"""

import argparse
import os
import re
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "network"))

import catch_up
import cost
import outage
from contenders import Contender, contenders_of
from destinations import Servers
from driver import Driver
from fleet import Fleet
from programs import Programs
from results import Results
from rig import ROOT, Rig, own_name
from tables import catch_up_table, cost_tables, outage_table
from workload import mean_message_bytes, write_corpus

TABLES = {"cost": cost_tables, "outage": outage_table, "catch-up": catch_up_table}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("mode", choices=TABLES)
    parser.add_argument("--prefix", type=Path, required=True, help="where the C library is")
    parser.add_argument("--jar", type=Path, help="logdrive's jar")
    parser.add_argument("--python", type=Path, help="an interpreter with logdrive and its peers")
    parser.add_argument("--binary", default=os.environ.get("BIN", "logdrive"), help="the receiver")
    parser.add_argument("--results", type=Path, default=ROOT / "target/delivery")
    parser.add_argument("--only", default="", help="a regex for names like log4j-to-kafka-logdrive")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--quiet-seconds", type=float, default=10, help="of a run of all at once")
    parser.add_argument("--busy-seconds", type=float, default=2, help="of a turn")
    parser.add_argument("--outage-seconds", type=float, default=150)
    parser.add_argument("--settle-seconds", type=float, default=30, help="after the warm-up")
    parser.add_argument("--backlog-mib", type=int, default=1024, help="of uncompressed messages")
    return parser.parse_args()


def measure(options: argparse.Namespace, contenders: list[Contender], results: Results) -> list[str]:
    """Returns the names of the contenders that failed."""
    loghub = Path(os.environ["LOGHUB"])
    with Rig([], loghub) as rig:
        corpus = rig.dir / "lines"
        write_corpus(loghub, corpus)
        memory = Path(rig.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))
        programs = Programs(
            options.prefix, options.jar, options.python, corpus, rig.certificate, rig.dir, memory
        )
        with ThreadPoolExecutor() as pool:
            build = pool.submit(programs.build, {one.framework for one in contenders})
            servers = Servers(rig, contenders, options.binary)
            build.result()

        drivers = []
        for contender in contenders:
            results.discard(contender)
            rig.enter_context(own_name(contender.topic))
            errors = results.file(contender).with_suffix(".stderr")
            errors.write_text("")
            driver = Driver(contender, programs, servers.destinations[contender.topic], errors)
            rig.callback(driver.close)
            drivers.append(driver)

        fleet = Fleet(drivers, results)
        if options.mode == "cost":
            seconds = (options.quiet_seconds, options.busy_seconds, options.settle_seconds)
            cost.measure(fleet, options.rounds, *seconds)
        elif options.mode == "outage":
            outage.measure(fleet, servers, options.outage_seconds)
        else:
            records = round((options.backlog_mib << 20) / mean_message_bytes(corpus))
            catch_up.measure(fleet, rig.dir, records)
        return fleet.failed


def main() -> None:
    options = arguments()
    contenders = [one for one in contenders_of(options.mode) if re.search(options.only, one.name)]
    if not contenders:
        sys.exit(f"no contender matches {options.only!r}")
    if any(one.framework != "spdlog" for one in contenders) and not (options.jar and options.python):
        sys.exit("Java and Python need --jar and --python; `--only spdlog` leaves them out")

    results = Results(options.results / options.mode)
    failed = measure(options, contenders, results)
    print(TABLES[options.mode](results))
    if failed:
        sys.exit(f"{', '.join(failed)} failed; repeat them with --only")


if __name__ == "__main__":
    main()
