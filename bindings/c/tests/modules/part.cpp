// One C++ file of a generated program. Each copy has its own number in place of NUMBER.
#include "shared.hpp"

#define EXPECT_HERE(level, text) std::printf(level " part_NUMBER.cpp:%d " text "\n", __LINE__)

// The compiler would like to merge the branches, and the linker this function with other files'.
[[gnu::noinline]] static void branch(logdrive::logger log, int round) {
  if (round % 2 == 0) {
    EXPECT_HERE("INFO", "file 7 "), log.info("file {}", 7);
  } else {
    EXPECT_HERE("INFO", "file 7 "), log.info("file {}", 7);
  }
}

// Nothing calls it, so --gc-sections drops it, but not the other slots of its file.
extern "C" void unused_NUMBER(logdrive_logger *handle) { logdrive::logger(handle).info("unused {}", NUMBER); }

extern "C" void part_NUMBER(logdrive_logger *handle, int round) {
  const logdrive::logger log(handle);
  log.error("part NUMBER {}", "ada"), EXPECT_HERE("ERROR", "part NUMBER ada ");
  log.warn("part NUMBER", logdrive::kv("tries", 2)), EXPECT_HERE("WARN", "part NUMBER tries=2");
  branch(log, round);
  inlined(log, NUMBER);
  merged(log, NUMBER);
  generic<std::int64_t>(log, -NUMBER - 1);
  generic<std::uint64_t>(log, UINT64_MAX - NUMBER);
  leveled(log, round % 2 != 0);
}
