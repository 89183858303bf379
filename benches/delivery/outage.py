"""The mode `outage`: the longest call and the lost records in an outage, and those at `kill -9`.

All contenders log at the same time. In the outage, the broker is killed and the OTLP servers answer
503. When the backlogs have arrived, each service is killed while it logs, and started again. A
record is lost if its call returned and it never arrived.
"""

import functools
import time

from destinations import Servers
from driver import Driver
from fleet import Fleet
from results import Results
from workload import NANOS_PER_MILLI, Load

RATE = 1000
# With fewer wake-ups, two cores are enough for all contenders.
TICK_MS = 10
WARM_UP = Load(RATE, 4, TICK_MS)
WARM_UPS_MAX = 5
# A JVM that was blocked in the outage needs some seconds to compile its sender and catch up.
KILL_AFTER_SECONDS = 10
# Longer than any sender's pause between two attempts.
RECOVERY_SECONDS = 20


def warm_up(driver: Driver) -> None:
    # A sender that never blocks drops its records until it has connected.
    for _ in range(WARM_UPS_MAX):
        driver.log(WARM_UP)
        if driver.collect().arrivals:
            return
    raise RuntimeError("no record arrived before the outage")


def recover(results: Results, driver: Driver) -> None:
    driver.wait_until_ready()
    run = driver.collect(RECOVERY_SECONDS)

    longest = max(end - start for start, end in zip(run.began, run.returned, strict=True))
    figures = {
        "longest_ms": longest / NANOS_PER_MILLI,
        "calls": len(run.returned),
        "lost": run.lost,
    }
    results.add(driver.contender, "outage", figures)


def kill_while_logging(driver: Driver) -> None:
    driver.begin(Load(RATE, 2 * KILL_AFTER_SECONDS, TICK_MS))
    time.sleep(KILL_AFTER_SECONDS)
    driver.kill_service()


def restart(results: Results, driver: Driver) -> None:
    driver.start()
    run = driver.collect()
    results.add(driver.contender, "kill", {"calls": len(run.returned), "lost": run.lost})


def measure(fleet: Fleet, servers: Servers, seconds: float) -> None:
    fleet.together("starting", Driver.start)
    fleet.together("warming up", warm_up)

    servers.begin_outage()
    fleet.in_turn("outage", lambda driver: driver.begin(Load(RATE, seconds, TICK_MS)))
    time.sleep(seconds)
    servers.end_outage()
    fleet.together("recovering", functools.partial(recover, fleet.results))

    fleet.together("killing", kill_while_logging)
    fleet.together("restarting", functools.partial(restart, fleet.results))
