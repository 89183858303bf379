"""The mode `catch-up`: how a backlog drains after an outage, while the service goes on logging.

The contenders take turns. Each first logs at its full rate, for comparison and to warm the server
up. Its proxy then closes all connections, and the service logs the backlog. To save time, it does so
at full rate, but logdrive makes batches of the size that RATE would give. The service is restarted
without that option, logs at RATE, and the outage ends.

The measurement begins when the first record arrives, which leaves out the sender's random pause
before it reconnects. It ends when the sender is *current*: the server lacks less than a second's
records. The servers count the records, which are not read back.
"""

import dataclasses
import functools
import time
from pathlib import Path

from contenders import LOGDRIVE
from destinations import KafkaTopic, Receivers
from driver import CALLS_MAX, Driver
from fleet import Fleet
from results import Figures, Results
from workload import FULL_RATE_RECORDS, NANOS_PER_SECOND, Load

RATE = 10_000
# Those of one default linger.
BATCH_RECORDS = RATE // 10
LIVE_RECORDS_MAX = 2_000_000
SECONDS_MAX = CALLS_MAX // RATE
POLL_SECONDS = 0.1
# For a service to empty its rings before the kill, and for the next to open the spool.
RESTART_SECONDS = 3
WAIT_FOR_ROOM = {"LOGDRIVE_RING_FULL": "block", "LOGDRIVE_RING_FULL_DEADLINE": "1m"}


@dataclasses.dataclass(frozen=True)
class Sample:
    records: int
    seconds: float
    cpu_seconds: float
    memory_mib: float


def next_sample(driver: Driver) -> Sample:
    assert isinstance(driver.destination, (KafkaTopic, Receivers))
    time.sleep(POLL_SECONDS)
    records = driver.destination.stored_records()
    cpu_seconds = driver.usage().cpu_nanos / NANOS_PER_SECOND
    return Sample(records, time.monotonic(), cpu_seconds, driver.memory_mib())


def await_records(driver: Driver, records: int, rate: int = 0, since: float = 0) -> list[Sample]:
    """Waits until the server has `records`, and `rate` more for each second from `since` on."""
    samples = [next_sample(driver)]
    while samples[-1].records < records + rate * (samples[-1].seconds - since):
        if samples[-1].seconds - samples[0].seconds > SECONDS_MAX:
            raise RuntimeError(f"only {samples[-1].records} records arrived in {SECONDS_MAX} s")
        samples.append(next_sample(driver))
    return samples


def restart(driver: Driver, **variables: str) -> None:
    driver.kill_service()
    driver.start(**variables)


def live_rate(driver: Driver, records: int) -> float:
    driver.log(Load(None, SECONDS_MAX, full_rate_records=records))
    end = await_records(driver, driver.numbers.stop)[-1]
    began, _ = driver.call_times()
    return records / (end.seconds - began[0] / NANOS_PER_SECOND)


def drain(driver: Driver) -> Figures:
    start = driver.begin(Load(RATE, SECONDS_MAX)) / NANOS_PER_SECOND
    time.sleep(RESTART_SECONDS)
    samples = [next_sample(driver)]
    driver.destination.link.ask("up")
    samples += await_records(driver, driver.numbers.start, RATE, since=start + 1)

    first = [sample for sample in samples if sample.records == samples[0].records][-1]
    last = samples[-1]
    seconds = last.seconds - first.seconds
    return {
        "rate": (last.records - first.records) / seconds,
        "seconds": seconds,
        "cpu_seconds": last.cpu_seconds - first.cpu_seconds,
        "memory_mib": max(sample.memory_mib for sample in samples),
    }


def catch_up(results: Results, work: Path, backlog_records: int, driver: Driver) -> None:
    on_disk = {"LOGDRIVE_SPOOL_DIR": str(work / f"{driver.contender.name}-spool")}
    driver.start(**on_disk, **WAIT_FOR_ROOM)
    # rsyslog takes about as long for its smaller number.
    live_records = LIVE_RECORDS_MAX if driver.contender.sender == LOGDRIVE else FULL_RATE_RECORDS
    live = max(live_rate(driver, min(live_records, backlog_records)) for _ in range(3))

    driver.wait_for_pause()
    driver.destination.link.ask("down")
    restart(driver, **on_disk, **WAIT_FOR_ROOM, LOGDRIVE_BATCH_RECORDS_MAX=str(BATCH_RECORDS))
    for left in range(backlog_records, 0, -CALLS_MAX):
        driver.log(Load(None, SECONDS_MAX, full_rate_records=min(left, CALLS_MAX)))

    time.sleep(RESTART_SECONDS)
    restart(driver, **on_disk)
    figures = drain(driver)
    results.add(driver.contender, "catch-up", {**figures, "live_rate": live})
    driver.close()


def measure(fleet: Fleet, work: Path, backlog_records: int) -> None:
    step = functools.partial(catch_up, fleet.results, work, backlog_records)
    fleet.in_turn(f"catching up with {backlog_records:,} records", step)
