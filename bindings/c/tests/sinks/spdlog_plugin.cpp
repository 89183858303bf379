// A plugin that adds our sink to the default logger, or with a null URL registers a logger of its own.
#include <spdlog/spdlog.h>

#include "logdrive_spdlog.hpp"

extern "C" [[gnu::visibility("default")]] void logdrive_plugin_run(const char *url) {
  auto &sinks = spdlog::default_logger()->sinks();
  if (url != nullptr) {
    sinks = {std::make_shared<logdrive::spdlog_sink>(url)};
  } else {
    spdlog::register_logger(std::make_shared<spdlog::logger>("plugin", sinks[0]));
  }
}
