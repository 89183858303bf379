#!/bin/sh
# Usage: install-stripped.sh SOURCE DESTINATION
# Installs an executable or shared library stripped. Its symbols and debug information go into
# .debug/ beside it, where gdb, perf and valgrind look for them. OBJCOPY names a cross tool.
set -eu
objcopy=${OBJCOPY:-objcopy}
debug=$(dirname "$2")/.debug/$(basename "$2").debug
mkdir -p "$(dirname "$debug")"
"$objcopy" --only-keep-debug "$1" "$debug"
chmod 644 "$debug"
# Renamed into place, because running programs may have the old file mapped.
"$objcopy" --strip-all --add-gnu-debuglink="$debug" "$1" "$2.new"
chmod 755 "$2.new"
mv "$2.new" "$2"
