// Opens Quill for sites.cpp.
#include "library.hpp"
#include "quill/Backend.h"
#include "quill/Frontend.h"
#include "quill/Logger.h"
#include "quill/sinks/FileSink.h"

quill::Logger *loggers[logger_count];

static quill::PatternFormatterOptions pattern(const std::string &context) {
  const char *const time = "%Y-%m-%d %H:%M:%S.%Qus";
  if (context == "named") {
    return quill::PatternFormatterOptions{
        "%(time) %(log_level:<5) %(logger) %(short_source_location) %(message)", time};
  }
  if (context == "usual") {
    // Quill has no scopes, so it gets their fields as constant text.
    return quill::PatternFormatterOptions{
        "%(time) %(log_level:<5) [%(thread_name:>15)] %(logger:<40) %(message) user=ada order=4711 shard=3",
        time};
  }
  return quill::PatternFormatterOptions{"%(time) %(log_level) %(message)"};
}

void open_log(const char *file, const std::string &context) {
  quill::BackendOptions options;
  // Quill would otherwise escape all that is not ASCII.
  if (context == "usual") options.check_printable_char = {};
  quill::Backend::start(options);
  const auto sink = quill::Frontend::create_or_get_sink<quill::FileSink>(file);
  for (unsigned at = 0; at < logger_count; ++at) {
    loggers[at] = quill::Frontend::create_or_get_logger(logger_name(at, context), sink, pattern(context));
  }
}

// The loggers share the thread's queue and the sink, so one flush covers them all.
totals flush_log() {
  loggers[0]->flush_log();
  return {0, 0};
}
