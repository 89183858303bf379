#include <quill/Backend.h>
#include <quill/Frontend.h>
#include <quill/LogMacros.h>
#include <quill/Logger.h>
#include <quill/filters/Filter.h>
#include <quill/sinks/FileSink.h>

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

quill::Logger *logger;

}  // namespace

void adapter_open(const char *url, const char *override_name) {
  // A plugin with thread-local objects stays loaded, and so keeps its logger.
  if (logger != nullptr) {
    return;
  }
  quill::BackendOptions options;
  // By default the idle backend takes a whole core.
  options.sleep_duration = std::chrono::milliseconds(1);
  quill::Backend::start(options);
  std::shared_ptr<quill::Sink> sink;
  if (url == nullptr) {
    sink = quill::Frontend::create_or_get_sink<quill::FileSink>("own.log");
  } else {
    sink = quill::Frontend::create_or_get_sink<logdrive::quill_sink>("logdrive", url);
  }
  if (std::string_view(override_name) == "filter") {
    sink->add_filter(std::make_unique<no_cards>());
  }
  logger = quill::Frontend::create_or_get_logger("twin", sink, {}, quill::ClockSourceType::System);
}

void adapter_log(char severity, const char *text) {
  switch (severity) {
    case 'D': LOG_DEBUG(logger, "{}", text); break;
    case 'I': LOG_INFO(logger, "{}", text); break;
    case 'E': LOG_ERROR(logger, "{}", text); break;
    default: LOG_CRITICAL(logger, "{}", text);
  }
}

void adapter_empty_queue() { logger->flush_log(); }

void adapter_close() { logger->flush_log(); }
