#!/usr/bin/env bash
# A platform's packages are complete, and their binaries are stripped and need only its C library.
checkout=$(cd "$(dirname "$0")/../../.." && pwd -P)
. "$(dirname "$0")/../person"

processor=${platform%%-*}
machine=X86-64 debian=amd64
[ "$processor" = x86_64 ] || machine=AArch64 debian=arm64
wheel=manylinux jni=linux-$processor allowed='lib(c|m|dl|rt|util|pthread)\.so\.[0-9]|ld-linux.*'
[[ $platform != *-musl ]] || wheel=musllinux jni=linux-musl-$processor allowed='libc\.so'

refuse() {
    echo "$*" >&2
    exit 1
}

build_id() {
    readelf --notes "$1" 2>/dev/null | sed -n 's/.*Build ID: //p'
}

check_paths() {
    local paths=(-e "${CARGO_HOME:-$HOME/.cargo}/registry/" -e /logdrive/rust- -e /package-tools/)
    # The name that the build gives to the checkout.
    [ "$checkout" = /logdrive ] || paths+=(-e "$checkout/src/")
    if grep -aoF "${paths[@]}" "$1" | sort -u | grep .; then
        refuse "$1 contains those paths of the build machine"
    fi
}

check_binary() {
    local needed newest
    [[ $(build_id "$1") == *[1-9a-f]* ]] || refuse "$1 has no build ID"
    check_paths "$1"
    [[ $(readelf --file-header "$1") == *"$machine"* ]] || refuse "$1 is not for $machine"
    [[ ! $(readelf --sections --wide "$1") =~ \.symtab|\.debug_info ]] || refuse "$1 is not stripped"
    needed=$(readelf --dynamic "$1" | sed -n 's/.*NEEDED.*\[\(.*\)\]/\1/p')
    if [ -n "$needed" ] && grep -Evx "$allowed" <<<"$needed"; then refuse "$1 needs those libraries"; fi
    newest=$({ readelf --version-info "$1" | grep -oP 'GLIBC_\K[0-9.]+' || true; echo "$GLIBC_FLOOR"; } | sort -V | tail -1)
    [ "$newest" = "$GLIBC_FLOOR" ] || refuse "$1 needs glibc $newest"
}

# No test loads the musl wheel or JNI library, so musl's dynamic linker resolves their symbols here.
check_library() {
    check_binary "$1"
    [[ $platform == *-musl ]] || return 0
    "$RUNTIME/run-dynamic" --list "$work/$1" >linked 2>&1 || true
    grep -q 'libc.so =>' linked || refuse "$1: $(cat linked)"
    if grep Error linked | grep -Ev ': _?Py\w+: symbol not found'; then refuse "$1 does not load"; fi
}

check_legal() {
    local text
    for text in 'The logdrive developers' 'Meta Platforms' 'Brian Smith' '"bomFormat": "CycloneDX"' \
        pkg:generic/rust-std@ pkg:generic/llvm-libunwind@; do
        grep -rqF "$text" "$1" || refuse "$1 has no licence, notice or SBOM with '$text'"
    done
}

check_binary logdrive/bin/logdrive
check_library logdrive/lib/liblogdrive.so
check_paths logdrive/lib/liblogdrive.a
[[ $(readelf --sections --wide logdrive/lib/liblogdrive.a) != *.debug_info* ]] || refuse "liblogdrive.a has DWARF"
check_legal logdrive/share/doc
diff <(readelf --syms --wide logdrive/lib/liblogdrive.a | awk '$5 ~ /GLOBAL|WEAK/ && $7 != "UND" { print $8 }' | sort) \
    <(readelf --dyn-syms --wide logdrive/lib/liblogdrive.so | awk '$8 ~ /^logdrive_/ { print $8 }' | sort)
tar -xzf "$packages"/logdrive-*-"$platform"-debug.tar.gz -C logdrive --strip-components 1
for symbols in logdrive/{bin,lib}/.debug/*; do
    [[ $(readelf --sections "$symbols" 2>/dev/null) == *.symtab* ]] || refuse "$symbols has no symbols"
    [[ $(readelf --sections "$symbols" 2>/dev/null) != *.debug_info* ]] || refuse "$symbols has DWARF"
    binary=${symbols/.debug\//}
    [ "$(build_id "$symbols")" = "$(build_id "${binary%.debug}")" ] || refuse "$symbols has another build ID"
done

unzip -q "$packages"/logdrive-*-"$wheel"*_"$processor".whl -d wheel
check_library wheel/logdrive/_native.abi3*.so
check_legal wheel/logdrive-*.dist-info

unzip -q "$packages"/logdrive_cli-*-py3-none-"$wheel"*_"$processor".whl -d command-wheel
cmp command-wheel/*.data/scripts/logdrive logdrive/bin/logdrive
cmp command-wheel/*.dist-info/sboms/logdrive.cdx.json logdrive/share/doc/logdrive/logdrive.cdx.json
diff -r command-wheel/*.data/data/share/doc/logdrive/docs logdrive/share/doc/logdrive/docs
check_legal command-wheel/*.dist-info

unzip -q "$packages"/logdrive-*[0-9].jar -d jar
check_library "jar/META-INF/native/$jni/liblogdrive_jni.so"
check_legal jar/META-INF

if [[ $platform == *-musl ]]; then
    [[ ! $(readelf --program-headers --dynamic logdrive/bin/logdrive) =~ INTERP|NEEDED ]] ||
        refuse "the musl command is not static"
    [[ $(readelf --file-header logdrive/bin/logdrive) =~ Type:\ +DYN ]] || refuse "the musl command is not PIE"
    grep -qF pkg:generic/musl@ logdrive/share/doc/logdrive/logdrive.cdx.json || refuse "the SBOM lacks musl"
else
    dpkg-deb --raw-extract "$packages"/logdrive_*_"$debian".deb deb
    (cd deb && md5sum --check --quiet DEBIAN/md5sums)
    [[ $(sed -n '/^Description:/{n;p}' deb/DEBIAN/control) == ' logdrive '* ]] || refuse "the synopsis is split"
    grep -q '^Copyright: ' deb/usr/share/doc/logdrive/copyright || refuse "the .deb names no copyright holder"
    cmp deb/usr/bin/logdrive logdrive/bin/logdrive
    for page in CHANGELOG.md docs bindings; do diff -r {deb/usr,logdrive}/share/doc/logdrive/$page; done
    check_legal deb/usr/share/doc
fi

# An archive leaves the directories of a prefix as they are, and its script removes all its files.
mkdir -p used/{tools,prefix/share}
chmod 700 used/prefix/share
ln -s ../tools used/prefix/bin
for archive in "$packages"/logdrive-*-"$platform"{,-debug}.tar.gz; do
    tar -xzf "$archive" --strip-components 1 -C used/prefix
done
[ -x used/tools/logdrive ] || refuse "the archive replaces a symbolic link"
[ "$(stat -c %a used/prefix/share)" = 700 ] || refuse "the archive changes a directory's mode"
[ -f used/prefix/share/doc/logdrive/examples/integrations/prometheus/alarms.yml ] || refuse "the alerts are missing"
used/prefix/share/logdrive/uninstall.sh used/prefix
if find used -type f -o -name '*logdrive*' | grep .; then refuse "uninstall.sh leaves those files"; fi
