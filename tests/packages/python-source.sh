#!/usr/bin/env bash
# A Python user for whose platform there is no wheel: pip builds the source package, which has only a
# part of the workspace.
. "$(dirname "$0")/person"
PATH=$PATH:$path_with_rust

python3 -m venv environment
# Unoptimised, because that takes a fraction of the time.
MATURIN_PEP517_ARGS='--profile dev' environment/bin/pip install --quiet --disable-pip-version-check \
    --no-cache-dir "$packages"/logdrive-*[0-9].tar.gz
environment/bin/python - "$(url source)" <<'PYTHON'
import sys

import logdrive

log = logdrive.Client(sys.argv[1], fail_fast=True)
assert log.info("built from source")
assert log.close(60)
PYTHON
has_count 1 'built from source'
