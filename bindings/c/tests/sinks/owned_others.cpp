// Scenarios in which the level of Quill, with the macro QUILL, or else of Abseil must stay the
// application's. See stage.h.
#include "stage.h"

enum class level { warn, info, debug };

#if defined(QUILL)
#include <quill/Backend.h>
#include <quill/Frontend.h>
#include <quill/LogMacros.h>
#include <quill/Logger.h>
#include <quill/sinks/FileSink.h>

#include "logdrive_quill.hpp"

static constexpr quill::LogLevel levels[] = {quill::LogLevel::Warning, quill::LogLevel::Info, quill::LogLevel::Debug};
static quill::Logger *logger;

static void start(const char *url, bool other_sink_has_level) {
  quill::Backend::start();
  const auto file = quill::Frontend::create_or_get_sink<quill::FileSink>("own.log");
  if (other_sink_has_level) {
    file->set_log_level_filter(quill::LogLevel::Info);
  }
  logger = quill::Frontend::create_or_get_logger("db", {file, quill::Frontend::create_or_get_sink<logdrive::quill_sink>("logdrive", url)});
}
static void set(level wanted) { logger->set_log_level(levels[static_cast<int>(wanted)]); }
static bool is_at(level wanted) { return logger->get_log_level() == levels[static_cast<int>(wanted)]; }
static void debug(const char *text) { LOG_DEBUG(logger, "{}", text); }
static void error() {
  LOG_ERROR(logger, "failed");
  logger->flush_log();
}
#else
#include <absl/log/initialize.h>
#include <absl/log/log.h>

#include "logdrive_absl.hpp"

static void start(const char *url, bool other_sink_has_level) {
  absl::InitializeLog();
  absl::SetStderrThreshold(other_sink_has_level ? absl::LogSeverityAtLeast::kError : absl::LogSeverityAtLeast::kInfo);
  absl::AddLogSink(new logdrive::absl_sink(url));
}
static void set(level wanted) { absl::SetGlobalVLogLevel(static_cast<int>(wanted) - 1); }
static bool is_at(level wanted) { return VLOG_IS_ON(static_cast<int>(wanted) - 1) && !VLOG_IS_ON(static_cast<int>(wanted)); }
static void debug(const char *text) { VLOG(1) << text; }
static void error() { LOG(ERROR) << "failed"; }
#endif

int main(int, char **arguments) {
  const stage given(arguments);
  start(given.url, given.scenario != "other sink");
  REQUIRE(is_at(level::info));
  error();
  if (given.scenario == "explicit") {
    set(level::debug);
    given.settle();
    // The form stays, so nothing lowers the level again.
    set(level::info);
    given.settle();
    REQUIRE(is_at(level::info));
    set(level::debug);
  } else if (given.scenario == "change") {
    REQUIRE(given.level("debug"));
    debug("raised");
    error();
    set(level::warn);
    REQUIRE(given.level("--reset") && is_at(level::warn));
  } else {
    stage::await_warning();
  }
  debug("detail");
  error();
}
