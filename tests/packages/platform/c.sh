#!/usr/bin/env bash
# A CMake project on the platform, with each library: the guide's example, recovery and fork.
sources=$(cd "$(dirname "$0")" && pwd)
. "$(dirname "$0")/../person"

cp "$sources/service.c" .
sed -nf "$sources/../c-guide-program.sed" logdrive/share/doc/logdrive/bindings/c/README.md |
    sed "s|\"receivers://[^\"]*|\"$(url shop | sed 's/&/\\&/g')|" >readme.c
grep -qF "$address" readme.c
cat >CMakeLists.txt <<'CMAKE'
cmake_minimum_required(VERSION 4.4)
project(service C)
find_package(logdrive 0.2 REQUIRED)
foreach(program readme service)
  add_executable(${program}-shared ${program}.c)
  target_link_libraries(${program}-shared logdrive::logdrive)
  add_executable(${program}-static ${program}.c)
  # Unlike gcc and clang, zig links no unwinder by default.
  target_link_libraries(${program}-static logdrive::static unwind)
endforeach()
CMAKE
cmake -S . -B build -DCMAKE_PREFIX_PATH="$work/logdrive" -DCMAKE_C_COMPILER="$RUNTIME/cc" \
    -DCMAKE_SYSTEM_NAME=Linux -DCMAKE_BUILD_TYPE=Release >/dev/null
cmake --build build >/dev/null

run_service() {
    "$run" "build/service-$library" "$(url "$library")" "$1"
}

start=$(date +%s)
for library in shared static; do
    run=$RUNTIME/run-dynamic
    [[ $library-$platform != static-*-musl ]] || run=$RUNTIME/run-static
    "$run" "build/readme-$library"
    recovers run_service
    run_service fork
done
has_count 2 'hello from C'
has_count 2000 parent
has_count 2000 child
logdrive verify received

# Timestamps come from the processor's counter.
for time in $(logdrive cat --format line received | cut -d' ' -f1 | sort | sed -n '1p;$p'); do
    seconds=$(date --date "$time" +%s)
    ((start - 1 <= seconds && seconds <= $(date +%s) + 1))
done
