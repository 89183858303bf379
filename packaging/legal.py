"""Writes the third-party notices of one package, and fits its SBOM to what is linked.

Usage: legal.py SBOM OUTPUT_DIRECTORY TARGET MANIFEST CARGO_TREE_ARGUMENT...

cargo-cyclonedx resolves features for a whole workspace, so its SBOM lists crates that a library
does not link. The notices are the crates' own files, because ring and zstd-sys keep licences of
vendored C code that their manifests do not point to.
"""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import ziglang

Json = dict[str, Any]
Crate = tuple[str, str]

NOTICE_FILE = re.compile(r"(licen[cs]e|unlicense|notice|copyright)(?!.*\.rs$)", re.IGNORECASE)


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked"], text=True)


def linked_crates(target: str, manifest: str, selection: list[str]) -> set[Crate]:
    tree = cargo(
        "tree", f"--manifest-path={manifest}", f"--target={target}", "--edges=normal,no-proc-macro",
        "--prefix=none", *selection,
    )
    return set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))


def notice_texts(package: Json) -> list[str]:
    root = Path(package["manifest_path"]).parent
    files = sorted(path for path in root.rglob("*") if NOTICE_FILE.match(path.name) and path.is_file())
    # Only at the top: zstd's own COPYING is the GPL, the half of its dual licence that we do not use.
    files += root.glob("COPYING*")
    if files:
        return [path.read_text(encoding="utf-8", errors="replace").strip() for path in files]
    # The only licence here that needs no copyright line from the crate.
    if "Apache-2.0" in re.split(" OR |/", package["license"] or ""):
        return ["Licensed under the Apache License, Version 2.0: see LICENSE-APACHE."]
    sys.exit(f"legal.py: {package['name']} {package['version']} has no licence file")


def notices(manifest: str, crates: set[Crate]) -> str:
    metadata = json.loads(cargo("metadata", f"--manifest-path={manifest}", "--format-version=1", "--all-features"))
    users: dict[str, list[str]] = {}
    for package in metadata["packages"]:
        if package["source"] and (package["name"], package["version"]) in crates:
            for text in dict.fromkeys(notice_texts(package)):
                users.setdefault(text, []).append(f"{package['name']} {package['version']} ({package['license']})")
    rule = "=" * 79
    return "".join("\n".join([rule, *names, rule, "", text, "", ""]) for text, names in users.items())


def narrowed(sbom: Json, crates: set[Crate]) -> Json:
    root = sbom["metadata"]["component"]
    components = [each for each in sbom["components"] if (each["name"], each["version"]) in crates]
    missing = crates - {(each["name"], each["version"]) for each in [root, *components]}
    if missing:
        sys.exit(f"legal.py: the SBOM lacks {sorted(missing)}")
    kept = {each["bom-ref"] for each in [root, *components]}
    dependencies = [
        {"ref": each["ref"], "dependsOn": [ref for ref in each.get("dependsOn", []) if ref in kept]}
        for each in sbom["dependencies"]
        if each["ref"] in kept
    ]
    return {**sbom, "components": components, "dependencies": dependencies}


def version_in(text: str) -> str:
    return re.findall(r"\d+\.\d+\.\d+", text)[0]


def add_runtimes(sbom: Json, target: str) -> None:
    """Adds what the toolchain links in, which cargo does not know."""
    root = sbom["metadata"]["component"]
    zig = Path(ziglang.__path__[0])
    rustc = subprocess.check_output(["rustc", "--version"], text=True)
    # Zig takes its libunwind from the same LLVM release as its clang.
    clang = subprocess.check_output([zig / "zig", "cc", "--version"], text=True)
    runtimes = [("rust-std", rustc, "MIT OR Apache-2.0"), ("llvm-libunwind", clang, "Apache-2.0 WITH LLVM-exception")]
    # The libraries use the system's musl.
    if target.endswith("-musl") and root["type"] == "application":
        runtimes.append(("musl", (zig / "lib/libc/musl/src/internal/version.h").read_text(encoding="utf-8"), "MIT"))
    direct = next(each for each in sbom["dependencies"] if each["ref"] == root["bom-ref"])
    for name, banner, licence in runtimes:
        version = version_in(banner)
        purl = f"pkg:generic/{name}@{version}"
        sbom["components"].append({
            "type": "library", "bom-ref": purl, "name": name, "version": version, "scope": "required",
            "licenses": [{"expression": licence}], "purl": purl,
        })
        direct["dependsOn"].append(purl)


def main() -> None:
    sbom, output, target, manifest, *selection = sys.argv[1:]
    crates = linked_crates(target, manifest, selection)
    document = narrowed(json.loads(Path(sbom).read_text(encoding="utf-8")), crates)
    add_runtimes(document, target)
    # The command's files have the name of its binary.
    name = document["metadata"]["component"]["name"].removesuffix("-cli")
    Path(output, f"{name}.cdx.json").write_text(json.dumps(document, indent=2), encoding="utf-8")
    Path(output, f"NOTICES-{name}.txt").write_text(notices(manifest, crates), encoding="utf-8")


if __name__ == "__main__":
    main()
