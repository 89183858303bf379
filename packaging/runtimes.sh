# What the packages are tested on: each platform's C library, and the interpreters that can be had
# for it. Sourced after toolchain.sh. Everything is unpacked under $tools; nothing is installed.

# Usage: unpack_debian DIRECTORY RELEASE ARCHITECTURE PACKAGE...
unpack_debian() {
    local state=$1/.apt deb
    mkdir -p "$state"/{lists/partial,cache,debs}
    local mirror keys=/usr/share/keyrings/debian-archive-keyring.gpg
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Release: bookworm' | sed -n 1p)
    echo "deb [signed-by=$keys] $mirror $2 main" >"$state/sources.list"

    local options=(-qq -o "APT::Architecture=$3" -o "APT::Architectures=$3" -o APT::Sandbox::User=root
        -o "Dir::Etc::SourceList=$state/sources.list" -o Dir::Etc::SourceParts=/dev/null
        -o "Dir::State::Lists=$state/lists" -o "Dir::Cache=$state/cache" -o Dir::State::Status=/dev/null)
    apt-get "${options[@]}" update
    (cd "$state/debs" && apt-get "${options[@]}" download "${@:4}")
    for deb in "$state"/debs/*.deb; do dpkg-deb --extract "$deb" "$1"; done
    rm -r "$state"
}

# Usage: launcher FILE WORD...
launcher() {
    printf '#!/bin/sh\nexec %s "$@"\n' "${*:2}" >"$1"
    chmod +x "$1"
}

# Usage: install_runtimes TARGET
# Writes these launchers into $tools/runtimes/TARGET/bin:
#   run-static PROGRAM    run-dynamic PROGRAM    cc    python and java, where they exist
install_runtimes() {
    local processor=${1%%-*} root=$tools/runtimes/$1 bin=$tools/runtimes/$1/bin.new
    local emulator=() debian=amd64 conda=linux-64
    [ ! -d "$root/bin" ] || return 0
    rm -rf "$root"
    mkdir -p "$bin"
    if [ "$processor" = aarch64 ]; then emulator=(qemu-aarch64) debian=arm64 conda=linux-aarch64; fi
    launcher "$bin/run-static" "${emulator[@]}"
    launcher "$bin/cc" "$tools/python/bin/python" -m ziglang cc -target "$(zig_target "$1")"
    if [[ $1 == *-musl ]]; then
        unpack_debian "$root/musl" bookworm "$debian" musl
        launcher "$bin/run-dynamic" "${emulator[@]}" "$(find "$root/musl" -type f -name libc.so)"
    else
        CONDA_OVERRIDE_GLIBC=$glibc_floor micromamba create --quiet --yes --prefix "$root/conda" \
            --channel conda-forge --platform "$conda" --no-pyc "sysroot_$conda=$glibc_floor" python=3.15
        local libc=$root/conda/$processor-conda-linux-gnu/sysroot/lib64
        local run=("${emulator[@]}" "$libc/ld-$glibc_floor.so" --inhibit-cache --library-path "$libc")
        launcher "$bin/run-dynamic" "${run[@]}"
        launcher "$bin/python" "${run[@]}" "$root/conda/bin/python3"
        if [ "$processor" = aarch64 ]; then
            # Debian 12 has no Java 25.
            unpack_debian "$root/jvm" trixie arm64 openjdk-25-jre-headless libc6 libgcc-s1 libstdc++6 zlib1g
            ln -s usr/lib "$root/jvm/lib"
            # The links to its settings would lead to the host's /etc.
            find "$root/jvm" -lname '/etc/*' -exec sh -c 'ln -sfn "$1$(readlink "$2")" "$2"' sh "$root/jvm" {} \;
            launcher "$bin/java" "${emulator[@]}" -L "$root/jvm" "$root"/jvm/usr/lib/jvm/java-25-*/bin/java
        else
            launcher "$bin/java" "$(command -v java)"
        fi
    fi
    mv "$bin" "$root/bin"
}
