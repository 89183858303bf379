"""What the services log, and when."""

import dataclasses
import random
import re
from pathlib import Path

NANOS_PER_SECOND = 1_000_000_000
NANOS_PER_MILLI = 1_000_000
FULL_RATE_RECORDS = 200_000
# Each message begins with this.
RECORD_NUMBER = re.compile(rb"record #(\d+): ")
# The sources take turns with this many lines, so that even a short run has several of them.
TURN_LINES = 20
USERS = 1000


@dataclasses.dataclass(frozen=True)
class Load:
    # Records per second, or None for the full rate.
    rate: int | None
    seconds: float
    # The calls of one tick are made together, because a sleep costs more than a log call.
    tick_ms: int = 1
    full_rate_records: int = FULL_RATE_RECORDS

    def schedule(self, seed: int) -> list[int]:
        """When each call is due, in ns from the start.

        The times are random, because even ones would keep step with a sender's timer.
        """
        if self.rate is None:
            return [0] * self.full_rate_records

        ticks = range(0, round(self.seconds * NANOS_PER_SECOND), self.tick_ms * NANOS_PER_MILLI)
        count = round(self.rate * self.seconds)
        return sorted(random.Random(seed).choices(ticks, k=count))


def write_corpus(loghub: Path, corpus: Path) -> None:
    """Writes lines of the form `REQUEST_ID USER TEXT`."""
    sources = [path.read_text().splitlines() for path in sorted(loghub.glob("*.log"))]
    texts = []
    for start in range(0, min(map(len, sources)), TURN_LINES):
        for source in sources:
            texts += source[start : start + TURN_LINES]

    generator = random.Random(0)
    with corpus.open("w") as file:
        for text in texts:
            request_id = generator.randbytes(8).hex()
            user = f"user-{generator.randrange(USERS)}"
            print(request_id, user, text.strip(), file=file)


def mean_message_bytes(corpus: Path) -> float:
    texts = [line.split(" ", 2)[2] for line in corpus.read_text().splitlines()]
    return len("record #1000000: ") + sum(map(len, texts)) / len(texts)
