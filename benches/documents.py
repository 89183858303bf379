#!/usr/bin/env python3
"""Lines of a file into OpenSearch: logdrive's sidecar beside rsyslog's omelasticsearch.

    cargo build --release -p logdrive-cli
    benches/documents.py [--runs 3] [--lines 200000]
    benches/documents.py --trouble [--lines 1000000]

They take turns on one node, with the manual's index template and the same fields, which decide most
of the server's work. Then each is killed (SIGKILL) in the middle of it and started again,
and the documents are counted. With --trouble there is logdrive alone, and one address of the two in
its URL is dead: the sidecar is killed five times, the node once, and the index refuses writes for a
while, as on a full disk. Needs rsyslog, Java and Maven; tests/peers/setup.sh fetches the rest.
"""

from __future__ import annotations

import argparse
import json
import os
import pathlib
import socket
import statistics
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable

from files import BINARY, HERE, PEERS, TARGET, TEXT


def reserved_port() -> socket.socket:
    """Returns a socket whose port refuses connections until a server binds it with SO_REUSEADDR."""
    reserved = socket.socket()
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind(("127.0.0.1", 0))
    return reserved


RESERVED = reserved_port(), reserved_port()
PORT, DEAD_PORT = (reserved.getsockname()[1] for reserved in RESERVED)
PATIENCE = 300.0
TEMPLATE = HERE.parent / "examples/integrations/elasticsearch/index-template.json"

RSYSLOG = """
global(workDirectory="{work}")
module(load="imfile")
module(load="{module}")
template(name="document" type="list" option.jsonf="on") {{
  property(outname="@timestamp" name="timereported" dateFormat="rfc3339" format="jsonf")
  constant(outname="log.level" value="INFO" format="jsonf")
  constant(outname="event.severity" value="9" format="jsonf")
  property(outname="message" name="msg" format="jsonf")
  constant(outname="ecs.version" value="8.11" format="jsonf")
  constant(outname="file" value="{file}" format="jsonf")
  property(outname="host.name" name="hostname" format="jsonf")
}}
input(type="imfile" File="{file}" Tag="t" ruleset="out")
ruleset(name="out" queue.type="LinkedList" queue.size="200000" queue.dequeueBatchSize="4096") {{
  action(type="omelasticsearch" server="127.0.0.1" serverport="{port}" searchIndex="{index}" searchType=""
         template="document" bulkmode="on" maxbytes="10m" action.resumeRetryCount="-1" action.resumeInterval="1")
}}
"""


