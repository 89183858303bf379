// Child loggers, scopes, level directives and throttled statements. Prints each record.
#include <iostream>

#include "logdrive.hpp"
#include "logdrive_macros.h"

using logdrive::kv;

static_assert(std::is_trivially_copyable_v<logdrive::logger>);
static_assert(!std::is_constructible_v<logdrive::logger, logdrive::child_logger>);
static_assert(!std::is_assignable_v<logdrive::logger &, logdrive::child_logger>);
static_assert(std::is_assignable_v<logdrive::logger &, logdrive::child_logger &>);

int main() {
  const auto client = logdrive::client::open("memory://?level=info,db=debug,db.pool=error,elsewhere.cc=trace");
  const logdrive::logger log = client.logger();
  logdrive::child_logger db;
  {
    const auto original = log.named("db").with(kv("shards", std::vector{1, 2}));
    db = original;
  }
  const auto pool = db.named("pool");
  for (int pass = 0; pass < 2; ++pass) {
    const logdrive::scope request(kv("request", pass), kv("user", std::string("ada")));
    for (const logdrive::logger &to : {log, logdrive::logger(db), logdrive::logger(pool)}) {
      to.debug("debug {}", pass);
      to.warn("warn");
    }
  }
  {
    const logdrive::scope span(logdrive::trace_context{{}, {1}});
    log.info("span");
  }
  for (int row = 0; row < 5; ++row) {
    LOGDRIVE_ONCE(log.info("once {}", row));
    LOGDRIVE_EVERY_N(3, log.info("third {} {}", row, std::pair<int, int>(1, 2).second));
    LOGDRIVE_EVERY_MS(3600000, log.info("hourly {}", row));
  }
#line 1 "src/elsewhere.cc"
  log.trace("by path");
  return client.take_records([](const logdrive::record &record) {
    std::cout << record.text;
    for (std::size_t at = 0; at < record.attributes_count; ++at) {
      std::cout << ' ' << record.attributes[at].name << '=' << record.attributes[at].text;
    }
    std::cout << '\n';
  });
}
