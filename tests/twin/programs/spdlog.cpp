#include <spdlog/formatter.h>
#include <spdlog/logger.h>
#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/spdlog.h>

#include <logdrive_spdlog.hpp>

#include "adapter.h"
#include "formatted.hpp"

namespace {

struct masking_formatter final : spdlog::formatter {
  void format(const spdlog::details::log_msg &event, spdlog::memory_buf_t &output) override {
    output.append(masked({event.payload.data(), event.payload.size()}) + "\n");
  }

  std::unique_ptr<spdlog::formatter> clone() const override { return std::make_unique<masking_formatter>(); }
};

// Until the logger has them.
std::vector<spdlog::sink_ptr> sinks;
bool uses_registry;
// Unlike the default logger, it is never destroyed, so that destructors can log.
spdlog::logger *unregistered;

spdlog::logger &logger() { return uses_registry ? *spdlog::default_logger_raw() : *unregistered; }

// It flushes each line by itself, because a logger's `flush_on` would also flush logdrive's sink.
struct file_sink final : spdlog::sinks::sink {
  spdlog::sinks::basic_file_sink_mt file;

  explicit file_sink(const char *path) : file(path) { file.set_pattern("%l %v"); }

  void log(const spdlog::details::log_msg &event) override {
    file.log(event);
    file.flush();
  }

  void flush() override {}
  void set_pattern(const std::string &pattern) override { file.set_pattern(pattern); }
  void set_formatter(std::unique_ptr<spdlog::formatter> given) override { file.set_formatter(std::move(given)); }
};

}  // namespace

void adapter_start_framework() {
  uses_registry = true;
  spdlog::default_logger();
}

void adapter_create_sink(const char *url) {
  if (url == nullptr) {
    sinks.push_back(std::make_shared<file_sink>("own.log"));
  } else {
    sinks.push_back(std::make_shared<logdrive::spdlog_sink>(url));
  }
}

void adapter_connect() {
  if (plan_has("OVERRIDE", "filter")) {
    sinks[0]->set_level(spdlog::level::warn);
  }
  if (plan_has("OVERRIDE", "formatter")) {
    sinks[0]->set_formatter(std::make_unique<masking_formatter>());
  }
  if (!plan_has("SECOND", "none")) {
    sinks.push_back(std::make_shared<file_sink>("second.log"));
  }
  if (plan_has("SECOND", "with_level")) {
    sinks.back()->set_level(spdlog::level::info);
  }
  if (uses_registry) {
    spdlog::set_default_logger(std::make_shared<spdlog::logger>("twin", sinks.begin(), sinks.end()));
  } else {
    unregistered = new spdlog::logger("twin", sinks.begin(), sinks.end());
  }
  sinks.clear();
}

void adapter_set_level(const char *level) { logger().set_level(spdlog::level::from_str(level)); }

void adapter_log(char severity, const char *text) {
  using namespace spdlog::level;
  const level_enum level = severity == 'D' ? debug : severity == 'I' ? info : severity == 'E' ? err : critical;
  if (plan_has("ARGUMENT", "object")) {
    logger().log(level, "{}", formatted{text, false});
  } else if (logger().should_log(level)) {
    logger().log(level, supply(text));
  }
}

void adapter_empty_queue() {}

void adapter_close() { delete unregistered; }