class Node:
    """OpenSearch with its data in a folder."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.start()

    def start(self) -> None:
        source = HERE.parent / "tests/peers/OpenSearchNode.java"
        command = ["java", "-Xmx1g", "-cp", f"{PEERS}/opensearch/libs/*", source, "127.0.0.1", str(PORT), self.folder]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait(lambda: self.ask("GET", "/") is not None)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def ask(self, method: str, path: str, body: object = None) -> dict | None:
        """The answer; none where the node or the index is away."""
        data = None if body is None else json.dumps(body).encode()
        url = f"http://127.0.0.1:{PORT}{path}"
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return json.load(answer)
        except OSError:
            return None

    def count(self, index: str) -> int:
        self.ask("POST", f"/{index}/_refresh")
        return (self.ask("GET", f"/{index}/_count") or {}).get("count", 0)

    def fields(self, index: str) -> list[str]:
        """The names in one of the documents."""
        return sorted(self.ask("GET", f"/{index}/_search?size=1")["hits"]["hits"][0]["_source"])

    def different(self, index: str) -> int:
        """Documents with texts that no other one has."""
        seen = set()
        page = self.ask("POST", f"/{index}/_search?scroll=5m", {"size": 10_000, "_source": ["message"]})
        while page and page["hits"]["hits"]:
            seen.update(hit["_source"]["message"] for hit in page["hits"]["hits"])
            page = self.ask("POST", "/_search/scroll", {"scroll": "5m", "scroll_id": page["_scroll_id"]})
        return len(seen)


def wait(is_met: Callable[[], bool]) -> None:
    began = time.time()
    while not is_met():
        if time.time() - began > PATIENCE:
            raise SystemExit(f"not within {PATIENCE} s")
        time.sleep(0.1)


def start(name: str, index: str, file: pathlib.Path, work: pathlib.Path) -> subprocess.Popen[bytes]:
    work.mkdir(exist_ok=True)
    environment = dict(os.environ)
    if name == "logdrive":
        url = f"elasticsearch://127.0.0.1:{PORT},127.0.0.1:{DEAD_PORT}/{index}"
        command = [str(BINARY), "sidecar", "--to", url, "--tail", str(file)]
        command += ["--spool", str(work / "spool")]
    else:
        root = PEERS / "rsyslog-elasticsearch/usr/lib/x86_64-linux-gnu"
        module = root / "rsyslog/omelasticsearch.so"
        text = RSYSLOG.format(work=work, module=module, file=file, port=PORT, index=index)
        (work / "rsyslog.conf").write_text(text)
        command = ["rsyslogd", "-n", "-f", str(work / "rsyslog.conf"), "-i", str(work / "pid")]
        environment["LD_LIBRARY_PATH"] = str(root)
    return subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL)


def cpu_seconds(process: subprocess.Popen[bytes]) -> float:
    fields = pathlib.Path(f"/proc/{process.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def compare(node: Node, file: pathlib.Path, lines: int, runs: int) -> None:
    figures: dict[str, list[tuple[float, float]]] = {"logdrive": [], "rsyslog": []}
    template = json.loads(TEMPLATE.read_text())
    template["index_patterns"] = [f"{name}-*" for name in figures]
    node.ask("PUT", "/_index_template/lines", template)
    # The first turn of each warms the node.
    for run in range(runs + 1):
        for name, measured in figures.items():
            index, began = f"{name}-{run}", time.time()
            process = start(name, index, file, file.parent / index)
            wait(lambda index=index: node.count(index) >= lines)
            measured.append((lines / (time.time() - began), cpu_seconds(process) / lines * 1e6))
            process.terminate()
            process.wait()
    fields = [node.fields(f"{name}-0") for name in figures]
    if fields[0] != fields[1]:
        raise SystemExit(f"the documents have different fields: {fields}")
    for name, measured in figures.items():
        index = f"{name}-killed"
        process = start(name, index, file, file.parent / index)
        wait(lambda index=index: node.count(index) >= lines // 3)
        process.kill()
        process.wait()
        process = start(name, index, file, file.parent / index)
        wait(lambda index=index: node.count(index) >= lines)
        time.sleep(5)
        rate, used = (statistics.median(one[at] for one in measured[1:]) for at in (0, 1))
        print(f"{name:10}{rate:10,.0f} documents/s {used:8.2f} CPU s per million; killed: {node.count(index):,}")
        process.terminate()
        process.wait()


def trouble(node: Node, file: pathlib.Path, lines: int) -> None:
    work, kills, met = file.parent / "work", 0, set()
    process = start("logdrive", "lines", file, work)
    while (count := node.count("lines")) < lines:
        if kills < 5 and count > lines * (3 * kills + 1) // 20:
            process.kill()
            process.wait()
            process, kills = start("logdrive", "lines", file, work), kills + 1
        if count > lines // 3 and "node" not in met:
            met.add("node")
            node.kill()
            node.start()
        if count > lines // 2 and "full" not in met:
            met.add("full")
            for is_full in (True, None):
                node.ask("PUT", "/lines/_settings", {"index.blocks.read_only_allow_delete": is_full})
                time.sleep(5)
        time.sleep(0.2)
    time.sleep(5)
    process.terminate()
    process.wait()
    print(f"{kills} kills, {' and '.join(sorted(met))}: {node.count('lines'):,} documents, "
          f"{node.different('lines'):,} different ones of {lines:,} lines")  # fmt: skip


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--lines", type=int)
    parser.add_argument("--trouble", action="store_true")
    arguments = parser.parse_args()
    for part in ("opensearch", "rsyslog", "rsyslog-elasticsearch"):
        setup = HERE.parent / "tests/peers/setup.sh"
        subprocess.run([setup, part], env=os.environ | {"PEERS_DIR": str(PEERS)}, check=True)
    lines = arguments.lines or (1_000_000 if arguments.trouble else 200_000)
    with tempfile.TemporaryDirectory(dir=TARGET) as place:
        file = pathlib.Path(place) / "access.log"
        with file.open("w") as out:
            out.writelines(f"{TEXT.format(number)}\n" for number in range(lines))
        (pathlib.Path(place) / "node").mkdir()
        node = Node(pathlib.Path(place) / "node")
        try:
            if arguments.trouble:
                trouble(node, file, lines)
            else:
                compare(node, file, lines, arguments.runs)
        finally:
            node.kill()


if __name__ == "__main__":
    main()
