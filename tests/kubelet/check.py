"""Runs the chart and the example manifests under a real kubelet, and counts what the receiver has.

Usage: check.py WORK [SCENARIO]..., from .ci/kubelet.
"""

import os
import re
import subprocess
import sys
import time
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

from chart import Chart
from cluster import Cluster, resolves, run, wait_until
from ledger import Count, Ledger
from service import EXAMPLES, Service

KILLED = "logdrive run was killed"
# The logs that the sidecars follow in the scenario `cut`, on the node.
CUT_LOGS = "/var/lib/kubelet/pods/*/volumes/*/logs/shop.log /var/log/pods/cut-run_*/shop/0.log"


def now() -> str:
    return datetime.now(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def await_runs(services: list[Service], count: int) -> None:
    for service in services:
        service.await_runs(count)


def start(services: list[Service]) -> None:
    for service in services:
        service.create()
    await_runs(services, 1)


def delete(services: list[Service]) -> None:
    for service in services:
        service.delete()
    for service in services:
        service.await_deleted()


def compare(label: str, count: Count, report: dict[str, Any], expected: set[str]) -> None:
    """Checks that the verdict is an expected one, and admits what the count has found."""
    verdict = report["verdict"]
    print(f"  {label:24} {verdict:10} {count}")

    assert count.logged > 0 and verdict in expected, report
    if count.gaps:
        assert verdict in {"lost", "incomplete"}, report
    if count.tails or count.repeats:
        assert verdict != "complete", report


class Check:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.ledger = Ledger()
        self.chart = Chart()

    def services(self, scenario: str, *examples: str) -> list[Service]:
        return [Service(self.ledger, scenario, example) for example in examples]

    def judge(self, name: str, *expected: str) -> tuple[Count, dict[str, Any]]:
        """Compares the verdict on a service that has ended with its count."""
        report = self.chart.verify(f"--name {name}")
        count = self.ledger.count(name, self.chart.messages("shop"))
        compare(name, count, report, set(expected))
        assert count.gaps or count.tails or not report["lost"], report
        return count, report

    def judge_console(self, name: str, since: str, *expected: str) -> Count:
        """The same for the chart's sidecar, and the lines that a service has printed."""
        report = self.chart.verify(f"--name sidecar --since {since}")
        count = self.ledger.count(name, self.chart.messages("pods"))
        compare(f"{name}, console", count, report, set(expected))
        return count

    def count_kills(self) -> int:
        return sum(it.startswith(KILLED) for it in self.chart.messages("shop"))

    def rollout(self) -> None:
        """The chart's sidecar and each example are replaced, while the kubelet rotates the logs"""
        since = now()
        services = self.services("rollout", *EXAMPLES)
        start(services)

        self.chart.replace_sidecar()
        rotated = "find /var/log/pods/rollout-run_* -name '0.log.*' 2>/dev/null"
        wait_until("the kubelet has rotated a log", lambda: self.cluster.on_node(rotated))
        for service in services:
            service.replace()
        await_runs(services, 2)
        delete(services)

        for service in services:
            self.judge(service.name, "complete")
        self.judge_console("rollout-run", since, "complete")

    def oom(self) -> None:
        """The kubelet kills each Deployment's container at its memory limit"""
        services = self.services("oom", "run", "library")
        for service in services:
            service.limit_memory()
        start(services)

        await_runs(services, 2)
        for service in services:
            wait_until(f"the end of {service.name} is known", service.last_end)
            assert service.last_end() == "OOMKilled", service.last_end()
        wait_until("the kill is reported", self.count_kills)

        # The node's clock can be a second behind, and the run must not end before this period begins.
        since_restart = now()
        services[0].await_more_lines()
        delete(services)

        self.judge("oom-library", "complete")
        count, report = self.judge("oom-run", "unknown")
        assert count == Count(count.logged, gaps=0, tails=0, repeats=0), count
        assert (len(report["pauses"]), report["unknown_ends"]) == (1, 0), report
        assert self.count_kills() == 1

        later = self.chart.verify(f"--name oom-run --since {since_restart}")
        assert later["verdict"] == "complete", later
        self.check_noted_verdict()

    def check_noted_verdict(self) -> None:
        """The verifier's log has the fault on standard error, but must end with the verdict."""
        command = self.chart.noted_command("Is the log complete?")
        wait_until("the verifier shows the kill", lambda: "was killed" in run(command))

        # The order of the two streams can differ each time. The verifier checks every 10 s.
        for _ in range(3):
            line = run(command)
            assert line.startswith("UNKNOWN: "), line
            time.sleep(10)

    def unready(self) -> None:
        """The receiver cannot write, and the search of the chart's notes must still read it"""
        (service,) = self.services("unready", "run")
        since = now()
        start([service])

        self.limit_receiver_files("0")
        self.chart.await_receiver(is_ready=False)
        wait_until("clients no longer find the receiver", lambda: not resolves("logs.monitoring.svc"))
        found = run(self.chart.noted_command("Search it:"))
        line_with_time_and_pod = r"(?m)^\S+Z .* unready-run \S+ 0 x+\. .* pod=shop-"
        assert re.search(line_with_time_and_pod, found), found[-2000:]

        self.limit_receiver_files("unlimited")
        self.chart.await_receiver(is_ready=True)
        wait_until("clients find the receiver", lambda: resolves("logs.monitoring.svc"))
        delete([service])

        self.judge(service.name, "complete")
        self.judge_console(service.name, since, "complete")

    def limit_receiver_files(self, size: str) -> None:
        """Stands in for a full volume, which here would fill the node's only disk."""
        # With the brackets, grep does not find itself.
        pid = "$(grep -lszx 'receiv[e]' /proc/[0-9]*/cmdline | cut -d/ -f3)"
        output = self.cluster.on_node(f"prlimit --pid {pid} --fsize={size}: 2>&1")
        assert not output, output

    def cut(self) -> None:
        """The node loses its power, while each example and a client outside it log to its receiver"""
        since = now()
        outside = self.start_outside("cut-outside")
        services = self.services("cut", *EXAMPLES)
        start(services)

        # ext4 leaves NUL bytes where a log has grown within a block that was on the disk already.
        self.cluster.on_node("sync")
        services[0].await_more_lines()
        self.cluster.cut_power()
        assert "\0" in self.cluster.on_node(f"cat {CUT_LOGS}"), "the cut has left no NUL bytes"

        await_runs(services, 2)
        self.chart.await_readable()
        outside.terminate()
        outside.wait()
        delete(services)

        # The receiver has synced what it has acknowledged. The node's own clients have synced nothing.
        self.judge("cut-outside", "complete")
        counts = {it.name: self.judge(it.name, "unknown", "lost")[0] for it in services}
        console = self.judge_console("cut-run", since, "unknown", "lost")

        # Both sidecars resume behind a log's last intact line.
        assert (counts["cut-file"].repeats, console.repeats) == (0, 0)
        for topic in "shop", "pods":
            assert not any("\0" in it for it in self.chart.messages(topic)), topic

    def start_outside(self, name: str) -> subprocess.Popen[bytes]:
        url = f"receivers://logs.monitoring.svc:9092/shop?name={name}&close.deadline=5m"
        variables = {"LOGDRIVE_URL": url, "SHOP_NAME": name, "SHOP_OUTPUT": "library"}
        return subprocess.Popen(["shop"], env={**os.environ, **variables})


def main(work: str, *names: str) -> None:
    # The cut comes last, because it leaves the sidecar's verdict unknown.
    scenarios = {it.__name__: it for it in (Check.rollout, Check.oom, Check.unready, Check.cut)}
    if not set(names) <= set(scenarios):
        sys.exit(f"the scenarios are {', '.join(scenarios)}")

    started = time.monotonic()
    cluster = Cluster(Path(work))
    try:
        cluster.prepare()
        check = Check(cluster)
        for name, scenario in scenarios.items():
            if name in names or not names:
                print(f"{scenario.__doc__} ({name}, after {time.monotonic() - started:.0f} s)")
                scenario(check)
    except (AssertionError, subprocess.TimeoutExpired):
        print(cluster.describe())
        raise


if __name__ == "__main__":
    main(*sys.argv[1:])
