"""The instructions per `logging` call of the set-ups that serve a console and a server.

    python bindings/python/benches/console.py --logdrive PREFIX/bin/logdrive

It needs Valgrind, but no idle machine. Each figure is the difference between a long and a short
run, so it leaves out the start and the exit. Standard output is a file, and the server a receiver.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

FEW_CALLS = 500
MANY_CALLS = 3_500
WORKER = """
import logging, sys, logdrive
url, calls = sys.argv[1:]
console = dict(level="INFO", format={line!r}, stream=sys.stdout)
{setup}
log = logging.getLogger("orders")
for number in range(int(calls)):
    log.info("order %d accepted", number, extra={extra})
"""
ONE_EXTRA = '{"user": "ada"}'
FIVE_EXTRAS = '{"user": "ada", "request_id": f"{number:016x}", "route": "/orders", "status": 200, "took_ms": number / 8}'
# The format and the extras of each column.
COLUMNS = {
    "Python's default format": ("%(levelname)s:%(name)s:%(message)s", ONE_EXTRA),
    "A format with the time": ("%(asctime)s %(levelname)s %(message)s", ONE_EXTRA),
    "The default format and five extras": ("%(levelname)s:%(name)s:%(message)s", FIVE_EXTRAS),
}
SETUPS = {
    "`logging.basicConfig`: only the console": "logging.basicConfig(**console)",
    "The same and `logdrive.Handler`": "logging.basicConfig(**console); logging.root.addHandler(logdrive.Handler(url + '&level=info'))",
    "The same with `logdrive.follow` instead": "logging.basicConfig(**console); logdrive.follow(url)",
    "`logdrive.basicConfig`: the console and the server": "logdrive.basicConfig(url, **console)",
}


def instructions(logdrive: str, setup: str, line: str, extra: str, calls: int) -> tuple[int, int]:
    """Returns the instructions of the calling thread, and those of all threads."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as name:
        folder = Path(name)
        receive = [logdrive, "receive", "--listen", "127.0.0.1:0", "--dir", f"{folder}/received"]
        with subprocess.Popen(receive, stdout=subprocess.PIPE, text=True) as receiver, (folder / "console").open("w") as console:
            try:
                address = re.findall(r"127\.0\.0\.1:\d+", receiver.stdout.readline())[0]
                url = f"receivers://{address}/app?name=bench&ring.dir={folder}/ring&close.deadline=1m"
                valgrind = ["valgrind", "-q", "--tool=callgrind", "--separate-threads=yes", f"--callgrind-out-file={folder}/out"]
                worker = [sys.executable, "-c", WORKER.format(setup=setup, line=line, extra=extra), url, str(calls)]
                subprocess.run([*valgrind, *worker], stdout=console, env=os.environ | {"PYTHONHASHSEED": "0"}, check=True)
            finally:
                receiver.kill()

        outputs = [(folder / "console").read_text()]
        if "url" in setup:
            outputs.append(subprocess.check_output([logdrive, "cat", folder / "received"], text=True))
        if any(output.count("accepted") != calls for output in outputs):
            sys.exit(f"{setup}: an output does not have {calls} records")

        threads = [int(path.read_text().rpartition("totals:")[2]) for path in sorted(folder.glob("out-*"))]
        return threads[0], sum(threads)


def cell(logdrive: str, setup: str, line: str, extra: str) -> str:
    short, long = (instructions(logdrive, setup, line, extra, calls) for calls in (FEW_CALLS, MANY_CALLS))
    per_call = [(many - few) // (MANY_CALLS - FEW_CALLS) for few, many in zip(short, long, strict=True)]
    return " / ".join(f"{round(count, -2):,}" for count in per_call)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--logdrive", default="logdrive", help="the command that runs the receiver")
    logdrive = parser.parse_args().logdrive

    print(f"| Set-up | {' | '.join(COLUMNS)} |\n|---|{'---|' * len(COLUMNS)}")
    for name, setup in SETUPS.items():
        print(f"| {name} | {' | '.join(cell(logdrive, setup, *column) for column in COLUMNS.values())} |", flush=True)


if __name__ == "__main__":
    main()
