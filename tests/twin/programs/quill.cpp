#include <quill/Backend.h>
#include <quill/Frontend.h>
#include <quill/LogMacros.h>
#include <quill/Logger.h>
#include <quill/filters/Filter.h>
#include <quill/sinks/FileSink.h>

#include <fstream>
#include <logdrive_quill.hpp>

#include "adapter.h"

namespace {

struct no_cards final : quill::Filter {
  no_cards() : quill::Filter("no cards") {}

  bool filter(const quill::MacroMetadata *, std::uint64_t, std::string_view, std::string_view, std::string_view,
              quill::LogLevel, std::string_view message, std::string_view) noexcept override {
    return message.find("card") == std::string_view::npos;
  }
};

struct counting_filter final : quill::Filter {
  int calls = 0;

  counting_filter() : quill::Filter("counting") {}

  bool filter(const quill::MacroMetadata *, std::uint64_t, std::string_view, std::string_view, std::string_view,
              quill::LogLevel, std::string_view message, std::string_view) noexcept override {
    count_call("filter", std::string(message).c_str());
    return !plan_has("FILTER", "stateful") || ++calls % 3 != 0;
  }
};

// Unlike Quill's default pattern, it omits the time.
struct second_sink final : quill::Sink {
  std::ofstream file{"second.log", std::ios::app};

  void write_log(const quill::MacroMetadata *, std::uint64_t, std::string_view, std::string_view, const std::string &,
                 std::string_view, quill::LogLevel, std::string_view level, std::string_view,
                 const std::vector<std::pair<std::string, std::string>> *, std::string_view message,
                 std::string_view) override {
    file << level << ' ' << message << std::endl;
  }

  void flush_sink() override {}
};

// Until the logger has them.
std::vector<std::shared_ptr<quill::Sink>> sinks;
// A plugin with thread-local objects stays loaded, and so keeps its logger.
quill::Logger *logger;

void add_second_sink() {
  sinks.push_back(quill::Frontend::create_or_get_sink<second_sink>("second"));
  if (plan_has("SECOND", "with_level")) {
    sinks.back()->set_log_level_filter(quill::LogLevel::Info);
  }
  if (!plan_has("FILTER", "none")) {
    sinks.back()->add_filter(std::make_unique<counting_filter>());
  }
}

}  // namespace

void adapter_start_framework() {
  quill::BackendOptions options;
  // By default the idle backend takes a whole core.
  options.sleep_duration = std::chrono::milliseconds(1);
  // Only the first call starts it.
  quill::Backend::start(options);
}

void adapter_create_sink(const char *url) {
  if (logger != nullptr) {
    return;
  }
  if (url == nullptr) {
    sinks.push_back(quill::Frontend::create_or_get_sink<quill::FileSink>("own.log"));
  } else {
    sinks.push_back(quill::Frontend::create_or_get_sink<logdrive::quill_sink>("logdrive", url));
  }
}

void adapter_connect() {
  if (logger != nullptr) {
    return;
  }
  adapter_start_framework();
  if (plan_has("OVERRIDE", "filter")) {
    sinks[0]->add_filter(std::make_unique<no_cards>());
  }
  if (!plan_has("SECOND", "none")) {
    add_second_sink();
  }
  logger = quill::Frontend::create_or_get_logger("twin", std::move(sinks), {}, quill::ClockSourceType::System);
}

void adapter_set_level(const char *level) { logger->set_log_level(quill::loglevel_from_string(level)); }

void adapter_log(char severity, const char *text) {
  switch (severity) {
    case 'D': LOG_DEBUG(logger, "{}", supply(text)); break;
    case 'I': LOG_INFO(logger, "{}", supply(text)); break;
    case 'E': LOG_ERROR(logger, "{}", supply(text)); break;
    default: LOG_CRITICAL(logger, "{}", supply(text));
  }
}

void adapter_empty_queue() { logger->flush_log(); }

void adapter_close() { logger->flush_log(); }
