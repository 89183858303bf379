"""A service that follows an example's manifest, and its own list of accepted records."""

import os
import shutil
import tempfile
from pathlib import Path

from podman import Manifest, Pod, Podman, wait_until

JAVA = Path(shutil.which("java") or "java").resolve(strict=True)
PYTHON = Path(os.environ["SERVICE_PYTHON"])
PROGRAMS = {
    "c": "/opt/shop",
    "python": f"{PYTHON} /opt/shop.py",
    "java": f"{JAVA} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp /opt:/opt/logdrive.jar Shop",
}
RECORDS_PER_RUN_MIN = 100


def write_program(app: Path, script: str) -> None:
    """Writes the program that the examples start, as the directory `app` will be mounted."""
    program = app / "shop"
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)


def start_container(pod: Pod, name: str, app: Path) -> None:
    """Starts a new container, which has the host's /usr in place of an image."""
    root = Path(tempfile.mkdtemp(dir=pod.podman.work))
    root.chmod(0o755)
    for link in "bin", "lib", "lib64":
        (root / link).symlink_to(f"usr/{link}")
    for directory in "etc", "tmp", "var/tmp":
        (root / directory).mkdir(parents=True)
        (root / directory).chmod(0o1777)

    flags = [f"--volume={it}:{it}:ro" for it in ["/usr", *Path("/etc").glob("java*")]]
    if not PYTHON.is_relative_to("/usr"):
        flags += [f"--volume={PYTHON.parents[1]}:{PYTHON.parents[1]}:ro"]
    flags += [f"--volume={pod.podman.work}/services:/opt:ro", f"--volume={app}:/app"]
    flags += ["--env=PATH=/opt/bin:/usr/bin", f"--env=LOGDRIVE_NAME={name}"]
    container = {"command": ["/app/shop"], **pod.spec["containers"][0]}
    pod.start(name, container, *flags, "--rootfs", str(root))


class Service:
    """Its container has the same name as its client."""

    def __init__(self, podman: Podman, name: str, language: str, spec: Manifest) -> None:
        self.podman = podman
        self.name = name
        self.pod = Pod(podman, name, spec)
        self.app = self.pod.volume("app")

        write_program(self.app, f'exec {PROGRAMS[language]} "{name} $(date +%s%N)" >>/app/accepted')

    def accepted(self) -> list[str]:
        path = self.app / "accepted"
        return path.read_text().splitlines() if path.exists() else []

    def create(self) -> None:
        start_container(self.pod, self.name, self.app)
        self.await_records()

    def restart(self) -> None:
        self.podman.run("start", self.name)
        self.await_records()

    def await_records(self) -> None:
        count = len(self.accepted()) + RECORDS_PER_RUN_MIN
        try:
            wait_until(f"{self.name} logs", lambda: len(self.accepted()) >= count)
        except AssertionError:
            print(self.podman.log(self.name))
            raise

    def stop(self, grace_seconds: int) -> None:
        self.podman.run("stop", f"--time={grace_seconds}", self.name)

    def kill(self) -> None:
        self.podman.run("kill", self.name)
        self.podman.run("wait", self.name)

    def remove(self) -> None:
        self.podman.run("rm", self.name)

    def exit(self) -> None:
        (self.app / "exit").touch()
        self.podman.expect_success(self.name)
