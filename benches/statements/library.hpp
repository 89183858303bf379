// What driver.cpp, trace.cpp and load.cpp need from a logging library. Each with_*.cpp implements it.
#pragma once

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <iterator>
#include <string>

#include "sites.h"

constexpr const char *logger_names[] = {"load", "db", "http", "auth", "cache"};
constexpr unsigned logger_count = std::size(logger_names);

struct totals {
  std::uint64_t refused;
  std::uint64_t wire_bytes;
};

// The target is a URL for logdrive, and a file for a peer. The context is `plain`, or:
//
//   named     loggers whose lines show their names
//   accented  the same, with an é in each name
//   scoped    a scope of three fields
//   usual     named loggers and that scope, in a line with padded columns
void open_log(const char *target, const std::string &context);

inline std::string logger_name(unsigned at, const std::string &context) {
  return std::string(context == "accented" ? "café." : "") + logger_names[at];
}

// Waits until all accepted records are written, and exits if one was dropped.
totals flush_log();

inline void require(bool is_met, const std::string &problem) {
  if (is_met) return;
  std::fprintf(stderr, "%s\n", problem.c_str());
  std::exit(1);
}

// A refused call is cheaper than an accepted one, and would distort the figures.
inline void flush_without_loss() { require(flush_log().refused == 0, "calls were refused"); }

// Makes the first calls, which register the statements and allocate the thread's queue.
inline void warm_up(unsigned calls) {
  for (unsigned number = 0; number < calls; ++number) {
    sites.table[number % sites.count](number);
    if (number % 1000 == 999) flush_without_loss();
  }
}
