#!/usr/bin/env bash
# Usage: zig-cc.sh OBJCOPY ZIG_TARGET ARGUMENT...
# The release's C compiler and linker. Gives every executable and shared library a GNU build ID.
set -euo pipefail
objcopy=$1 cc=(cargo-zigbuild zig cc -- -target "$2")
kind=executable output='' previous=''
for argument in "${@:3}"; do
    # Zig would remove the symbol table too, which the debug archive needs.
    [ "$argument" = -Wl,--strip-debug ] || cc+=("$argument")
    case $argument in -c | -E) kind=object ;; -shared) kind=shared ;; esac
    [ "$previous" != -o ] || output=$argument
    previous=$argument
done
[ "$kind" != object ] || exec "${cc[@]}"
[ "$kind" != executable ] || exec "${cc[@]}" -Wl,--build-id=sha1

# Zig 0.13 ignores --build-id for shared libraries, so link an empty note and write the hash into it.
"${cc[@]}" "$(dirname "$0")/build-id.s"
note=$(readelf --sections --wide "$output" | grep -oP '\.note\.build-id +NOTE +\w+ \K\w+')
hash=$(sha1sum <"$output" | cut -c-40)
basenc --base16 --decode <<<"${hash^^}" |
    dd of="$output" bs=1 seek=$((16#$note + 16)) conv=notrunc status=none
"$objcopy" --rename-section .note.build-id=.note.gnu.build-id "$output"
