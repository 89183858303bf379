// Run as: PROGRAM URL [recover]. Ends without exit handlers, right after spdlog has flushed, unless it
// only recovers the records of that run.
#include <spdlog/spdlog.h>
#include <unistd.h>

#include "logdrive_spdlog.hpp"

int main(int count, char **arguments) {
  const auto sink = std::make_shared<logdrive::spdlog_sink>(arguments[1]);
  spdlog::logger log("shop", sink);
  if (count > 2) {
    log.info("recovering");
    return logdrive_flush(sink->client_handle(), 60'000);
  }
  log.flush_on(spdlog::level::err);
  log.error("the reason");
  sink->set_flush_waits(false);
  log.error("no wait");
  _exit(0);
}
