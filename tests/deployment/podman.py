"""Runs the containers of Kubernetes manifests in Podman, as a kubelet would."""

import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

Manifest = dict[str, Any]

TIMEOUT_SECONDS = 180


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.1)


class Podman:
    """An engine with its storage below `work`, which has loaded our image from `archive`."""

    def __init__(self, work: Path, archive: str) -> None:
        self.work = work
        self.run("load", "--input", archive)
        (self.image,) = self.run("images", "--quiet").split()

    def try_run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [
            "podman", f"--root={self.work}/storage", f"--runroot={self.work}/run",
            f"--tmpdir={self.work}/tmp", "--runtime=crun", "--storage-driver=vfs",
            "--cgroup-manager=cgroupfs", "--events-backend=none", *arguments,
        ]
        return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)

    def run(self, *arguments: str) -> str:
        result = self.try_run(*arguments)
        assert result.returncode == 0, f"podman {' '.join(arguments)}: {result.stderr}"
        return result.stdout

    def log(self, container: str) -> str:
        result = self.try_run("logs", container)
        return result.stdout + result.stderr

    def expect_success(self, container: str) -> None:
        code = int(self.run("wait", container))
        assert code == 0, f"{container} exited with {code}: {self.log(container)}"


class Pod:
    """The volumes and the user that the containers of `spec` share. Each has its own /dev/shm."""

    def __init__(self, podman: Podman, name: str, spec: Manifest) -> None:
        self.podman = podman
        self.name = name
        self.spec = spec

    def volume(self, name: str) -> Path:
        path = self.podman.work / "volumes" / self.name / name
        path.mkdir(parents=True, exist_ok=True)
        os.chown(path, 0, self.spec["securityContext"]["fsGroup"])
        path.chmod(0o2777)
        return path

    def start(self, name: str, container: Manifest, *image: str) -> None:
        """`image` is the image or root directory, after any further flags. The default is ours."""
        user = "{runAsUser}:{runAsGroup}".format(**self.spec["securityContext"])
        flags = [
            "--detach", f"--name={name}", f"--hostname={name}", f"--user={user}", "--cap-drop=all",
            "--cgroups=disabled", "--network=host", "--add-host=logs.monitoring.svc:127.0.0.1",
            "--ulimit=nofile=1024:1024", "--ulimit=nproc=4096:4096", "--log-driver=k8s-file",
            "--http-proxy=false", "--image-volume=ignore", "--pull=never",
        ]
        if container["securityContext"].get("readOnlyRootFilesystem"):
            flags += ["--read-only", "--read-only-tmpfs=false"]
        for mount in container.get("volumeMounts") or []:
            flags.append(f"--volume={self.volume(mount['name'])}:{mount['mountPath']}")

        words = container.get("command", []) + container.get("args", [])
        for variable in container["env"]:
            value = variable.get("value", self.name)
            flags.append(f"--env={variable['name']}={value}")
            words = [word.replace(f"$({variable['name']})", value) for word in words]

        self.podman.run("run", *flags, *(image or [self.podman.image]), *words)
