"""The mode `cost`: CPU time, wire bytes and delay at each rate.

Each service starts once and is warmed up. The contenders of a quiet run log at the same time. At
the higher rates they take turns, in an order that each round reverses. A run ends when its last
record has arrived, and its costs are divided by the records that arrived.
"""

import functools
import statistics

from driver import Driver
from fleet import Fleet
from results import Results
from workload import NANOS_PER_MILLI, NANOS_PER_SECOND, Load

FULL_RATE = "Full rate"
QUIET_RATES = {"10/s": 10, "100/s": 100}
BUSY_RATES = {"10,000/s": 10_000, FULL_RATE: None}
# The paced run keeps the JIT compiler from discarding its code at the first sleep.
JVM_WARM_UP_RATES = [10_000, None, None, None, None]


def warm_up(seconds: float, driver: Driver) -> None:
    has_compiler = driver.contender.framework in ("Logback", "Log4j")
    rates = JVM_WARM_UP_RATES if has_compiler else [None]
    for rate in rates:
        driver.log(Load(rate, seconds / 2))
        driver.wait_for_pause()


def measure_run(results: Results, case: str, load: Load, seed: int, driver: Driver) -> None:
    before = driver.usage()
    driver.log(load, seed)
    run = driver.collect()
    arrived = len(run.arrivals)
    if arrived == 0:
        raise RuntimeError("no record arrived")

    delays = [arrival - run.began[index] for index, arrival in run.arrivals.items()]
    logging_seconds = (run.returned[-1] - run.began[0]) / NANOS_PER_SECOND
    figures = {
        "cpu_us": (run.usage.cpu_nanos - before.cpu_nanos) / 1000 / arrived,
        "wire_bytes": (run.usage.wire_bytes - before.wire_bytes) / arrived,
        "delay_ms": statistics.fmean(delays) / NANOS_PER_MILLI,
        "planned": run.planned,
        "calls": len(run.returned),
        "calls_per_second": len(run.returned) / logging_seconds,
        "lost": run.lost,
    }
    results.add(driver.contender, case, figures)


def measure(fleet: Fleet, rounds: int, quiet_seconds: float, busy_seconds: float) -> None:
    fleet.in_turn("warming up", functools.partial(warm_up, busy_seconds))
    fleet.together("reading the warm-up", Driver.collect)

    for number in range(1, rounds + 1):
        for case, rate in (BUSY_RATES | QUIET_RATES).items():
            is_quiet = case in QUIET_RATES
            load = Load(rate, quiet_seconds if is_quiet else busy_seconds)
            step = functools.partial(measure_run, fleet.results, case, load, number)
            run = fleet.together if is_quiet else fleet.in_turn
            run(f"round {number}: {case}", step)
        fleet.drivers.reverse()
