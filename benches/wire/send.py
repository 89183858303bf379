"""Measures the C library in the simulation of rig/simulate.c."""

import json
import os
import subprocess
import tempfile
from pathlib import Path

import callgrind
from cases import FULL, Send
from counts import Counts
from programs import Programs

# At the full rate the broker is the bottleneck, as Kafka is in benches/network.
FULL_RECORD_NS = 1000
FULL_BATCH_NS = 50_000


def query(case: Send, work: Path, further_options: str) -> str:
    """The case's own options replace further ones of the same name."""
    options = dict(pair.split("=", 1) for pair in further_options.split("&") if pair)
    options["name"] = "wire"
    options["state.dir" if case.has_volume else "ring.dir"] = str(work / "ring")
    if case.linger:
        options["linger"] = case.linger
    if not case.poll_wake:
        options["poll.wake"] = "false"
    if case.rate == FULL:
        options["spool.full"] = "block"
        options["ring.full"] = "block"
    return "&".join(f"{name}={value}" for name, value in options.items())


def measure(case: Send, programs: Programs, further_options: str, functions: int) -> Counts:
    load = [case.keys, case.partitions, case.records, case.rate]
    service_ns = [FULL_RECORD_NS, FULL_BATCH_NS] if case.rate == FULL else [0, 0]
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name:
        work = Path(name)
        options = query(case, work, further_options)
        arguments = [programs.simulate, programs.corpus, case.scheme, options, *load, *service_ns]
        command = [*callgrind.command(work / "profile"), *map(str, arguments)]
        # Every machine then has the linger of a pod, whether it is a host or a container.
        environment = os.environ | {"KUBERNETES_SERVICE_HOST": "unused"}
        output = subprocess.check_output(command, env=environment, timeout=callgrind.TIMEOUT_SECONDS)
        # The program's own dump covers only the measurement.
        profile = callgrind.read(work / "profile.1", without=programs.simulate)
    profile.print_costliest(functions, case.records)
    totals: dict[str, int] = json.loads(output)
    totals["instructions"] = profile.instructions.total()
    totals["system_calls"] += profile.system_calls.total()
    return Counts(**{figure: total / case.records for figure, total in totals.items()})
