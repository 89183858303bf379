// Prints what two sinks with the same URL send: under a pattern, and under a formatter that masks.
#include <spdlog/logger.h>

#include "logdrive_spdlog.hpp"

struct masking final : spdlog::formatter {
  void format(const spdlog::details::log_msg &given, spdlog::memory_buf_t &output) override {
    std::string text(given.payload.data(), given.payload.size());
    text = text.substr(0, text.find("hunter2")) + "***\n";
    output.append(text.data(), text.data() + text.size());
  }
  std::unique_ptr<spdlog::formatter> clone() const override { return std::make_unique<masking>(); }
};

int main() {
  const logdrive::spdlog_sink reader("memory://");
  spdlog::logger log("shop", std::make_shared<logdrive::spdlog_sink>("memory://"));
  log.set_formatter(std::make_unique<masking>());
  log.log(spdlog::level::info, spdlog::string_view_t("password hunter2"));
  log.set_pattern("[%l] %v");
  log.log(spdlog::level::info, spdlog::string_view_t("plain"));
  const auto print = [](const logdrive_record *record, void *) { std::puts(record->text); };
  return logdrive_take_records(reader.client_handle(), print, nullptr);
}
