# The cross toolchain of the release, sourced after .ci/common.sh. Zig is the C compiler and linker:
# it links against a chosen glibc version or musl, and brings an unwinder in place of libgcc_s.

all_platforms=({x86_64,aarch64}-unknown-linux-{gnu,musl})
glibc_floor=2.17
tools=$target_dir/package-tools
zig_cc=$PWD/packaging/zig-cc.sh
rust=1.96.0
# Outside the checkout: otherwise cargo gives the standard library's sources another path in the
# Python workspace than in ours, and each build invalidates the other's dependencies.
sysroot=${XDG_CACHE_HOME:-$HOME/.cache}/logdrive/rust-$rust
llvm=$sysroot/lib/rustlib/x86_64-unknown-linux-gnu/bin
binutils=("LD=$llvm/gcc-ld/ld.lld" "OBJCOPY=$llvm/llvm-objcopy" "AR=$llvm/llvm-ar")

# Installs the pinned tools, unless they are there.
install_toolchain() {
    [ -x "$sysroot/bin/rustc" ] ||
        micromamba create --quiet --yes --prefix "$sysroot" --channel conda-forge --no-deps \
            {rust,rust-src,rust-std-x86_64-unknown-linux-gnu}="$rust"
    [ -x "$tools/python/bin/python" ] || python3 -m venv "$tools/python"
    "$tools/python/bin/pip" install --quiet --disable-pip-version-check ziglang==0.13.0 \
        cargo-zigbuild==0.24.1 wheel==0.48.0 "maturin==$(sed -n 's/^maturin=//p' .ci/python.sh)"
    export PATH=$sysroot/bin:$tools/python/bin:$tools/bin:$PATH
    # Unoptimised, because they take longer to build than to run.
    cargo install --quiet --locked --debug --root "$tools" cargo-cyclonedx@0.5.10 cargo-deb@3.8.0
}

zig_target() {
    if [[ $1 == *-musl ]]; then echo "${1/-unknown/}"; else echo "${1/-unknown/}.$glibc_floor"; fi
}

# Usage: use_platform TARGET
# Points cargo and maturin at the toolchain. Both see one environment, so they share dependencies.
use_platform() {
    local variable=${1//-/_} cc=$tools/cc/$1
    mkdir -p "$tools/cc"
    printf '#!/bin/sh\nexec "%s" "%s" %s "$@"\n' "$zig_cc" "$llvm/llvm-objcopy" "$(zig_target "$1")" \
        >"$cc.new"
    chmod +x "$cc.new"
    mv "$cc.new" "$cc"
    # Cargo locks its directory: with one per C library, two platforms can be built at a time.
    export CARGO_TARGET_DIR=$target_dir/platforms/${1##*-} CARGO_BUILD_TARGET=$1
    export "CC_$variable=$cc" "CARGO_TARGET_${variable^^}_LINKER=$cc"
    # conda-forge has no standard library for these targets, so it is built from source.
    export RUSTC_BOOTSTRAP=1 CARGO_UNSTABLE_BUILD_STD=std,panic_unwind
    local rustflags=() cflags=() map
    # Without this, rustc refuses to build shared libraries for musl.
    [[ $1 != *-musl ]] || rustflags=(-C target-feature=-crt-static)
    # Keeps this machine's paths out of panic messages and debug information. The last match applies.
    for map in "$(pwd -P)=/logdrive" "$target_dir=/target" "$(realpath "$tools/python")=/python" \
        "${CARGO_HOME:-$HOME/.cargo}=/cargo" "$sysroot=/rust"; do
        rustflags+=("--remap-path-prefix=$map")
        cflags+=("-ffile-prefix-map=$map")
    done
    local flags=CARGO_TARGET_${variable^^}_RUSTFLAGS
    export "$flags=${rustflags[*]} ${!flags:-}" "CFLAGS_$variable=${cflags[*]}"
    built=$CARGO_TARGET_DIR/$1/dist
}
