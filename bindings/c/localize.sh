#!/bin/sh
# Usage: localize.sh INPUT.a OUTPUT.a
# Rewrites cargo's static library as one object whose only global symbols are logdrive_*. Otherwise
# its zstd, ring and Rust runtime would replace the application's own, or collide with them.
# LD, OBJCOPY and AR name cross tools.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

readelf --syms --wide "$1" |
    awk '$5 == "GLOBAL" && $7 != "UND" && $8 ~ /^logdrive_/ { print $8 }' >"$work/api"
[ -s "$work/api" ] || { echo "localize.sh: $1 defines no logdrive_* symbol" >&2 && exit 1; }
# shellcheck disable=SC2046
"${LD:-ld}" -r --gc-sections --strip-debug $(sed 's/^/--undefined=/' "$work/api") "$1" -o "$work/linked.o"
# A linker keeps one section group of each name, so another Rust library's would displace ours.
# Embedded bitcode is large and still has the global names.
# lld has kept the debug information, in which GNU ld reports errors.
"${OBJCOPY:-objcopy}" --keep-global-symbols="$work/api" --strip-debug --remove-section=.group \
    --remove-section=.llvmbc --remove-section=.llvmcmd "$work/linked.o" "$work/logdrive.o"
"${AR:-ar}" rcsD "$work/liblogdrive.a" "$work/logdrive.o"
install -m 644 "$work/liblogdrive.a" "$2"
