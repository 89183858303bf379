// Run as: PROGRAM URL. Ends without exit handlers, right after spdlog has flushed.
#include <spdlog/spdlog.h>
#include <unistd.h>

#include "logdrive_spdlog.hpp"

int main(int, char **arguments) {
  spdlog::logger log("shop", std::make_shared<logdrive::spdlog_sink>(arguments[1]));
  log.flush_on(spdlog::level::err);
  log.error("the reason");
  _exit(0);
}
