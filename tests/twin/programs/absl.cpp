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
  const int file;

  explicit file_sink(const char *path) : file(open(path, O_WRONLY | O_APPEND | O_CREAT, 0644)) {}

  void Send(const absl::LogEntry &entry) override {
    const std::string line = std::string(entry.text_message()) + "\n";
    if (write(file, line.data(), line.size()) < 0) {
      _exit(99);
    }
  }
};

absl::LogSink *sink;
absl::LogSink *second;

}  // namespace

void adapter_start_framework() {
  // Abseil stays loaded when a plugin is unloaded, and must be initialized only once.
  if (!absl::log_internal::IsInitialized()) {
    absl::InitializeLog();
  }
}

void adapter_create_sink(const char *url) {
  if (url == nullptr) {
    sink = new file_sink("own.log");
  } else {
    sink = new logdrive::absl_sink(url);
  }
}

void adapter_connect() {
  adapter_start_framework();
  absl::SetStderrThreshold(absl::LogSeverityAtLeast::kFatal);
  if (plan_has("OVERRIDE", "filter")) {
    absl::SetMinLogLevel(absl::LogSeverityAtLeast::kWarning);
  }
  absl::AddLogSink(sink);
  if (!plan_has("SECOND", "none")) {
    second = new file_sink("second.log");
    absl::AddLogSink(second);
  }
}

void adapter_set_level(const char *level) {
  const std::string_view name = level;
  absl::SetGlobalVLogLevel(name == "debug" ? 1 : 0);
  if (name == "error") {
    absl::SetMinLogLevel(absl::LogSeverityAtLeast::kError);
  }
}

void adapter_log(char severity, const char *text) {
  switch (severity) {
    case 'D': VLOG(1) << supply(text); break;
    case 'I': LOG(INFO) << supply(text); break;
    case 'E': LOG(ERROR) << supply(text); break;
    default: LOG(FATAL) << supply(text);
  }
}

void adapter_empty_queue() {}

void adapter_close() {
  absl::RemoveLogSink(sink);
  delete sink;
  if (second != nullptr) {
    absl::RemoveLogSink(second);
    delete second;
  }
}
