#!/usr/bin/env bash
# Usage: compare.sh CLASS_PATH WORK
# Runs the application in the new directory WORK, and compares our files with Logback's. The class
# path has logdrive and the dependencies in pom.xml.
set -euo pipefail
project=$(cd "$(dirname "$0")" && pwd)
mkdir "$2"
cd "$2"
cp "$project/logback-spring.xml" .
javac -J-XX:TieredStopAtLevel=1 -encoding UTF-8 -proc:none -cp "$1" -d . "$project/shop/Shop.java"
LOGDRIVE_RING_DIR=$PWD/ring java -XX:TieredStopAtLevel=1 -cp ".:$1" shop.Shop --spring.output.ansi.enabled=always --spring.main.banner-mode=off
grep -q '^Caused by: ' text.own
grep -qa $'\e\\[31m' colour.own
grep -q '"stack_trace"' ecs.own
for name in text colour ecs; do
    cmp $name.own $name.log
done
