"""Ends the containers of the example pod and Deployment while they log, and counts what Kafka has.

Usage: check.py WORK IMAGE_ARCHIVE [run], from .ci/deployment. `run` selects the trials of that command.
"""

import atexit
import itertools
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import entry_point
import yaml  # type: ignore[import-untyped]
from podman import Manifest, Pod, Podman, wait_until
from release import Release
from service import PROGRAMS, Service

EXAMPLES = Path("examples/integrations/deployment")
POD = yaml.safe_load((EXAMPLES / "pod.yaml").read_text())["spec"]
DEPLOYMENT = yaml.safe_load((EXAMPLES / "deployment-sidecar.yaml").read_text())["spec"]["template"]["spec"]
ENDS = ["stop", "kill", "replace"]
PARALLEL_MAX = 3

Trial = tuple[Service, str]


def plan(podman: Podman, label: str, spec: Manifest) -> list[Trial]:
    pairs = itertools.product(ENDS, PROGRAMS)
    return [(Service(podman, f"{label}-{language}-{end}", language, spec), end) for end, language in pairs]


def run_all(step: Callable[[Service, str], None], trials: list[Trial]) -> None:
    with ThreadPoolExecutor(PARALLEL_MAX) as pool:
        for future in [pool.submit(step, *trial) for trial in trials]:
            future.result()


def end_on_volume(service: Service, end: str) -> None:
    service.create()
    if end == "stop":
        # In an outage, the flush at SIGTERM lasts until the kill that follows after this time.
        service.stop(grace_seconds=1)
    else:
        service.kill()


def resume_on_volume(service: Service, end: str) -> None:
    if end == "replace":
        service.remove()
        service.create()
    else:
        service.restart()
    service.exit()


def run_pod(service: Service, end: str) -> None:
    """Runs a pod of the Deployment until its deletion. No other pod sees its volume."""
    podman = service.podman
    sidecar = f"{service.pod.name}-sidecar"
    service.pod.start(sidecar, DEPLOYMENT["initContainers"][0])
    service.create()

    deadline = time.monotonic() + DEPLOYMENT["terminationGracePeriodSeconds"]
    if end == "kill":
        # The first kill is followed by a restart within the pod, and the second is not.
        service.kill()
        service.restart()
        service.kill()
    else:
        service.stop(DEPLOYMENT["terminationGracePeriodSeconds"])

    podman.run("stop", f"--time={max(0, int(deadline - time.monotonic()))}", sidecar)
    podman.expect_success(sidecar)
    podman.run("rm", sidecar, service.name)


def run_deployment(service: Service, end: str) -> None:
    run_pod(service, end)
    if end == "replace":
        service.pod = Pod(service.podman, f"{service.name}-next", DEPLOYMENT)
        run_pod(service, end)


def run_trials(podman: Podman, release: Release) -> list[Service]:
    print("With a volume, while the relay is down")
    volume_outage = plan(podman, "volume-outage", POD)
    release.kill_relay()
    run_all(end_on_volume, volume_outage)
    release.start_relay()
    run_all(resume_on_volume, volume_outage)
    release.await_forwarded()

    print("A Deployment, while Kafka is down; the relay is then killed and replaced")
    deployment_outage = plan(podman, "deployment-outage", DEPLOYMENT)
    release.kafka.execute("end 1")
    run_all(run_deployment, deployment_outage)
    assert release.is_relay_ready(), "the outage would take the relay out of its Service"
    release.kill_relay()
    release.start_relay()
    release.kafka.execute("start 1")

    print("Both without an outage")
    volume = plan(podman, "volume", POD)
    run_all(end_on_volume, volume)
    run_all(resume_on_volume, volume)
    deployment = plan(podman, "deployment", DEPLOYMENT)
    run_all(run_deployment, deployment)
    release.await_forwarded()

    return [service for service, _ in volume + volume_outage + deployment + deployment_outage]


def judge(service: Service, release: Release, values: list[str]) -> tuple[int, str]:
    """Returns the number of lost records by the independent count, and the verdict."""
    stored = [value for value in values if value.startswith(f"{service.name} ")]
    accepted = set(service.accepted())
    lost = len(accepted - set(stored))
    verdict, records = release.verdict("--name", service.name)
    print(f"{service.name:34} lost {lost:3} of {len(accepted):4}; {verdict}")

    assert len(stored) == len(set(stored)), "Kafka has duplicates"
    assert records == len(stored), f"the verifier counts {records} records, and librdkafka {len(stored)}"
    return lost, verdict


def check_control(podman: Podman, release: Release) -> None:
    """With default options, a kill in an outage is a loss, and the count and the verdict show it."""
    container = POD["containers"][0]
    env = [it for it in container["env"] if it["name"] == "LOGDRIVE_URL"]
    service = Service(podman, "control", "c", {**POD, "containers": [{**container, "env": env}]})
    service.create()
    wait_until("Kafka has its name", lambda: "control" in "".join(release.kafka.consume("logs-watermarks")))

    release.kill_relay()
    service.await_records()
    service.kill()

    lost, verdict = judge(service, release, release.kafka.consume())
    assert lost > 0 and verdict == "unknown", "the control's loss went unnoticed"


def main(work: str, archive: str, only: str = "") -> None:
    podman = Podman(Path(work), archive)
    atexit.register(podman.run, "rm", "--all", "--force", "--time=0")
    release = Release(podman)
    servers, workers = entry_point.run_trials(podman, release)
    services = [] if only == "run" else run_trials(podman, release)

    metrics = release.start_verifier()
    entry_point.judge(servers, workers, release)
    values = release.kafka.consume()
    failed = [it.name for it in services if judge(it, release, values) != (0, "complete")]
    assert not failed, f"lost records or raised an alarm: {failed}"

    unwatched = [it.name for it in services if f'verify_runs{{name="{it.name}"}}' not in metrics]
    assert not unwatched, f"the chart's verifier does not judge {unwatched}"
    # A period also includes the runs without records, such as those of the sidecars.
    verdict = release.verdict("--since=1h")
    assert verdict == ("complete", len(values)), f"{verdict} for {len(values)} records: {podman.log('verifier')}"

    if only != "run":
        check_control(podman, release)


if __name__ == "__main__":
    main(*sys.argv[1:])
