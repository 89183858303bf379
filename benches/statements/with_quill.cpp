// Opens Quill for sites.cpp.
#include "library.hpp"
#include "quill/Backend.h"
#include "quill/Frontend.h"
#include "quill/Logger.h"
#include "quill/sinks/FileSink.h"

quill::Logger *loggers[logger_count];

void open_log(const char *file, const std::string &context) {
  const quill::PatternFormatterOptions brief{"%(time) %(log_level) %(message)"};
  const quill::PatternFormatterOptions full{
      "%(time) %(log_level:<5) %(logger) %(short_source_location) %(message)", "%Y-%m-%d %H:%M:%S.%Qus"};
  const quill::PatternFormatterOptions &pattern = context == "named" ? full : brief;
  quill::Backend::start();
  const auto sink = quill::Frontend::create_or_get_sink<quill::FileSink>(file);
  for (unsigned at = 0; at < logger_count; ++at) {
    loggers[at] = quill::Frontend::create_or_get_logger(logger_names[at], sink, pattern);
  }
}

// The loggers share the thread's queue and the sink, so one flush covers them all.
totals flush_log() {
  loggers[0]->flush_log();
  return {0, 0};
}
