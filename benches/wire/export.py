"""Measures the background threads of the C library, which rig/export.c makes send OTLP."""

import subprocess
import tempfile
from pathlib import Path

import callgrind
import otlp
from cases import Export
from counts import Counts
from programs import Programs

# Each record has it once.
ID_NAME = "log.record.uid"


def measure(case: Export, programs: Programs, further_options: str, functions: int) -> Counts:
    logs = sorted(programs.loghub.glob("*.log"))
    lines = b"\n".join(line for path in logs for line in path.read_bytes().splitlines())
    with otlp.serving() as collector, tempfile.TemporaryDirectory(dir="/dev/shm") as work:
        # The long linger leaves it to the flushes to end batches.
        options = f"name=wire&ring.dir={work}/ring&linger=10s&{otlp.GZIP}&{further_options}".rstrip("&")
        url = f"otlp://127.0.0.1:{collector.server_port}/shop?{options}"
        arguments = [programs.export, url, case.records, case.flush_records, case.load]
        command = [*callgrind.command(Path(work) / "profile"), *map(str, arguments)]
        subprocess.run(command, input=lines, check=True, timeout=callgrind.TIMEOUT_SECONDS)
        # The program's own dump covers only the measurement.
        profile = callgrind.read(Path(work) / "profile.1")
        sent = case.flush_records + case.records
        wire_bytes = collector.await_lines(sent, ID_NAME)

    profile.print_costliest(functions, case.records)
    instructions = profile.instructions.total()
    return Counts(instructions=instructions / case.records, wire_bytes=wire_bytes / sent)
