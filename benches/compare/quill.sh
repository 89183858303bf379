#!/bin/sh
# Compares logdrive with Quill: the cost of a call, calls from several threads, and throughput.
# Needs micromamba, Python, spdlog and x86-64.
# Arguments go to benches/call.rs, which runs the threads. For example: --rounds 11 --threads 2,8
# CALL_SECONDS is how long benches/statements/timing.py measures.
# PROFILE selects a cargo profile, and BIN a prebuilt command for the receiver.
set -eu
cd "$(dirname "$0")/../.."
out=$PWD/target/compare-quill
profile=${PROFILE:-release}
built=${CARGO_TARGET_DIR:-target}/$profile

[ -d "$out/peer" ] || micromamba create -y -p "$out/peer" --override-channels -c conda-forge quill=7.3.0
bindings/c/install.sh "$out"
g++ -std=c++23 -O3 -DNDEBUG -pthread -isystem "$out/peer/include" benches/compare/quill.cpp -o "$out/quill"
gcc -O3 -I "$out/include" -c bindings/c/benches/calls.c -o "$out/calls.o"
g++ -std=c++23 -O3 -pthread -I "$out/include" benches/compare/native.cpp bindings/c/benches/calls.cpp \
    "$out/calls.o" -L "$out/lib" -llogdrive -Wl,-rpath,"$out/lib" -o "$out/native"
# This also builds the command.
cargo bench --profile "$profile" -p logdrive-cli --bench call -- \
    --beside "$out/native,$out/quill" --threads 4 "$@"
# A static library would otherwise reach thread-local variables as a shared object does.
cargo rustc --profile "$profile" --example statements -- -Crelocation-model=pie
python3 benches/statements/timing.py --prefix "$out" --quill "$out/peer" \
    --rust "$built/examples/libstatements.a" --seconds "${CALL_SECONDS:-180}"
python3 benches/statements/run.py --prefix "$out" --quill "$out/peer" \
    --binary "${BIN:-$built/logdrive}"
