// Direct calls in C++. The twin uses {fmt} and write(2).
#define LOGDRIVE_USE_FMT
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <logdrive.hpp>

#include "adapter.h"
#include "masked.hpp"

struct confidential {
  std::string text;
};

template <>
struct fmt::formatter<confidential> : fmt::formatter<std::string> {
  auto format(const confidential &value, format_context &context) const {
    return fmt::formatter<std::string>::format(masked(value.text), context);
  }
};

namespace {

// Never destroyed, because threads and destructors log.
logdrive::client *client;
int file = -1;
bool has_formatter;

template <class Text>
void log_text(char severity, const Text &text) {
  if (client == nullptr) {
    const std::string line = fmt::format("{}\n", text);
    if (severity != 'D' && write(file, line.data(), line.size()) < 0) {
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

void adapter_open(const char *url, const char *override_name) {
  has_formatter = std::string_view(override_name) == "formatter";
  if (url == nullptr) {
    file = open("own.log", O_WRONLY | O_APPEND | O_CREAT, 0644);
    return;
  }
  client = new logdrive::client(logdrive::client::open(std::string(url) + "&level=info"));
  if (!*client) {
    fmt::print(stderr, "{}\n", client->error());
    _exit(99);
  }
}

void adapter_log(char severity, const char *text) {
  if (has_formatter) {
    log_text(severity, confidential{text});
  } else {
    log_text(severity, std::string(text));
  }
}

void adapter_empty_queue() {}

void adapter_close() { delete client; }
