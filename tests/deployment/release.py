"""The chart's relay and verifier in our image, and the Kafka broker behind them."""

import json
import os
import subprocess
from http.client import HTTPConnection

import yaml  # type: ignore[import-untyped]
from podman import Manifest, Pod, Podman, wait_until

PEERS = os.environ["PEERS_DIR"]
PEERS_PYTHON = f"{PEERS}/python/bin/python"
TOPIC = "shop"
RELAY_HOST = "127.0.0.1"
VERIFIER_HOST = "127.0.0.2"


def fetch(host: str, path: str) -> str | None:
    """Returns a page of the metrics port, or None unless its status is 200."""
    connection = HTTPConnection(host, 9598, timeout=30)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else None
    except ConnectionError:
        return None
    finally:
        connection.close()


class Kafka:
    def __init__(self) -> None:
        command = [PEERS_PYTHON, "-B", "tests/peers/kafka_cluster.py", f"{PEERS}/kafka-4/libs", "1"]
        self.process = subprocess.Popen(
            [*command, "broker.session.timeout.ms=30000"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert self.process.stdout
        self.answers = self.process.stdout
        _, self.address = self.answers.readline().split()

    def execute(self, command: str) -> None:
        print(command, file=self.process.stdin, flush=True)
        answer = self.answers.readline()
        assert answer.startswith("ok"), f"{command}: {answer}"

    def consume(self, topic: str = TOPIC) -> list[str]:
        """Reads the values with librdkafka."""
        return [value for value, _ in self.consume_with_services(topic)]

    def consume_with_services(self, topic: str = TOPIC) -> list[tuple[str, str]]:
        """Reads each value with its header `service.name`, which may be empty."""
        command = [PEERS_PYTHON, "tests/peers/consume.py", "--header=service.name", self.address, topic]
        rows = (row.split("\t") for row in subprocess.check_output(command, text=True).splitlines())
        return [(bytes.fromhex(value).decode(), bytes.fromhex(service).decode()) for *_, value, service in rows]


class Release:
    def __init__(self, podman: Podman) -> None:
        self.podman = podman
        self.kafka = Kafka()
        for topic in TOPIC, "pods", "logs-watermarks":
            self.kafka.execute(f"create {topic} 2 1")

        self.relay = Pod(podman, "relay", self.render("StatefulSet", RELAY_HOST))
        self.verifier = Pod(podman, "verifier", self.render("Deployment", VERIFIER_HOST))
        self.start_relay()

    def render(self, kind: str, host: str) -> Manifest:
        """All pods share one network, so each listens on its own `host`."""
        command = [
            f"{PEERS}/kubernetes/bin/helm", "template", "logs", "packaging/helm", "--namespace=monitoring",
            "--kube-version=1.34.0", f"--set=image.repository=logdrive,listenAddress={host},verify.until=0s",
            f"--set=receiver.forward=kafka://{self.kafka.address}/{TOPIC}",
        ]
        text = subprocess.check_output(command, env={**os.environ, "KUBECONFIG": os.devnull})
        (workload,) = (it for it in yaml.safe_load_all(text) if it and it["kind"] == kind)
        return dict(workload["spec"]["template"]["spec"])

    def start_relay(self) -> None:
        self.relay.start("relay", self.relay.spec["containers"][0])
        try:
            wait_until("the relay is ready", self.is_relay_ready)
        except AssertionError as timeout:
            timeout.add_note(self.podman.log("relay"))
            raise

    def kill_relay(self) -> None:
        self.podman.run("rm", "--force", "--time=0", "relay")

    def is_relay_ready(self) -> bool:
        return fetch(RELAY_HOST, "/ready") is not None

    def await_forwarded(self) -> None:
        def is_empty() -> bool:
            samples = (fetch(RELAY_HOST, "/metrics") or "").splitlines()
            return any(it.endswith("forward_spool_records 0") for it in samples)

        wait_until("the relay has no backlog", is_empty)

    def start_verifier(self) -> str:
        """Returns the metrics of its first check."""
        self.verifier.start("verifier", self.verifier.spec["containers"][0])
        wait_until("it has a verdict", lambda: "verify_runs{" in (fetch(VERIFIER_HOST, "/metrics") or ""))
        return fetch(VERIFIER_HOST, "/metrics") or ""

    def verdict(self, *flags: str) -> tuple[str, int]:
        """Returns the verdict on the verifier's topics, and the number of records that it has seen."""
        urls = [it for it in self.verifier.spec["containers"][0]["args"] if "://" in it]
        result = self.podman.try_run("exec", "verifier", "logdrive", "verify", "--strict", "--json", *flags, *urls)
        assert result.stdout, result.stderr

        found = json.loads(result.stdout)
        return found["verdict"], sum(run["records"] for run in found["instances"])
