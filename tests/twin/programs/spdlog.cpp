#include <spdlog/formatter.h>
#include <spdlog/logger.h>
#include <spdlog/sinks/basic_file_sink.h>

#include <logdrive_spdlog.hpp>

#include "adapter.h"
#include "masked.hpp"

namespace {

struct masking_formatter final : spdlog::formatter {
  void format(const spdlog::details::log_msg &event, spdlog::memory_buf_t &output) override {
    output.append(masked({event.payload.data(), event.payload.size()}) + "\n");
  }

  std::unique_ptr<spdlog::formatter> clone() const override { return std::make_unique<masking_formatter>(); }
};

// Not in spdlog's registry, which is destroyed while threads and destructors still log.
spdlog::logger *logger;

}  // namespace

void adapter_open(const char *url, const char *override_name) {
  if (url == nullptr) {
    logger = new spdlog::logger("twin", std::make_shared<spdlog::sinks::basic_file_sink_mt>("own.log"));
    logger->flush_on(spdlog::level::trace);
  } else {
    logger = new spdlog::logger("twin", std::make_shared<logdrive::spdlog_sink>(url));
  }
  if (std::string_view(override_name) == "filter") {
    logger->sinks()[0]->set_level(spdlog::level::warn);
  }
  if (std::string_view(override_name) == "formatter") {
    logger->set_formatter(std::make_unique<masking_formatter>());
  }
}

void adapter_log(char severity, const char *text) {
  switch (severity) {
    case 'D': logger->debug(text); break;
    case 'I': logger->info(text); break;
    case 'E': logger->error(text); break;
    default: logger->critical(text);
  }
}

void adapter_empty_queue() {}

void adapter_close() { delete logger; }
