"""The CPU time of a line in a program that logs rarely, as a share of `FileHandler`'s.

    python bindings/python/benches/quiet.py [--rounds 5] [--seconds 3]

Each set-up is a process that sleeps after each line, and has default options. The processes take
turns, because a wake-up costs less on a core that another process keeps awake. The time of a process
that only sleeps is subtracted. Each figure is the median of the rounds' ratios.
"""

from __future__ import annotations

import argparse
import pathlib
import statistics
import subprocess
import sys
import tempfile

RATES = (10, 100)
WORKER = """
import logging, sys, time
setup, path, rate, calls = sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4])
class Custom(logging.Formatter):
    def format(self, record):
        return super().format(record)
if setup in ("FileHandler", "sleep"):
    handler = logging.FileHandler(path)
else:
    import logdrive
    handler = logdrive.Handler(f"file://{path}?name=bench")
if setup == "accelerated":
    logdrive.accelerate()
formatter = Custom if setup == "subclass" else logging.Formatter
handler.setFormatter(formatter("%(asctime)s %(levelname)-8s %(name)s: %(message)s"))
logging.root.addHandler(handler)
logging.root.setLevel(logging.INFO)
log = logging.getLogger("shop.orders")
log.info("start")
time.sleep(0.5)
start = time.process_time()
for number in range(calls):
    if setup != "sleep":
        log.info("order %d of %s took %.1f ms", number, "ada", 2.5)
    time.sleep(1 / rate)
print((time.process_time() - start) / calls)
"""
NAMES = {"accelerated": "accelerated", "plain": "without `accelerate()`", "subclass": "a `Formatter` subclass"}


def seconds_per_call(setup: str, rate: int, calls: int) -> float:
    with tempfile.TemporaryDirectory() as folder:
        path = pathlib.Path(folder, "app.log")
        output = subprocess.check_output([sys.executable, "-c", WORKER, setup, path, str(rate), str(calls)])
        if setup != "sleep" and len(path.read_bytes().splitlines()) != calls + 1:
            sys.exit(f"{setup}: the file does not have {calls + 1} lines")
        return float(output)


def run_round(rate: int, calls: int) -> dict[str, float]:
    sleep = seconds_per_call("sleep", rate, calls)
    return {setup: seconds_per_call(setup, rate, calls) - sleep for setup in ["FileHandler", *NAMES]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=3, help="of each process")
    arguments = parser.parse_args()
    for rate in RATES:
        rounds = [run_round(rate, rate * arguments.seconds) for _ in range(arguments.rounds)]
        peer = statistics.median(measured["FileHandler"] for measured in rounds)
        print(f"| {rate} lines/s | `FileHandler` | {peer * 1e6:.0f} µs |")
        for setup, name in NAMES.items():
            ratio = statistics.median(measured[setup] / measured["FileHandler"] for measured in rounds)
            print(f"| {rate} lines/s | {name} | {ratio:.2f} |")


if __name__ == "__main__":
    main()
