#!/usr/bin/env bash
# `make demo-control`: finds a noisy statement, limits it, raises one logger's level, kills the
# process and reads its last DEBUG records.
# Usage: control.sh DIRECTORY_WITH_BINARIES
set -euo pipefail
built=$(cd "$1" && pwd)
PATH=$built:$built/examples:$PATH
work=$(mktemp -d)
cd "$work"

export LOGDRIVE_URL="file://$work/shop.log?name=shop&level=info&recorder=debug&ring.dir=$work/rings"
shop &
service=$!
disown
trap 'kill -9 $service 2>/dev/null || true; rm -rf "$work"' EXIT

# Prints a title and a command, and runs the command.
step() {
    printf '\n# %s\n$ %s\n' "$1" "$2"
    eval "$2"
}

sleep 2.5
step "Which statement fills the log?" "logdrive sites shop --dir rings"
step "Limit every statement to 10 records a second." "logdrive level shop --rate-max 10/s --dir rings"
step "See DEBUG records of one logger, for a minute." "logdrive level shop db=debug --for 1m --dir rings"
sleep 1.5
step "The log has the changes, the suppressed counts and the queries." \
    "grep -E 'logdrive: set|suppressed|DEBUG' shop.log | sed -n '1,8p'"
step "Kill the process." "kill -9 $service"
while kill -0 $service 2>/dev/null; do sleep 0.1; done
step "The next process, or drain, recovers the flight recorder." \
    "logdrive drain rings --to file://$work/shop.log --set ring.dir=$work/drain"
step "These were its last DEBUG records." "grep -E 'flight_recorder|crashed_pid' shop.log | tail -n 4"
grep -q 'DEBUG parsing order .*flight_recorder=crash' shop.log
grep -q 'DEBUG commit of order' shop.log
grep -q 'site.rate_max suppressed' shop.log
