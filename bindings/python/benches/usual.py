"""The CPU time of the usual `logging` set-ups, as a share of `FileHandler`'s with the same format.

    python bindings/python/benches/usual.py [--rounds 7] [--check]

Each figure is the median of the rounds' ratios. A round starts a process for each set-up, which
writes the same lines to a file. The console is a Python stream on that file, and is compared with
`StreamHandler`. `--check` exits with 1 if a limit is passed: for quiet machines.
"""

from __future__ import annotations

import argparse
import pathlib
import statistics
import subprocess
import sys
import tempfile

CALLS = 30_000
WORKER = f"""
import logging, sys, time
setup, path = sys.argv[1].split(), sys.argv[2]
if "FileHandler" in setup:
    handler = logging.FileHandler(path)
elif "StreamHandler" in setup:
    handler = logging.StreamHandler(open(path, "w"))
else:
    start = time.process_time()
    import logdrive
    if "import" in setup:
        sys.exit(print(time.process_time() - start))
    options = "".join("&" + word for word in setup if "=" in word)
    if "console" in setup:
        handler = logdrive.Handler(open(path, "w"), name="bench", ring_dir=f"{{path}}.ring")
    else:
        handler = logdrive.Handler(f"file://{{path}}?name=bench&ring.dir={{path}}.ring&spool.dir={{path}}.spool{{options}}")
if "accelerated" in setup:
    logdrive.accelerate()
handler.setFormatter(logging.Formatter("%(asctime)s %(levelname)-8s %(name)s: %(message)s"))
logging.root.addHandler(handler)
logging.root.setLevel(logging.DEBUG if "level=info" in setup else logging.INFO)
log = logging.getLogger("shop.orders")
log.info("start")
call = log.debug if "recorder=debug" in setup else log.info
start = time.process_time()
for number in range({CALLS}):
    call("order %d of %s took %.1f ms", number, "ada", 2.5)
handler.close()
print((time.process_time() - start) / {CALLS})
"""
# The name, set-up and limit of each row. See "Limits" in benches/README.md.
ROWS = [
    ("with a format, accelerated", "accelerated", 0.33),
    ("the same with `redact`", "accelerated redact=password", 0.33),
    ("with a format, without `accelerate()`", "", 0.9),
    ("the same with `redact`", "redact=password", 1.1),
    ("a recorded DEBUG call, automatic form", "recorder=debug", 0.2),
    ("the same in the explicit form, accelerated", "accelerated level=info recorder=debug", 0.2),
    ("the console, accelerated", "console accelerated", 1),
]


def seconds(setup: str) -> float:
    """Returns the process's CPU time per call, or that of the import."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        path = pathlib.Path(folder, "app.log")
        measured = float(subprocess.check_output([sys.executable, "-c", WORKER, setup, path]))
        expected = 1 if "recorder" in setup else CALLS + 1
        if "import" not in setup and len(path.read_bytes().splitlines()) != expected:
            sys.exit(f"{setup}: the file does not have {expected} lines")
        return measured


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--check", action="store_true")
    arguments = parser.parse_args()
    setups = ["FileHandler", "StreamHandler", *(setup for _, setup, _ in ROWS), "import"]
    rounds = [{setup: seconds(setup) for setup in setups} for _ in range(arguments.rounds)]

    def median(setup: str) -> float:
        return statistics.median(measured[setup] for measured in rounds)

    is_kept = True
    for name, setup, limit in ROWS:
        peer = "StreamHandler" if "console" in setup else "FileHandler"
        ratio = statistics.median(measured[setup] / measured[peer] for measured in rounds)
        is_kept &= ratio <= limit
        times = f"{median(setup) * 1e6:.2f} / {median(peer) * 1e6:.2f} µs = {ratio:.2f}"
        print(f"| Python, {name} / `{peer}` | {times} | <= {limit:g} | {'kept' if ratio <= limit else 'MISSED'} |")
    print(f"| Python, `import logdrive` after `logging` | {median('import') * 1e3:.1f} ms | - | - |")
    return int(arguments.check and not is_kept)


if __name__ == "__main__":
    sys.exit(main())
