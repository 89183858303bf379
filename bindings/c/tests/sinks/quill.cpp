#include <quill/Backend.h>
#include <quill/Frontend.h>
#include <quill/LogMacros.h>
#include <quill/Logger.h>
#include <quill/sinks/FileSink.h>

#include "logdrive_quill.hpp"
#include "scenario.h"

int main(int count, char **arguments) {
  const scenario run(count, arguments);
  quill::Backend::start();
  const auto file = quill::Frontend::create_or_get_sink<quill::FileSink>(run.file);
  const quill::PatternFormatterOptions layout(
      "%(log_level_short_code) %(time) %(thread_id) %(short_source_location)] %(logger): %(message)",
      "%H:%M:%S.%Qus");
  quill::Logger *log = nullptr;
  if (run.url != nullptr) {
    const auto shipped = quill::Frontend::create_or_get_sink<logdrive::quill_sink>("logdrive", run.url);
    if (run.aborts) {
      static_cast<logdrive::quill_sink &>(*shipped).set_fatal_timeout(2000);
    }
    log = quill::Frontend::create_or_get_logger("shop", {file, shipped}, layout);
  } else {
    log = quill::Frontend::create_or_get_logger("shop", file, layout);
  }

  LOG_INFO(log, "order {} of {}", 7, "{}");
  LOG_DEBUG(log, "hidden{}", "");
  log->flush_log();
  std::thread([&] {
    LOG_WARNING_TAGS(log, TAGS("db", "slow"), "slow for {user}", "ada");
    log->flush_log();
  }).join();
  for (int at = 0; at < run.criticals(); ++at) {
    LOG_CRITICAL(log, "critical {}", at);
    log->flush_log();
  }
  if (run.aborts) {
    std::abort();
  }
  // The backend drains its queue in an exit handler.
  LOG_ERROR(log, "queued {}", 1);
}
