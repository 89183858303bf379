// Functions of which each C++ file has a copy, and the linker keeps one. Each statement prints the
// line that the log must have for it. Their texts are the same, so that only a site tells them apart.
#include <cstdio>

#include "logdrive.hpp"
#include "logdrive_macros.h"

#define EXPECT(level, format, ...) std::printf(level " shared.hpp:%d " format "\n", __LINE__, __VA_ARGS__)

inline void inlined(logdrive::logger log, int file) {
  log.info("file {}", file), EXPECT("INFO", "file %d ", file);
  log.info("file {}", file), EXPECT("INFO", "file %d ", file);
}

[[gnu::noinline]] inline void merged(logdrive::logger log, int file) {
  log.warn("file {}", file), EXPECT("WARN", "file %d ", file);
  log.warn("file {}", file, logdrive::kv("user", "ada")), EXPECT("WARN", "file %d user=ada", file);
  LOGDRIVE_ERROR(log.handle(), "file %d", file); EXPECT("ERROR", "file %d ", file);
  LOGDRIVE_ERROR_WITH(log.handle(), "file", logdrive_signed("number", file)); EXPECT("ERROR", "file number=%d", file);
}

// Its instances for int64_t and uint64_t have the same instructions.
template <class Number>
[[gnu::noinline]] void generic(logdrive::logger log, Number number) {
  log.info("file {}", number), EXPECT("INFO", "file %s ", std::to_string(number).c_str());
}

// One site, whose level changes between calls.
inline void leveled(logdrive::logger log, bool is_odd) {
  const auto level = is_odd ? logdrive::severity::warn : logdrive::severity::info;
  log.log(level, "file {}", 0), std::printf("%s shared.hpp:%d file 0 \n", is_odd ? "WARN" : "INFO", __LINE__);
}
