"""A service that follows an example's manifest, and its own list of accepted records."""

import tempfile
from pathlib import Path

from podman import Manifest, Pod, Podman, wait_until

JAVA = Path("/usr/bin/java").resolve()
PROGRAMS = {
    "c": "/opt/shop",
    "python": "/usr/bin/python3 /opt/shop.py",
    "java": f"{JAVA} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp /opt:/opt/logdrive.jar Shop",
}
RECORDS_PER_RUN_MIN = 100


class Service:
    """Its container has the same name as its client."""

    def __init__(self, podman: Podman, name: str, language: str, spec: Manifest) -> None:
        self.podman = podman
        self.name = name
        self.pod = Pod(podman, name, spec)
        self.app = self.pod.volume("app")

        program = self.app / "shop"
        program.write_text(f'#!/bin/sh\nexec {PROGRAMS[language]} "{name} $(date +%s%N)" >>/app/accepted\n')
        program.chmod(0o755)

    def accepted(self) -> list[str]:
        path = self.app / "accepted"
        return path.read_text().splitlines() if path.exists() else []

    def create(self) -> None:
        """Starts a new container, which has the host's /usr in place of an image."""
        root = Path(tempfile.mkdtemp(dir=self.podman.work))
        root.chmod(0o755)
        for name in "bin", "lib", "lib64":
            (root / name).symlink_to(f"usr/{name}")
        for name in "etc", "tmp", "var/tmp":
            (root / name).mkdir(parents=True)
            (root / name).chmod(0o1777)

        mounts = [f"--volume={it}:{it}:ro" for it in ["/usr", *Path("/etc").glob("java*")]]
        mounts += [f"--volume={self.podman.work}/services:/opt:ro", f"--volume={self.app}:/app"]
        container = {"command": ["/app/shop"], **self.pod.spec["containers"][0]}
        self.pod.start(self.name, container, *mounts, f"--env=LOGDRIVE_NAME={self.name}", "--rootfs", str(root))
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
