#include <spdlog/async.h>
#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/spdlog.h>

#include "logdrive_spdlog.hpp"
#include "scenario.h"

int main(int count, char **arguments) {
  const scenario run(count, arguments);
  const auto log = spdlog::basic_logger_mt("shop", run.file);
  if (run.url != nullptr) {
    const auto sink = std::make_shared<logdrive::spdlog_sink>(run.url);
    sink->send_mdc();
    log->sinks().push_back(sink);
  }
  log->set_pattern("%L %H:%M:%S.%f %t %s:%#] %n: %v");
  log->flush_on(spdlog::level::info);

  SPDLOG_LOGGER_INFO(log, "order {} of {}", 7, "Zoë {}");
  SPDLOG_LOGGER_CALL(log, spdlog::level::debug, "hidden");
  std::thread([&] {
#if SPDLOG_VERSION >= 11500
    spdlog::mdc::put("user", "ada");
    spdlog::mdc::put("logdrive.reserved", "kept");
#endif
    SPDLOG_LOGGER_WARN(log, "slow");
  }).join();
  // These are written after the event that reveals them, with their earlier time.
  log->enable_backtrace(4);
  SPDLOG_LOGGER_CALL(log, spdlog::level::trace, "detail");
  SPDLOG_LOGGER_ERROR(log, "failed");
  log->dump_backtrace();
  for (int at = 0; at < run.criticals(); ++at) {
    SPDLOG_LOGGER_CRITICAL(log, "critical {}", at);
  }
  if (run.aborts) {
    std::abort();
  }
  // Its queue is drained by a static destructor.
  spdlog::init_thread_pool(128, 1);
  const auto queued = std::make_shared<spdlog::async_logger>("queued", log->sinks().begin(),
                                                             log->sinks().end(), spdlog::thread_pool());
  for (int at = 0; at < repeats; ++at) {
    SPDLOG_LOGGER_INFO(queued, "queued {}", at);
  }
}
