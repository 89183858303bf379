"""Writes the command's container image as an OCI archive, without a container engine.

Usage: image.py ARCHIVE VERSION ARCHITECTURE=DIRECTORY...

Each directory is the root file system for one architecture, amd64 or arm64, and has the command at
usr/local/bin/logdrive. This adds the user, its data directory and Debian's public CA certificates.
The same input gives the same bytes.
"""

import gzip
import hashlib
import io
import json
import sys
import tarfile
from pathlib import Path

Document = dict[str, object]

MEDIA_TYPE = "application/vnd.oci.image."
COMMAND = "usr/local/bin/logdrive"
DATA = "var/lib/logdrive"
USER_ID = 10001
# The bundle in /etc would also have the build host's private CAs.
AUTHORITIES = Path("/usr/share/ca-certificates/mozilla")
AUTHORITIES_LICENCE = "usr/share/doc/ca-certificates/copyright"


def add_directory(tar: tarfile.TarFile, name: str, mode: int = 0o755, owner: int = 0) -> None:
    add_parent(tar, name)
    entry = tarfile.TarInfo(name)
    entry.type = tarfile.DIRTYPE
    entry.mode = mode
    entry.uid = entry.gid = owner
    tar.addfile(entry)


def add_parent(tar: tarfile.TarFile, name: str) -> None:
    parent = name.rpartition("/")[0]
    if parent and parent not in tar.getnames():
        add_directory(tar, parent)


def add_file(tar: tarfile.TarFile, name: str, content: bytes, mode: int = 0o644) -> None:
    add_parent(tar, name)
    entry = tarfile.TarInfo(name)
    entry.size = len(content)
    entry.mode = mode
    tar.addfile(entry, io.BytesIO(content))


def build_layer(root: Path) -> bytes:
    bundle = b"".join(path.read_bytes() for path in sorted(AUTHORITIES.glob("*.crt")))
    if not bundle:
        sys.exit(f"{AUTHORITIES} has no certificates; install ca-certificates")
    users = f"root:x:0:0::/:\nlogdrive:x:{USER_ID}:{USER_ID}::/{DATA}:\n"
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as tar:
        for path in sorted(root.rglob("*")):
            if path.is_file():
                mode = 0o755 if path.stat().st_mode & 0o100 else 0o644
                add_file(tar, str(path.relative_to(root)), path.read_bytes(), mode)
        add_file(tar, "etc/passwd", users.encode())
        add_file(tar, "etc/group", f"root:x:0:\nlogdrive:x:{USER_ID}:\n".encode())
        add_file(tar, "etc/ssl/certs/ca-certificates.crt", bundle)
        add_file(tar, AUTHORITIES_LICENCE, Path("/", AUTHORITIES_LICENCE).read_bytes())
        add_directory(tar, "tmp", 0o1777)
        add_directory(tar, "var/tmp", 0o1777)
        add_directory(tar, DATA, 0o700, USER_ID)
    return layer.getvalue()


def digest_of(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


def add_blob(archive: tarfile.TarFile, kind: str, content: bytes) -> Document:
    """Returns the blob's descriptor."""
    digest = digest_of(content)
    add_file(archive, "blobs/" + digest.replace(":", "/"), content)
    return {"mediaType": MEDIA_TYPE + kind, "digest": digest, "size": len(content)}


def encode(kind: str, **fields: object) -> bytes:
    return json.dumps({"schemaVersion": 2, "mediaType": MEDIA_TYPE + kind, **fields}).encode()


def add_image(archive: tarfile.TarFile, version: str, architecture: str, root: Path) -> Document:
    """Returns the descriptor of the image's manifest."""
    layer = build_layer(root)
    platform = {"architecture": architecture, "os": "linux"}
    config = {
        **platform,
        "rootfs": {"type": "layers", "diff_ids": [digest_of(layer)]},
        "history": [{"created_by": "packaging/image.py"}],
        "config": {
            # Kubernetes can check runAsNonRoot only for a numeric user.
            "User": f"{USER_ID}:{USER_ID}",
            "Env": ["PATH=/usr/local/bin"],
            "Entrypoint": ["logdrive"],
            "Cmd": ["receive", "--listen", "0.0.0.0:9092", "--dir", f"/{DATA}"],
            "ExposedPorts": {"9092/tcp": {}},
            "Volumes": {f"/{DATA}": {}},
            "Labels": {"org.opencontainers.image.version": version},
        },
    }
    manifest = encode(
        "manifest.v1+json",
        config=add_blob(archive, "config.v1+json", json.dumps(config).encode()),
        layers=[add_blob(archive, "layer.v1.tar+gzip", gzip.compress(layer, 6, mtime=0))],
    )
    return {**add_blob(archive, "manifest.v1+json", manifest), "platform": platform}


def main() -> None:
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    output, version, *arguments = sys.argv[1:]
    roots = {}
    for argument in arguments:
        architecture, _, directory = argument.partition("=")
        if architecture not in ("amd64", "arm64") or not Path(directory, COMMAND).is_file():
            sys.exit(f"{argument}: expected amd64= or arm64= and a directory with {COMMAND}")
        roots[architecture] = Path(directory)
    with tarfile.open(output, "w") as archive:
        images = [add_image(archive, version, name, root) for name, root in sorted(roots.items())]
        index = add_blob(archive, "index.v1+json", encode("index.v1+json", manifests=images))
        index["annotations"] = {"org.opencontainers.image.ref.name": version}
        add_file(archive, "index.json", encode("index.v1+json", manifests=[index]))
        add_file(archive, "oci-layout", b'{"imageLayoutVersion": "1.0.0"}')


if __name__ == "__main__":
    main()
