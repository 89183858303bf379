#!/usr/bin/env bash
# The jar on the platform: a record, and recovery.
if [ ! -e "$RUNTIME/java" ]; then
    echo "NOT RUN: the jar on $2, because Debian and conda-forge have no JVM for musl"
    [[ $2 == *-musl ]]
    exit
fi
sources=$(cd "$(dirname "$0")" && pwd)
. "$(dirname "$0")/../person"

jar=$(echo "$packages"/logdrive-*[0-9].jar)
javac --release 25 -cp "$jar" -d classes "$sources/Service.java"
java=("$RUNTIME/java" -Xint -XX:+UseSerialGC -cp "$jar:classes" Service "$(url java)")
run_service() {
    if [ "$1" = crash ]; then
        mkfifo logged
        "${java[@]}" crash >logged &
        read -r _ <logged
        kill -KILL $!
        wait $!
    else
        "${java[@]}" "$1"
    fi
}

run_service hello
recovers run_service
has_count 1 'hello from Java'
logdrive verify received
