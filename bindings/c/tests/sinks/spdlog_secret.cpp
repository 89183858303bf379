// Usage: spdlog_secret URL
// Logs one record to a URL whose secret is missing.
#include <spdlog/spdlog.h>

#include "logdrive_spdlog.hpp"

int main(int, char **arguments) {
  logdrive_client *client = nullptr;
  if (logdrive_open_shared(arguments[1], &client, nullptr, 0) == LOGDRIVE_OK) {
    return 1;
  }

  spdlog::logger log("shop", std::make_shared<logdrive::spdlog_sink>(arguments[1]));
  log.info("early");
}
