"""A Python service with daemon threads and a C++ service with glog start, log to a file and to
Kafka, and exit, again and again. Kafka is down for half of the runs. No run may crash, and after a
last recovery both outputs must have every line once.
"""

import collections
import concurrent.futures
import contextlib
import dataclasses
import os
import pathlib
import subprocess
from collections.abc import Iterator

import builds
import destinations
from checker import assert_ended, summary
from plan import Plan
from runs import Identity, Site, parse_lines

PEERS = builds.ROOT / "tests/peers"
PLANS = [
    Plan("logging", "python", threads=4, pause_ms=10, late=("first_handler",)),
    Plan("glog", "native", late=("first_handler", "destructor")),
]
# With 200 runs, each service logs all 26,000 lines of Loghub.
LINES_PER_RUN = 130


def corpus() -> list[str]:
    directory = os.environ.get("LOGHUB")
    if not directory:
        return [f"generated line {number} {'x' * (number % 300)}." for number in range(26_000)]
    texts = [path.read_text(errors="replace") for path in sorted(pathlib.Path(directory).glob("*.log"))]
    assert texts, "LOGHUB has no .log files"
    # A file escapes control characters.
    return [" ".join(line.split()) for text in texts for line in text.splitlines()]


class Kafka:
    def __init__(self, process: subprocess.Popen) -> None:
        self.process = process
        answer = process.stdout.readline()
        assert answer.startswith("ready "), "Kafka does not start"
        self.address = answer.split()[1]

    def obey(self, command: str) -> None:
        print(command, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        assert answer.startswith("ok"), f"{command}: {answer}"


@contextlib.contextmanager
def running_kafka() -> Iterator[Kafka]:
    command = [builds.peer("python") / "bin/python", PEERS / "kafka_cluster.py", builds.peer("kafka-4") / "libs", "1"]
    # The cluster stops at the end of its input.
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Kafka(process)


class Topic(destinations.Output):
    def __init__(self, kafka: Kafka, name: str) -> None:
        kafka.obey(f"create {name} 2 1")
        self.consume = [builds.peer("python") / "bin/python", PEERS / "consume.py", kafka.address, name]
        self.url = f"kafka://{kafka.address}/{name}"

    def text(self) -> str:
        values = [bytes.fromhex(line.split("\t")[3]) for line in builds.run(*self.consume).splitlines()]
        return b"\n".join(values).decode(errors="replace")


@dataclasses.dataclass
class Service:
    plan: Plan
    site: Site
    corpus: list[str]
    # The text of each line whose call has returned.
    due: dict[Identity, str] = dataclasses.field(default_factory=dict)

    def run(self, runs: range) -> None:
        for run in runs:
            texts = [self.corpus[(run * LINES_PER_RUN + at) % len(self.corpus)] for at in range(LINES_PER_RUN)]
            plan = dataclasses.replace(self.plan, count=LINES_PER_RUN)
            result = self.site.run(plan, f"run{run}", [f"I {text}" for text in texts])
            assert_ended(plan, result, f"run {run} of the {plan.framework} service")
            for source, number in result.returned_before + result.returned_after:
                self.due[source, number] = texts[number % LINES_PER_RUN]

    def check_delivery(self) -> None:
        for output in self.site.outputs:
            self.site.drain(output)
            found = parse_lines(output.text())
            counts = collections.Counter(identity for identity, _ in found)
            faults = {
                "lacks": self.due.keys() - counts.keys(),
                "repeats": {identity for identity, count in counts.items() if count > 1},
                "alters": {identity for identity, text in found if self.due.get(identity, text) != text},
            }
            for verb, lines in faults.items():
                assert not lines, f"{output.url} {verb} lines of the {self.plan.framework} service: {summary(lines)}"


def check(runs: int) -> None:
    with contextlib.ExitStack() as resources:
        kafka = resources.enter_context(running_kafka())
        services = []
        for plan in PLANS:
            site = resources.enter_context(Site(("file",)))
            site.outputs.append(Topic(kafka, plan.framework))
            services.append(Service(plan, site, corpus()))
        pool = resources.enter_context(concurrent.futures.ThreadPoolExecutor())

        def run_both(numbers: range) -> None:
            for future in [pool.submit(service.run, numbers) for service in services]:
                future.result()

        outage = range(runs // 4, runs // 4 + runs // 2)
        run_both(range(outage.start))
        kafka.obey("end 1")
        run_both(outage)
        kafka.obey("start 1")
        run_both(range(outage.stop, runs))
        for service in services:
            service.check_delivery()
