// Unloads spdlog_plugin.cpp, whose path is in PLUGIN, during a change. See stage.h.
#include <dlfcn.h>
#include <spdlog/spdlog.h>

#include "logdrive_spdlog.hpp"
#include "stage.h"

int main(int, char **arguments) {
  const stage given(arguments);
  const bool has_own_sink = given.scenario == "its logger";
  auto &sinks = spdlog::default_logger()->sinks();
  if (has_own_sink) {
    sinks = {std::make_shared<logdrive::spdlog_sink>(given.url)};
  }
  void *const plugin = dlopen(std::getenv("PLUGIN"), RTLD_NOW);
  REQUIRE(plugin != nullptr);
  reinterpret_cast<void (*)(const char *)>(dlsym(plugin, "logdrive_plugin_run"))(has_own_sink ? nullptr : given.url);
  REQUIRE(given.level("debug"));
  spdlog::debug("raised");
  spdlog::drop("plugin");
  if (!has_own_sink) {
    sinks.clear();
  }
  REQUIRE(dlclose(plugin) == 0 && dlopen(std::getenv("PLUGIN"), RTLD_NOW | RTLD_NOLOAD) == nullptr);
  REQUIRE(!has_own_sink || given.level("--reset"));
  REQUIRE(spdlog::get_level() == spdlog::level::info);
}
