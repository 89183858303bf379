#!/usr/bin/env bash
# CMake finds the package wherever it is, and the documented libraries complete the archive.
readme=$(cd "$(dirname "$0")/../../.." && pwd)/bindings/c/README.md
. "$(dirname "$0")/../person"

processor=${platform%%-*} other=aarch64
[ "$processor" = x86_64 ] || other=x86_64

mkdir project sysroot
cat >project/CMakeLists.txt <<'CMAKE'
cmake_minimum_required(VERSION 4.4)
project(finding C)
find_package(logdrive ${wanted} REQUIRED)
get_target_property(headers logdrive::logdrive INTERFACE_INCLUDE_DIRECTORIES)
get_target_property(library logdrive::logdrive IMPORTED_LOCATION)
message(STATUS "found ${headers} ${library}")
CMAKE

# Usage: configure PREFIX VERSION [PROCESSOR]
# Cross-compiles with an empty sysroot. One build directory shows paths that stay in the cache.
configure() {
    rm -f build/CMakeFiles/*/CMakeSystem.cmake
    cmake -S project -B build -DCMAKE_C_COMPILER="$RUNTIME/cc" -DCMAKE_SYSTEM_NAME=Linux \
        -DCMAKE_SYSTEM_PROCESSOR="${3:-$processor}" -DCMAKE_FIND_ROOT_PATH="$work/sysroot" \
        -DCMAKE_FIND_ROOT_PATH_MODE_{INCLUDE,LIBRARY,PACKAGE}=ONLY \
        -Dlogdrive_DIR="$work/$1/share/cmake/logdrive" -Dwanted="$2" >configured 2>&1
}

# Usage: finds PREFIX VERSION LIBRARY
finds() {
    configure "$1" "$2" && grep -qFx -- "-- found $work/$1/include $work/$1/$3" configured ||
        { cat configured && return 1; }
}

rejects() {
    ! configure "$@" && grep -q 'considered but not accepted' configured || { cat configured && return 1; }
}

version=0.3.0
IFS=. read -r major minor _ <<<"$version"
next=$major.$((minor + 1))
for wanted in '' 0.1 0.2 0.0.1...99.0 "0.0.1...$version"; do finds logdrive "$wanted" lib/liblogdrive.so; done
for wanted in 0.0 "$next" "0.0.1...<$major.$minor" "$next...99.0"; do rejects logdrive "$wanted"; done
cp -al logdrive 'moved [1]'
finds 'moved [1]' 0.1 lib/liblogdrive.so
rm 'moved [1]'/lib/*.so*
finds 'moved [1]' 0.1 lib/liblogdrive.a
mv 'moved [1]'/lib{,64}
finds 'moved [1]' 0.1 lib64/liblogdrive.a
rejects logdrive 0.1 "$other"

# Usage: completes_archive FLAGS
# Compares symbols with the oldest glibc, because zig links all of its libraries unasked.
completes_archive() {
    local glibc=$RUNTIME/../conda/$processor-conda-linux-gnu/sysroot/lib64 flag libraries
    libraries=("$glibc"/{ld,libc}-"$GLIBC_FLOOR".so "$glibc/../usr/lib64/libc_nonshared.a")
    for flag in $1; do
        [[ $flag != -l* || $flag == *logdrive* ]] || libraries+=("$glibc/lib${flag#-l}-$GLIBC_FLOOR.so")
        [[ $flag != -lpthread ]] || libraries+=("$glibc/../usr/lib64/libpthread_nonshared.a")
    done
    readelf --syms --wide "${libraries[@]}" | awk '$7 != "UND" { sub(/@.*/, "", $8); print $8 }' >defined
    readelf --syms --wide logdrive/lib/liblogdrive.a |
        awk '$5 == "GLOBAL" && $7 == "UND" && $8 !~ /^(_Unwind_|_GLOBAL_OFFSET_TABLE_|__dso_handle)/ { print $8 }' >needed
    grep -q pthread_create needed
    if grep -vFxf defined needed; then echo "'$1' leaves those symbols undefined" && return 1; fi
}

if [[ $platform == *-gnu ]]; then
    flags=$(grep -o -- '-l:liblogdrive\.a[^`]*' "$readme")
    completes_archive "$flags"
    flags=$(PKG_CONFIG_PATH=logdrive/lib/pkgconfig pkg-config --static --libs logdrive)
    completes_archive "$flags"
fi
