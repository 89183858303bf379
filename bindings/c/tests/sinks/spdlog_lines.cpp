// Usage: spdlog_lines URL OWN_FILE
// Logs under several patterns to the sink and to spdlog's file, and then by logger name.
#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/spdlog.h>

#include "logdrive_spdlog.hpp"

struct counting_flag final : spdlog::custom_flag_formatter {
  void format(const spdlog::details::log_msg &, const std::tm &, spdlog::memory_buf_t &output) override {
    output.push_back(next++);
  }
  std::unique_ptr<custom_flag_formatter> clone() const override { return std::make_unique<counting_flag>(); }
  char next = '1';
};

struct bracketing final : spdlog::formatter {
  void format(const spdlog::details::log_msg &given, spdlog::memory_buf_t &output) override {
    const std::string text = "<" + std::string(given.payload.data(), given.payload.size()) + ">\n";
    output.append(text.data(), text.data() + text.size());
  }
  std::unique_ptr<spdlog::formatter> clone() const override { return std::make_unique<bracketing>(); }
};

static void say(spdlog::logger &log, spdlog::level::level_enum level, const std::string &text, int line = 0) {
  log.log({"shop.cpp", line, "main"}, level, spdlog::string_view_t(text));
}

int main(int, char **arguments) {
  const auto sink = std::make_shared<logdrive::spdlog_sink>(arguments[1]);
  spdlog::logger log("shop", {sink, std::make_shared<spdlog::sinks::basic_file_sink_st>(arguments[2])});
  auto counting = std::make_unique<spdlog::pattern_formatter>();
  counting->add_flag<counting_flag>('*').set_pattern("%* %-8l %s:%# %! [%t] %v");
  log.set_formatter(std::move(counting));
  say(log, spdlog::level::warn, "Zoë", 7);
  say(log, spdlog::level::info, std::string(40'000, 'x'), 8);
  // For this event, it writes the same as the default.
  log.set_pattern("[%Y-%m-%d %H:%M:%S.%e] [%n] [%l] %v");
  say(log, spdlog::level::info, "spelled out");
  for (const char *terminator : {"", "\r\n"}) {
    const auto local = spdlog::pattern_time_type::local;
    log.set_formatter(std::make_unique<spdlog::pattern_formatter>("%v", local, terminator));
    say(log, spdlog::level::info, "\t\x1b[31mfirst\nsecond");
  }
  log.set_formatter(std::make_unique<bracketing>());
  say(log, spdlog::level::info, "custom");

  const auto db = spdlog::create<logdrive::spdlog_sink>("db", arguments[1]);
  const auto web = db->clone("web");
  for (const auto &each : {db, web, db, web}) {
    each->set_level(spdlog::level::debug);
    // Events without a location count as one call site of their logger.
    for (int at = 0; at < 20; ++at) {
      say(*each, spdlog::level::debug, "detail");
    }
  }
}
