"""The mode `cost`: CPU time, wire bytes, delay and memory at each rate.

Each service starts once and is warmed up. The rates then rise, because a burst raises a sender's CPU
time and memory for a while. The contenders of a quiet run log at the same time. At the higher rates
they take turns, in an order that each round reverses. A run ends when its last record has arrived,
and its costs are divided by the records that arrived. Memory is read after the last call.
"""

import dataclasses
import functools
import statistics
import time

from contenders import DETAILED
from driver import Driver
from fleet import Fleet
from results import Results
from workload import NANOS_PER_MILLI, NANOS_PER_SECOND, Load


@dataclasses.dataclass(frozen=True)
class Case:
    rate: int | None
    takes_turns: bool = False
    is_only_detailed: bool = False


FULL_RATE = "Full rate"
# A turn is too short for a sender's buffers to reach their size.
SUSTAINED = "10,000/s, sustained"
CASES = {
    "10/s": Case(10),
    "100/s": Case(100),
    "1,000/s": Case(1000, is_only_detailed=True),
    SUSTAINED: Case(10_000, is_only_detailed=True),
    "10,000/s": Case(10_000, takes_turns=True),
    FULL_RATE: Case(None, takes_turns=True),
}
# The paced run keeps the JIT compiler from discarding its code at the first sleep.
JVM_WARM_UP_RATES = [10_000, None, None, None, None]


def warm_up(seconds: float, driver: Driver) -> None:
    has_compiler = driver.contender.framework in ("Logback", "Log4j")
    # The others get no burst, whose memory their allocators would keep.
    rates = JVM_WARM_UP_RATES if has_compiler else [100]
    for rate in rates:
        driver.log(Load(rate, seconds / 2))
        driver.wait_for_pause()


def measure_run(results: Results, case: str, load: Load, seed: int, driver: Driver) -> None:
    if CASES[case].is_only_detailed and driver.contender not in DETAILED:
        return
    if CASES[case].takes_turns and driver.contender.sender.is_only_quiet:
        return

    before = driver.usage()
    driver.log(load, seed)
    memory_mib = driver.memory_mib()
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
        "memory_mib": memory_mib,
        "planned": run.planned,
        "calls": len(run.returned),
        "calls_per_second": len(run.returned) / logging_seconds,
        "lost": run.lost,
    }
    results.add(driver.contender, case, figures)


def measure(
    fleet: Fleet, rounds: int, quiet_seconds: float, busy_seconds: float, settle_seconds: float
) -> None:
    fleet.together("starting", Driver.start)
    fleet.in_turn("warming up", functools.partial(warm_up, busy_seconds))
    fleet.together("reading the warm-up", Driver.collect)
    time.sleep(settle_seconds)

    for name, case in CASES.items():
        load = Load(case.rate, busy_seconds if case.takes_turns else quiet_seconds)
        run = fleet.in_turn if case.takes_turns else fleet.together
        for number in range(1, rounds + 1):
            step = functools.partial(measure_run, fleet.results, name, load, number)
            run(f"{name}: round {number}", step)
            fleet.drivers.reverse()
