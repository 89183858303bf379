// Opens spdlog's asynchronous logger for sites.cpp. It serves only load.cpp, which flushes once.
#include <spdlog/async.h>
#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/spdlog.h>

#include "library.hpp"

spdlog::logger *loggers[logger_count];

void open_log(const char *file, const std::string &) {
  loggers[0] = spdlog::basic_logger_st<spdlog::async_factory>(logger_names[0], file).get();
  loggers[0]->set_pattern("%Y-%m-%dT%H:%M:%S.%e %l %v");
}

// The asynchronous logger's own flush does not wait.
totals flush_log() {
  spdlog::shutdown();
  return {0, 0};
}
