"""Compares a log call with the rings in memory, with `state.dir` on a disk, and a plain write."""

import argparse
import contextlib
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

RATE = 100_000
SECONDS = 2
ROUNDS = 5


@contextlib.contextmanager
def running(*command: str | Path) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def compare(program: Path, targets: dict[str, str], disk: str) -> None:
    rounds: dict[str, list[list[int]]] = {name: [] for name in targets}
    for _ in range(ROUNDS):
        for name, target in targets.items():
            output = subprocess.check_output([program, target, str(RATE), str(SECONDS)])
            rounds[name].append([int(word) for word in output.split()])

    for name, figures in rounds.items():
        median, high, longest = map(statistics.median, zip(*figures, strict=True))
        print(f"| {name} | {disk} | {median:.0f} ns | {high / 1e3:.1f} µs | {longest / 1e6:.1f} ms |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--prefix", required=True, help="where the command and the C library are installed")
    parser.add_argument("--disk", default="/var/tmp", help="a directory on the disk to measure")
    arguments = parser.parse_args()
    prefix = Path(arguments.prefix).resolve()

    with tempfile.TemporaryDirectory(dir=arguments.disk) as work:
        program = Path(work, "calls")
        flags = [f"-I{prefix}/include", f"-L{prefix}/lib", f"-Wl,-rpath,{prefix}/lib", "-llogdrive"]
        subprocess.run(["cc", "-O2", Path(__file__).with_name("calls.c"), *flags, "-o", program], check=True)

        with running(prefix / "bin/logdrive", "receive", "--listen=127.0.0.1:0", f"--dir={work}/received") as receiver:
            assert receiver.stdout
            url = f"receivers://{receiver.stdout.readline().split()[-1]}/app?name=stalls"
            targets = {
                "Rings in memory": url,
                "`state.dir`": f"{url}&state.dir={work}/state",
                "`write` to a file": f"{work}/plain.log",
            }
            compare(program, targets, "Idle")
            with running("sh", "-c", 'while sync -f "$0"; do sleep 0.05; done', work):
                compare(program, targets, "Syncing")


if __name__ == "__main__":
    main()
