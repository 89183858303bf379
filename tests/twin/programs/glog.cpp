#include <fcntl.h>
#include <unistd.h>

#include <logdrive_glog.hpp>

#include "adapter.h"

namespace {

struct second_sink final : google::LogSink {
  const int file = open("second.log", O_WRONLY | O_APPEND | O_CREAT, 0644);

  void send(google::LogSeverity, const char *, const char *, int, const google::LogMessageTime &, const char *text,
            std::size_t length) override {
    const std::string line = std::string(text, length) + "\n";
    if (write(file, line.data(), line.size()) < 0) {
      _exit(99);
    }
  }
};

// Null in the twin.
logdrive::glog_sink *sink;

void open_file_for_child() {
  // glog locks its file, so a child needs another.
  static int forks = 0;
  google::SetLogDestination(google::GLOG_INFO, ("own.log.child" + std::to_string(++forks)).c_str());
}

}  // namespace

void adapter_start_framework() {
  if (!google::IsGoogleLoggingInitialized()) {
    google::InitGoogleLogging("twin");
  }
}

void adapter_create_sink(const char *url) {
  if (url != nullptr) {
    sink = new logdrive::glog_sink(url);
  }
}

void adapter_connect() {
  adapter_start_framework();
  FLAGS_timestamp_in_logfile_name = false;
  FLAGS_logbuflevel = -1;
  FLAGS_stderrthreshold = google::GLOG_FATAL;
  if (plan_has("OVERRIDE", "filter")) {
    FLAGS_minloglevel = google::GLOG_WARNING;
  }
  for (const auto severity : {google::GLOG_INFO, google::GLOG_WARNING, google::GLOG_ERROR, google::GLOG_FATAL}) {
    google::SetLogDestination(severity, "");
  }
  if (sink == nullptr) {
    google::SetLogDestination(google::GLOG_INFO, "own.log");
    pthread_atfork(nullptr, nullptr, open_file_for_child);
  } else {
    google::AddLogSink(sink);
  }
  if (!plan_has("SECOND", "none")) {
    google::AddLogSink(new second_sink);
  }
}

void adapter_set_level(const char *level) {
  const std::string_view name = level;
  FLAGS_v = name == "debug" ? 1 : 0;
  if (name == "error") {
    FLAGS_minloglevel = google::GLOG_ERROR;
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
  google::RemoveLogSink(sink);
  delete sink;
  google::ShutdownGoogleLogging();
}
