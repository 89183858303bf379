#include <absl/log/globals.h>
#include <absl/log/initialize.h>
#include <absl/log/internal/globals.h>
#include <absl/log/log.h>
#include <fcntl.h>
#include <unistd.h>

#include <logdrive_absl.hpp>

#include "adapter.h"

namespace {

// Abseil has no file sink of its own.
struct file_sink final : absl::LogSink {
  const int file = open("own.log", O_WRONLY | O_APPEND | O_CREAT, 0644);

  void Send(const absl::LogEntry &entry) override {
    const auto line = entry.text_message_with_prefix_and_newline();
    if (write(file, line.data(), line.size()) < 0) {
      _exit(99);
    }
  }
};

absl::LogSink *sink;

}  // namespace

void adapter_open(const char *url, const char *override_name) {
  // Abseil stays loaded when a plugin is unloaded, and must be initialized only once.
  if (!absl::log_internal::IsInitialized()) {
    absl::InitializeLog();
  }
  absl::SetStderrThreshold(absl::LogSeverityAtLeast::kFatal);
  if (std::string_view(override_name) == "filter") {
    absl::SetMinLogLevel(absl::LogSeverityAtLeast::kWarning);
  }
  if (url == nullptr) {
    sink = new file_sink;
  } else {
    sink = new logdrive::absl_sink(url);
  }
  absl::AddLogSink(sink);
}

void adapter_log(char severity, const char *text) {
  switch (severity) {
    case 'D': VLOG(1) << text; break;
    case 'I': LOG(INFO) << text; break;
    case 'E': LOG(ERROR) << text; break;
    default: LOG(FATAL) << text;
  }
}

void adapter_empty_queue() {}

void adapter_close() {
  absl::RemoveLogSink(sink);
  delete sink;
}
