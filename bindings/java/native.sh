#!/bin/sh
# Builds liblogdrive_jni.so and puts it, stripped, where Maven packs it into the jar. Maven calls
# this; $1 is Maven's folder of classes. JNI_LIBRARY names a library that is built already.
# FEATURES=zookeeper adds ZooKeeper discovery.
set -eu
cd "$(dirname "$0")"
repository=$(cd ../.. && pwd)
locked=
if [ -n "${CI:-}" ]; then locked=--locked; fi
built=${JNI_LIBRARY:-}
if [ -z "$built" ]; then
    # rustc builds shared libraries for musl only with this flag.
    case $(rustc --print host-tuple) in
    *-musl) export RUSTFLAGS="${RUSTFLAGS:-} -Ctarget-feature=-crt-static" ;;
    esac
    cargo build --manifest-path "$repository/Cargo.toml" --release $locked -p logdrive-java --features "${FEATURES:-}"
    built=${CARGO_TARGET_DIR:-$repository/target}/release/liblogdrive_jni.so
fi
# As NativeLibrary.platform() names it.
system=linux-musl
if readelf -d "$built" | grep -qF '[libc.so.6]'; then system=linux; fi
folder=$1/META-INF/native/$system-$(uname -m)
mkdir -p "$folder"
strip -o "$folder/liblogdrive_jni.so" "$built"
cp "$repository"/LICENSE* "$1/META-INF/"
