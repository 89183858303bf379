"""The cases and their budgets.

The budgets hold for loghub's samples of 2,000 lines from these systems: Android, Apache, BGL, HDFS,
HPC, Hadoop, HealthApp, Linux, OpenSSH, OpenStack, Proxifier, Windows and Zookeeper.
"""

import dataclasses
from typing import Literal

from counts import Counts

# A rate that the mock broker cannot serve, so that the caller waits.
FULL = 2_000_000
KEYS = 10_007


@dataclasses.dataclass(frozen=True)
class Send:
    """The cost of the C library, which sends to a mock broker."""

    scheme: str
    # Records per second.
    rate: int
    records: int
    budget: Counts
    keys: int = 0
    partitions: int = 6
    # None leaves the library's default.
    linger: str | None = "20ms"
    poll_wake: bool = True
    # Whether the pod has a `state.dir`, with which the default linger follows the rate.
    has_volume: bool = False


@dataclasses.dataclass(frozen=True)
class Receive:
    """The cost of `logdrive receive`."""

    batch_records: int
    records: int
    budget: Counts


@dataclasses.dataclass(frozen=True)
class Otlp:
    """The size of the requests of a sidecar that reads plain lines."""

    lines: int
    budget: Counts


@dataclasses.dataclass(frozen=True)
class Export:
    """The cost of the C library's background threads, which send OTLP in real time."""

    # An adapter's events, or the lines of loghub.
    load: Literal["events", "lines"]
    # With the default linger, a request has a tenth of a second's records.
    flush_records: int
    records: int
    budget: Counts


Case = Send | Receive | Otlp | Export


def steady(rate: int, budget: Counts, poll_wake: bool = True, has_volume: bool = False) -> Send:
    """Sends to Kafka with the default linger, for up to ten seconds."""
    case = Send("kafka", rate, min(10 * rate, 20_000), budget, linger=None)
    return dataclasses.replace(case, poll_wake=poll_wake, has_volume=has_volume)


# A budget lists instructions, system calls, wire bytes and the delay in milliseconds.
CASES: dict[str, Case] = {
    "receivers-full": Send("receivers", FULL, 100_000, Counts(3770, 0.02, 55, 30)),
    "kafka-full": Send("kafka", FULL, 100_000, Counts(3780, 0.02, 55, 30)),
    "keyed64-full": Send("kafka", FULL, 300_000, Counts(5800, 0.05, 91, 110), KEYS, 64),
    "keyed1000-full": Send("kafka", FULL, 300_000, Counts(7400, 0.08, 109, 130), KEYS, 1000),
    "receivers-10k": Send("receivers", 10_000, 20_000, Counts(4470, 0.15, 59, 12)),
    "kafka-10k": Send("kafka", 10_000, 20_000, Counts(4460, 0.17, 59, 12)),
    "keyed64-10k": Send("kafka", 10_000, 20_000, Counts(13_000, 0.21, 209, 12), KEYS, 64),
    "keyed1000-10k": Send("kafka", 10_000, 20_000, Counts(26_100, 0.27, 394, 12), KEYS, 1000),
    "receivers-100": Send("receivers", 100, 1000, Counts(52_000, 8.5, 239, 12)),
    "kafka-100": Send("kafka", 100, 1000, Counts(52_000, 10, 231, 12)),
    "keyed64-100": Send("kafka", 100, 1000, Counts(70_000, 10.5, 430, 12), KEYS, 64),
    "keyed1000-100": Send("kafka", 100, 1000, Counts(70_000, 10.5, 435, 12), KEYS, 1000),
    "receivers-default": Send("receivers", 100, 1000, Counts(17_500, 3, 128, 60), linger=None),
    "pod-10": steady(10, Counts(80_000, 19, 308, 55, wake_ups=2.2, zeroed_bytes=2000)),
    "pod-100": steady(100, Counts(17_500, 3.2, 125, 55, wake_ups=0.33)),
    "pod-10k": steady(10_000, Counts(3930, 0.065, 56, 55, wake_ups=0.0035)),
    "volume-10": steady(10, Counts(32_900, 13, 136, 540, wake_ups=0.53), has_volume=True),
    "volume-100": steady(100, Counts(6900, 1, 68, 540, wake_ups=0.049), has_volume=True),
    "volume-10k": steady(10_000, Counts(3940, 0.072, 56, 55, wake_ups=0.0035), has_volume=True),
    "polling-10": steady(10, Counts(88_000, 21, 308, 55, wake_ups=4.4), poll_wake=False),
    "polling-10k": steady(10_000, Counts(3960, 0.07, 56, 55, wake_ups=0.009), poll_wake=False),
    "receive-2000": Receive(batch_records=2000, records=60_000, budget=Counts(instructions=1100)),
    "receive-2": Receive(batch_records=2, records=1000, budget=Counts(instructions=7200)),
    "otlp": Otlp(lines=100_000, budget=Counts(wire_bytes=22)),
    "otlp-events": Export("events", 2000, 24_000, Counts(10_700, wire_bytes=25)),
    "otlp-events-100": Export("events", 10, 1000, Counts(42_000, wire_bytes=68)),
    "otlp-events-10": Export("events", 1, 100, Counts(305_000, wire_bytes=353)),
    "otlp-lines": Export("lines", 2000, 24_000, Counts(5900, wire_bytes=23)),
    "otlp-lines-100": Export("lines", 10, 1000, Counts(33_000, wire_bytes=75)),
}
