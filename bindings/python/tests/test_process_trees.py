"""Seeded chains of real processes that end while their server is fast, slow, hung or down.

The spool is discarded when the first process ends, as with a container. To compare releases, pass the number of
seeds and an interpreter with each release: `BINARY=... python test_process_trees.py 60 new/bin/python old/bin/python`.
"""

import collections
import contextlib
import gzip
import http.server
import json
import os
import pathlib
import random
import signal
import socket
import subprocess
import sys
import tempfile
import threading

import pytest
from conftest import BINARY, PATIENCE_SECONDS, Receiver

OUTAGE_SECONDS = 2.5
ANSWER_SECONDS = 1.3
ORDERLY = ("exit", "close")

PROGRAM = """
import json, multiprocessing, os, signal, subprocess, sys, logdrive

def run(url, chain, depth, client=None):
    own = chain[depth]
    client = client or logdrive.Client(url + own["options"])
    if own["logs"]:
        client.info(f"<{depth}>")
    if depth == 0:
        if own["connects"]:
            client.flush(50)
        print("ready", flush=True)
        input()

    if depth + 1 == len(chain):
        print("logged", flush=True)
    elif (start := chain[depth + 1]["start"]) == "exec":
        subprocess.run([sys.executable, __file__, url, json.dumps(chain), str(depth + 1)])
    else:
        arguments = [url, chain, depth + 1, client if start == "fork" else None]
        child = multiprocessing.get_context(start).Process(target=run, args=arguments)
        child.start()
        child.join()

    if own["end"] == "close":
        client.close()
    elif own["end"] == "exec":
        os.execvp("true", ["true"])
    elif own["end"] != "exit":
        os.kill(os.getpid(), getattr(signal, own["end"]))
    run.kept = client

if __name__ == "__main__":
    run(sys.argv[1], json.loads(sys.argv[2]), int(sys.argv[3]))
"""


def plan(seed):
    choose = random.Random(seed).choice
    server = ["down", "slow", "down", "hung", "down", "fast"][seed % 6]
    chain = []
    for _ in range(choose([2, 2, 3])):
        start = choose(["fork", "fork", "spawn", "exec"]) if chain else "exec"
        deadline = choose(["", "&close.deadline=1s" if server == "hung" else "&close.deadline=50s"])
        options = chain[-1]["options"] if start == "fork" else deadline
        end = choose([*ORDERLY * 3, "SIGTERM", "SIGKILL", "exec"])
        chain.append({"start": start, "options": options, "logs": choose([True, True, False]), "end": end})

    chain[0]["connects"] = choose([True, False])
    chain[-1].update(logs=True, end=choose(ORDERLY))
    return server, chain


@contextlib.contextmanager
def slow_store(bodies):
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            bodies.append(gzip.decompress(body) if body.startswith(b"\x1f\x8b") else body)
            threading.Event().wait(ANSWER_SECONDS)
            with contextlib.suppress(OSError):
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as store:
        threading.Thread(target=store.serve_forever, daemon=True).start()
        yield f"otlp://127.0.0.1:{store.server_port}"
        store.shutdown()


def run_tree(seed, python, folder):
    """Returns how often each process's record has arrived, the warnings, and whether the verdict is complete."""
    server, chain = plan(seed)
    (folder / "tree.py").write_text(PROGRAM)
    bodies = []

    with contextlib.ExitStack() as stack:
        reserved = stack.enter_context(socket.socket())
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        receiver = Receiver(folder / "received", reserved.getsockname()[1])
        stack.callback(receiver.kill)
        base = stack.enter_context(slow_store(bodies)) if server == "slow" else f"receivers://{receiver.address}"
        rings = stack.enter_context(tempfile.TemporaryDirectory(prefix="logdrive-python-", dir="/dev/shm"))
        url = f"{base}/app-logs?name=tree&ring.dir={rings}&flush_on_signal=true&backoff.max=200ms&linger=1ms"

        fail = {"down": receiver.kill, "hung": lambda: receiver.process.send_signal(signal.SIGSTOP)}
        if not chain[0]["connects"]:
            fail.pop(server, lambda: None)()
        command = [python, folder / "tree.py", url, json.dumps(chain), "0"]
        pipe = subprocess.PIPE
        root = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True)
        assert root.stdout.readline() == "ready\n"
        fail.pop(server, lambda: None)()
        print(file=root.stdin, flush=True)
        assert root.stdout.readline() == "logged\n"

        if server == "down":
            with contextlib.suppress(subprocess.TimeoutExpired):
                root.wait(OUTAGE_SECONDS)
            receiver.start()
        _, warnings = root.communicate(timeout=2 * PATIENCE_SECONDS)
        receiver.kill()

    stored = subprocess.run([BINARY, "cat", receiver.folder], capture_output=True).stdout + b"".join(bodies)
    verdict = subprocess.run([BINARY, "verify", receiver.folder], capture_output=True)
    counts = {depth: stored.count(b"<%d>" % depth) for depth, own in enumerate(chain) if own["logs"]}
    return counts, warnings, verdict.returncode == 0 or server == "slow"


@pytest.mark.parametrize("seed", range(12))
def test_each_record_arrives_once_or_its_absence_is_visible(seed, tmp_path):
    server, chain = plan(seed)
    counts, warnings, is_complete = run_tree(seed, sys.executable, tmp_path)
    found = f"{server}, {chain}: {counts}, {warnings}"

    for depth, count in counts.items():
        own = chain[depth]
        is_patient = "50s" in own["options"] and all(it["end"] in ORDERLY for it in chain[: depth + 1])
        assert count == 1 or not is_patient, found
        # Only a wait that has run out abandons a request.
        assert count <= 1 or "in the spool" in warnings or own["end"] in ("SIGKILL", "exec"), found
        # A process that dies before it has reached the server is unknown there.
        assert count or "left " in warnings or not is_complete or own["end"] in ("SIGKILL", "exec"), found


def compare(seeds, pythons):
    totals = collections.defaultdict(collections.Counter)
    for seed in range(seeds):
        results = []
        for python in pythons:
            with tempfile.TemporaryDirectory() as folder:
                counts, _, _ = run_tree(seed, python, pathlib.Path(folder))
            results.append(counts)
            totals[python].update(min(count, 2) for count in counts.values())
        if any(counts != results[0] for counts in results):
            print(seed, *plan(seed), *results, flush=True)

    for python, total in totals.items():
        print(f"{os.fspath(python)}: {total[1]} arrived once, {total[2]} repeatedly, and {total[0]} not at all")


if __name__ == "__main__":
    compare(int(sys.argv[1]), sys.argv[2:])
