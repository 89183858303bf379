#!/usr/bin/env bash
# The wheel on the platform: a record, recovery and fork.
if [ ! -e "$RUNTIME/python" ]; then
    echo "NOT RUN: the wheel for $2, because Debian and conda-forge have no CPython for musl"
    [[ $2 == *-musl ]]
    exit
fi
sources=$(cd "$(dirname "$0")" && pwd)
. "$(dirname "$0")/../person"

python3 -m pip install --quiet --disable-pip-version-check --root-user-action ignore --no-index \
    --find-links "$packages" --only-binary :all: --platform "manylinux2014_${platform%%-*}" --target site logdrive
cp "$sources/service.py" .
service=(env PYTHONPATH=site "$RUNTIME/python" service.py "$(url python)")
"${service[@]}" hello
recovers "${service[@]}"
"${service[@]}" fork
has_count 1 'hello from Python'
has_count 1000 parent
has_count 1000 child
logdrive verify received
