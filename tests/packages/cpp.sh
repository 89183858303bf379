#!/usr/bin/env bash
# Who comes from spdlog, with CMake: its habits hold.
. "$(dirname "$0")/person"

cat >CMakeLists.txt <<'CMAKE'
cmake_minimum_required(VERSION 4.4)
project(shop CXX)
find_package(logdrive 0.2 REQUIRED)
add_executable(shop shop.cpp)
target_link_libraries(shop logdrive::logdrive)
CMAKE
cat >shop.cpp <<'CPP'
#include <iostream>
#include <logdrive.hpp>

int main(int, char **arguments) {
  auto client = logdrive::client::open(arguments[1]);
  if (!client) {
    std::cerr << client.error() << '\n';
    return 1;
  }
  auto log = client.logger();
  log.info("user {} bought {} for {}", "ada", "a hat", 9.5);
  log.warn("slow request", logdrive::kv("path", "/cart"));
}
CPP
cmake -S . -B build -DCMAKE_PREFIX_PATH="$work/logdrive" >/dev/null
cmake --build build >/dev/null
build/shop "receivers://$address/shop"
arrived 'INFO user ada bought a hat for 9.5' 'WARN slow request path=/cart'
