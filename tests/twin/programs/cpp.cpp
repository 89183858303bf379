// Direct calls in C++. The twin uses {fmt} and write(2).
#define LOGDRIVE_USE_FMT
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cstring>
#include <logdrive.hpp>

#include "adapter.h"
#include "formatted.hpp"

namespace {

// Never destroyed, because threads and destructors log.
logdrive::client *client;
int file = -1;
// The severities that the twin skips.
const char *disabled = "D";

template <class Text>
void log_text(char severity, const Text &text) {
  if (client == nullptr) {
    if (std::strchr(disabled, severity) != nullptr) {
      return;
    }
    const std::string line = fmt::format("{}\n", text);
    if (write(file, line.data(), line.size()) < 0) {
      _exit(99);
    }
    return;
  }
  auto log = client->logger();
  switch (severity) {
    case 'D': log.debug("{}", text); break;
    case 'I': log.info("{}", text); break;
    case 'E': log.error("{}", text); break;
    default: log.fatal("{}", text);
  }
}

}  // namespace

void adapter_start_framework() {}

void adapter_create_sink(const char *url) {
  if (url == nullptr) {
    file = open("own.log", O_WRONLY | O_APPEND | O_CREAT, 0644);
    return;
  }
  client = new logdrive::client(logdrive::client::open(url));
  if (!*client) {
    fmt::print(stderr, "{}\n", client->error());
    _exit(99);
  }
}

void adapter_connect() {}

void adapter_set_level(const char *level) { disabled = disabled_severities(level); }

void adapter_log(char severity, const char *text) {
  const bool is_masked = plan_has("OVERRIDE", "formatter");
  if (is_masked || plan_has("ARGUMENT", "object")) {
    log_text(severity, formatted{text, is_masked});
  } else {
    log_text(severity, std::string(text));
  }
}

void adapter_empty_queue() {}

void adapter_close() { delete client; }
