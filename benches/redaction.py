#!/usr/bin/env python3
"""Counts the instructions that redaction adds to a line of `logdrive run`, and the lines that it changes.

    cargo build --release -p logdrive-cli
    benches/redaction.py target/release/logdrive SAMPLE...

The program is `cat`, which gets the lines of the SAMPLE files, and the destination is a JSON file. Needs valgrind.
"""

import argparse
import re
import subprocess
import tempfile
from pathlib import Path

NAMES = (
    "password,token,passwd,pwd,pass,secret,api_key,apikey,api-key,x-api-key,access_token,refresh_token,id_token,"
    "client_secret,secret_key,private_key,authorization,proxy-authorization,cookie,set-cookie,session,sessionid,"
    "credentials,db_password,aws_secret_access_key,x-amz-security-token,signature,sig,email,card,card_number,cvv"
)
OPTIONS = {
    "None": "redact.detect=none",
    "2 names": "redact=password,token",
    "32 names": f"redact={NAMES}",
    "`secrets`": "redact.detect=secrets",
    "`secrets,cards,emails`": "redact.detect=secrets,cards,emails",
}


def measure(binary: str, option: str, lines: list[bytes]) -> tuple[int, int]:
    """Returns the instructions of `run`, and how many lines it has masked."""
    with tempfile.TemporaryDirectory() as work:
        settings = f"name=bench&ring.dir={work}/rings&ring.full=block&close.deadline=5m&format=json&{option}"
        valgrind = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={work}/profile.%p"]
        command = [*valgrind, binary, "run", f"--to=file://{work}/out.log?{settings}", "--records=lines", "--", "cat"]
        result = subprocess.run(command, input=b"\n".join([*lines, b""]), capture_output=True, check=True)
        written = Path(work, "out.log").read_bytes().splitlines()

    # The last record says how the program has ended.
    assert len(written) == len(lines) + 1, "records are missing"
    instructions = max(int(count) for count in re.findall(rb"Collected : (\d+)", result.stderr))
    return instructions, sum(b"[REDACTED]" in line for line in written)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("samples", nargs="+", type=Path)
    arguments = parser.parse_args()
    lines = [line for path in arguments.samples for line in path.read_bytes().splitlines() if line.strip()]

    print(f"| Redaction | Instructions per line | Lines changed, of {len(lines):,} |\n|---|--:|--:|")
    for title, option in OPTIONS.items():
        instructions, changed = measure(arguments.binary, option, lines)
        print(f"| {title} | {instructions / len(lines):,.0f} | {changed} |", flush=True)


if __name__ == "__main__":
    main()
