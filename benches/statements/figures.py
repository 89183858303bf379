"""The statistics of timing.py. A contender and its peer have one turn in each round."""

import heapq
import itertools
import math
import random
import statistics
from collections.abc import Sequence
from typing import NamedTuple

# The nanoseconds per call of each sample, the slowest first.
Turn = Sequence[float]

RESAMPLINGS = 400


class Ratio(NamedTuple):
    """An estimate, and its 95% confidence interval."""

    value: float
    low: float
    high: float


def middle_mean(turn: Turn) -> float:
    """Returns the mean of the middle half, which is finer than a step of the counter."""
    quarter = len(turn) // 4
    return statistics.fmean(turn[quarter : len(turn) - quarter])


def typical(turns: list[Turn]) -> float:
    return statistics.median(map(middle_mean, turns))


def typical_ratio(ours: list[Turn], peers: list[Turn]) -> Ratio:
    """Returns the median of the ratios within each round."""
    pairs = zip(ours, peers, strict=True)
    ratios = sorted(middle_mean(own) / middle_mean(peer) for own, peer in pairs)
    # The number of ratios below the true median is binomial, with a deviation of sqrt(n) / 2.
    rank = max(0, int(len(ratios) / 2 - math.sqrt(len(ratios))))
    return Ratio(statistics.median(ratios), ratios[rank], ratios[-1 - rank])


def tail(turns: list[Turn]) -> float:
    """Returns the 99.9th percentile of the samples of all turns together."""
    slower = sum(map(len, turns)) // 1000
    slowest_first = heapq.merge(*turns, reverse=True)
    return next(itertools.islice(slowest_first, slower, None))


def tail_ratio(ours: list[Turn], peers: list[Turn]) -> Ratio:
    """Slow calls cluster in time, so the interval comes from resampling whole rounds."""
    ratios = []
    for _ in range(RESAMPLINGS):
        rounds = random.choices(range(len(ours)), k=len(ours))
        own = tail([ours[at] for at in rounds])
        peer = tail([peers[at] for at in rounds])
        ratios.append(own / peer)
    ratios.sort()
    rank = RESAMPLINGS // 40
    return Ratio(tail(ours) / tail(peers), ratios[rank], ratios[-1 - rank])
