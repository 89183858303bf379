#!/bin/sh
# Usage: install-stripped.sh SOURCE DESTINATION
# Installs an executable or shared library stripped. Its symbols and debug information go into
# .debug/ beside it, where gdb, perf and valgrind look for them. OBJCOPY names a cross tool.
# Without objcopy, as on macOS, the file keeps its symbols.
set -eu
objcopy=${OBJCOPY:-objcopy}
debug=$(dirname "$2")/.debug/$(basename "$2").debug

# A Mac may have GNU objcopy from a package manager, which damages its executables.
if [ -n "${OBJCOPY:-}" ] || { [ "$(uname)" != Darwin ] && command -v objcopy >/dev/null; }; then
    mkdir -p "$(dirname "$debug")"
    "$objcopy" --only-keep-debug "$1" "$debug"
    chmod 644 "$debug"
    "$objcopy" --strip-all --add-gnu-debuglink="$debug" "$1" "$2.new"
else
    mkdir -p "$(dirname "$2")"
    cp "$1" "$2.new"
fi

# Renamed into place, because running programs may have the old file mapped.
chmod 755 "$2.new"
mv "$2.new" "$2"
