#!/bin/sh
# Times C, C++ and Rust log calls, then the cases of benches/statements, interleaved with Quill.
# Needs micromamba, Python, spdlog and x86-64.
# Arguments go to benches/call.rs, for example: --rounds 11 --threads 1 --format ecs
set -eu
cd "$(dirname "$0")/../.."
out=$PWD/target/compare-quill

[ -d "$out/peer" ] || micromamba create -y -p "$out/peer" --override-channels -c conda-forge quill=7.3.0
bindings/c/install.sh "$out"
g++ -std=c++17 -O3 -DNDEBUG -pthread -isystem "$out/peer/include" benches/compare/quill.cpp -o "$out/quill"
gcc -O3 -I "$out/include" -c bindings/c/benches/calls.c -o "$out/calls.o"
g++ -std=c++17 -O3 -pthread -I "$out/include" benches/compare/native.cpp bindings/c/benches/calls.cpp \
    "$out/calls.o" -L "$out/lib" -llogdrive -Wl,-rpath,"$out/lib" -o "$out/native"
cargo bench --profile release --features cli --bench call -- --beside "$out/native,$out/quill" "$@"
cargo build --release --features cli --bin logdrive --example statements
python3 benches/statements/run.py --prefix "$out" --quill "$out/peer" \
    --rust "${CARGO_TARGET_DIR:-target}/release/examples/libstatements.a" \
    --binary "${CARGO_TARGET_DIR:-target}/release/logdrive"
