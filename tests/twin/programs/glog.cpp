#include <logdrive_glog.hpp>

#include "adapter.h"

static logdrive::glog_sink *sink;

void adapter_open(const char *url, const char *override_name) {
  google::InitGoogleLogging("twin");
  FLAGS_timestamp_in_logfile_name = false;
  FLAGS_logbuflevel = -1;
  FLAGS_stderrthreshold = google::GLOG_FATAL;
  if (std::string_view(override_name) == "filter") {
    FLAGS_minloglevel = google::GLOG_WARNING;
  }
  for (const auto severity : {google::GLOG_INFO, google::GLOG_WARNING, google::GLOG_ERROR, google::GLOG_FATAL}) {
    google::SetLogDestination(severity, "");
  }
  if (url == nullptr) {
    google::SetLogDestination(google::GLOG_INFO, "own.log");
    // glog locks its file, so a child needs another.
    pthread_atfork(nullptr, nullptr, [] { google::SetLogDestination(google::GLOG_INFO, "own.log.child"); });
  } else {
    sink = new logdrive::glog_sink(url);
    google::AddLogSink(sink);
  }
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
  google::RemoveLogSink(sink);
  delete sink;
  google::ShutdownGoogleLogging();
}
