// Usage: spdlog_redact URL
// Logs the MDC entries `pin` and `auth` to the URL, and then to standard output.
#include <spdlog/sinks/stdout_sinks.h>
#include <spdlog/spdlog.h>

#include "logdrive_spdlog.hpp"

int main(int, char **arguments) {
  const auto sink = std::make_shared<logdrive::spdlog_sink>(arguments[1]);
  spdlog::logger log("shop", {sink, std::make_shared<spdlog::sinks::stdout_sink_st>()});
  log.set_pattern("%v %&");
  spdlog::mdc::put("auth", "open, sesame");
  spdlog::mdc::put("order", "47");
  spdlog::mdc::put("pin", "7");
  log.info("paid");
}
