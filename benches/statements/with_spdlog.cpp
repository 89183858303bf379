// Opens spdlog's asynchronous logger for sites.cpp. It serves only load.cpp, which flushes once.
#include <spdlog/async.h>
#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/spdlog.h>

#include "library.hpp"

spdlog::logger *loggers[logger_count];

// Writes the line of the context `usual`. What spdlog cannot show in that form is constant text.
void open_log(const char *file, const std::string &context) {
  loggers[0] = spdlog::basic_logger_st<spdlog::async_factory>(logger_name(0, context), file).get();
  loggers[0]->set_pattern("%Y-%m-%d %H:%M:%S.%f INFO  [           main] %-40n %v user=ada order=4711 shard=3");
  for (unsigned at = 1; at < logger_count; ++at) {
    const auto other = loggers[0]->clone(logger_name(at, context));
    spdlog::register_logger(other);
    loggers[at] = other.get();
  }
}

// The asynchronous logger's own flush does not wait.
totals flush_log() {
  spdlog::shutdown();
  return {0, 0};
}
