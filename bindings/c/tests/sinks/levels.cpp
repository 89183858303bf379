// Usage: levels URL COMMAND
// Logs DEBUG in a framework at its default level, before, during and after `COMMAND debug`. The macro
// SPDLOG, QUILL, GLOG or ABSL selects the framework.
#include <cstdlib>
#include <string>

#if defined(SPDLOG)
#include <spdlog/sinks/null_sink.h>
#include <spdlog/spdlog.h>

#include "logdrive_spdlog.hpp"

static void start(const char *url) {
  spdlog::create<logdrive::spdlog_sink>("db", url);
  spdlog::create<logdrive::spdlog_sink>("web", url);
  spdlog::create<spdlog::sinks::null_sink_mt>("apart");
  const spdlog::sinks_init_list both = {spdlog::get("db")->sinks()[0], spdlog::get("apart")->sinks()[0]};
  spdlog::register_logger(std::make_shared<spdlog::logger>("both", both));
}
static void debug(const char *text) {
  spdlog::get("db")->debug(text);
  spdlog::get("web")->debug("hidden");
  // Neither the rule nor the recorder may show the application's other sinks more.
  if (spdlog::get("apart")->should_log(spdlog::level::debug) || spdlog::get("both")->should_log(spdlog::level::debug)) {
    std::abort();
  }
  // It holds the registry's lock while it waits for the batcher.
  spdlog::details::registry::instance().flush_all();
}
#elif defined(QUILL)
#include <quill/Backend.h>
#include <quill/Frontend.h>
#include <quill/LogMacros.h>
#include <quill/Logger.h>

#include "logdrive_quill.hpp"

static void start(const char *url) {
  quill::Backend::start();
  const auto sink = quill::Frontend::create_or_get_sink<logdrive::quill_sink>("logdrive", url);
  quill::Frontend::create_or_get_logger("db", sink);
  quill::Frontend::create_or_get_logger("web", sink);
}
static void debug(const char *text) {
  LOG_DEBUG(quill::Frontend::get_logger("db"), "{}", text);
  LOG_DEBUG(quill::Frontend::get_logger("web"), "hidden");
  quill::Frontend::get_logger("db")->flush_log();
}
#elif defined(GLOG)
#include "logdrive_glog.hpp"

static void start(const char *url) { google::AddLogSink(new logdrive::glog_sink(url)); }
static void debug(const char *text) { VLOG(1) << text; }
#else
#include <absl/log/log.h>

#include "logdrive_absl.hpp"

static void start(const char *url) { absl::AddLogSink(new logdrive::absl_sink(url)); }
static void debug(const char *text) { VLOG(1) << text; }
#endif

int main(int, char **arguments) {
  const auto level = [&](const char *change) { return std::system((std::string(arguments[2]) + " " + change).c_str()); };
  start(arguments[1]);
  debug("hidden");
#if defined(SPDLOG) || defined(QUILL)
  int status = level("db=debug");
#else
  int status = level("debug");
#endif
  debug("raised");
  status |= level("--reset");
  debug("hidden");
  return status == 0 ? 0 : 1;
}
