#!/bin/sh
# Usage: uninstall.sh PREFIX
# Removes what `make install`, bindings/c/install.sh and the release's archives have put below a
# prefix, from any release. It leaves all records, and the folders that other software shares.
set -eu
prefix=${1:?usage: uninstall.sh PREFIX}
[ -d "$prefix" ] || { echo "uninstall.sh: $prefix is not a directory; check PREFIX" >&2 && exit 1; }
cd "$prefix"

removed=0
for path in bin/logdrive bin/.debug/logdrive.debug \
    lib/liblogdrive.a lib/liblogdrive.so lib/liblogdrive.so.* lib/.debug/liblogdrive.so.*.debug \
    lib/pkgconfig/logdrive.pc \
    include/logdrive.h include/logdrive.hpp include/logdrive_*.h include/logdrive_*.hpp include/logdrive \
    share/cmake/logdrive share/doc/logdrive share/logdrive/tsan.supp share/logdrive/uninstall.sh \
    share/man/man1/logdrive.1 share/man/man1/logdrive-*.1 share/bash-completion/completions/logdrive \
    share/fish/vendor_completions.d/logdrive.fish share/zsh/site-functions/_logdrive; do
    if [ -e "$path" ] || [ -L "$path" ]; then
        rm -rf "$path"
        removed=$((removed + 1))
    fi
done
rmdir bin/.debug lib/.debug share/logdrive 2>/dev/null || true

if [ "$removed" -eq 0 ]; then
    echo "logdrive is not installed below $prefix"
else
    echo "removed logdrive from $prefix"
fi
