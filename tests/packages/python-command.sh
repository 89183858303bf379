#!/usr/bin/env bash
# A Python user with only pip: tests the destination, makes a running service verbose, and delivers
# what the service has left after a kill.
. "$(dirname "$0")/person"

python3 -m venv environment
pip=(environment/bin/pip --quiet --disable-pip-version-check)
"${pip[@]}" install --no-index --find-links "$packages" --only-binary :all: logdrive logdrive-cli
PATH=$work/environment/bin:$PATH
hash -r
[ "$(command -v logdrive)" = "$work/environment/bin/logdrive" ]
[ -f environment/share/doc/logdrive/docs/configuration.md ]

export LOGDRIVE_URL="receivers://$address/app?name=shop&state.dir=$work/state&ring.dir=$work/rings"
logdrive doctor --send | tee diagnosis
grep -q 'the test record was acknowledged' diagnosis

cat >shop.py <<'PYTHON'
import logging
import os
import signal
import sys

import logdrive

logdrive.follow()
logging.basicConfig(level="INFO", stream=sys.stdout, format="%(message)s")
log = logging.getLogger("orders")

for request in sys.stdin:
    if request == "crash\n":
        for _ in range(100):
            log.info("before the kill")
        os.kill(os.getpid(), signal.SIGKILL)
    log.debug("details of %s", request.strip())
    log.info("served %s", request.strip())
PYTHON
mkfifo requests
python shop.py <requests >console &
service=$!
exec {requests}>requests

# Usage: serve REQUEST
# Waits until the receiver has the last record of the request.
serve() {
    echo "$1" >&"$requests"
    for _ in $(seq 600); do
        if has_count 1 "served $1" 2>/dev/null; then return; fi
        sleep 0.1
    done
    has_count 1 "served $1"
}

serve first
logdrive level shop orders=debug --for 5m --dir rings
serve second
has_count 0 'details of first'
has_count 1 'details of second'

# The receiver is stopped, so the service cannot deliver its last records.
kill -STOP "$receiver"
echo crash >&"$requests"
status=0
wait "$service" || status=$?
[ "$status" -eq 137 ]
kill -CONT "$receiver"
logdrive drain state --name shop --deadline 60s
has_count 100 'before the kill'
logdrive verify received

# Each wheel works without the other.
"${pip[@]}" uninstall --yes logdrive
environment/bin/logdrive --version
"${pip[@]}" install --no-index --find-links "$packages" --only-binary :all: logdrive
"${pip[@]}" uninstall --yes logdrive-cli
[ ! -e environment/bin/logdrive ]
python -c 'import logdrive._native'
