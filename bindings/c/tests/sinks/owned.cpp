// Scenarios in which spdlog's levels and sinks must stay the application's. See stage.h.
#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/spdlog.h>

#include "logdrive_spdlog.hpp"
#include "stage.h"

namespace level = spdlog::level;
using logger_ptr = std::shared_ptr<spdlog::logger>;

static spdlog::sink_ptr own_file(level::level_enum lowest) {
  const auto file = std::make_shared<spdlog::sinks::basic_file_sink_mt>("own.log");
  file->set_level(lowest);
  return file;
}

static logger_ptr add_logger(const std::string &name, const spdlog::sink_ptr &sink, level::level_enum lowest = level::info) {
  const auto logger = std::make_shared<spdlog::logger>(name, sink);
  logger->set_level(lowest);
  spdlog::register_logger(logger);
  return logger;
}

// The default logger gets the application's file and our sink, which is returned.
static spdlog::sink_ptr start(const stage &given, level::level_enum of_file) {
  spdlog::default_logger()->sinks() = {own_file(of_file)};
  const auto sink = std::make_shared<logdrive::spdlog_sink>(given.url);
  spdlog::default_logger()->sinks().push_back(sink);
  return sink;
}

static void await_level(const logger_ptr &logger, level::level_enum wanted) {
  REQUIRE(eventually([&] { return logger->level() == wanted; }));
}

static void fail_request(const logger_ptr &logger) {
  logger->debug("detail");
  logger->error("failed");
}

static void explicit_form(const stage &given) {
  const auto sink = start(given, level::info);
  REQUIRE(spdlog::get_level() == level::info);
  const auto web = add_logger("web", sink);
  web->info("started");
  spdlog::default_logger()->set_level(level::debug);
  given.settle();
  const auto late = add_logger("late", sink, spdlog::get_level());
  given.settle();
  REQUIRE(web->level() == level::info && late->level() == level::debug);
  fail_request(late);
}

static void automatic_form(const stage &given) {
  start(given, level::info);
  const auto early = add_logger("early", own_file(level::trace), spdlog::get_level());
  await_level(spdlog::default_logger(), level::debug);
  const auto copy = add_logger("copy", own_file(level::trace), spdlog::get_level());
  await_level(copy, level::info);
  await_level(early, level::info);
  fail_request(spdlog::default_logger());
  stage::await_warning();
}

static void early_failure(const stage &given) {
  start(given, level::info);
  fail_request(spdlog::default_logger());
}

static void other_sink(const stage &given) {
  start(given, level::trace);
  // The registry is locked during the only event, as it is whenever the callback runs.
  spdlog::apply_all([](const logger_ptr &each) { each->info("in the registry"); });
  stage::await_warning();
  fail_request(spdlog::default_logger());
}

static void added_sink(const stage &given) {
  start(given, level::info);
  spdlog::info("started");
  await_level(spdlog::default_logger(), level::debug);
  spdlog::default_logger()->sinks().push_back(own_file(level::trace));
  for (int count = 0; count < 5; ++count) {
    spdlog::debug("detail");
  }
  given.settle();
  spdlog::debug("detail");
}

// An event that coincides with the callback reveals nothing about its logger, but the next one does.
static void await_recording(const logger_ptr &logger) {
  REQUIRE(eventually([&] {
    logger->info("in use");
    return logger->level() == level::debug;
  }));
}

static void sessions(const stage &given) {
  const auto sink = std::make_shared<logdrive::spdlog_sink>(given.url);
  const auto open = [&](int id) {
    const auto logger = add_logger("the session with the number " + std::to_string(id), sink);
    logger->info("opened");
    return logger;
  };
  // Together, the rounds exceed the table of loggers.
  constexpr int live = 2500;
  for (int round = 0; round < 2; ++round) {
    spdlog::drop_all();
    logger_ptr last;
    for (int id = 0; id < live; ++id) {
      last = open(round * live + id);
    }
    await_recording(last);
  }
  REQUIRE(given.level("trace"));
  spdlog::apply_all([](const logger_ptr &each) { REQUIRE(each->level() == level::trace); });
  REQUIRE(given.level("--reset"));
  const auto last = open(2 * live);
  await_recording(last);
  fail_request(last);
}

static void change(const stage &given) {
  const auto sink = start(given, level::info);
  const auto dropped = add_logger("dropped", sink);
  const auto stricter = add_logger("stricter", sink);
  const auto verbose = add_logger("verbose", sink);
  REQUIRE(given.level("debug"));
  spdlog::debug("raised");
  REQUIRE(dropped->level() == level::debug);
  stricter->set_level(level::warn);
  verbose->set_level(level::trace);
  spdlog::drop("dropped");
  await_level(dropped, level::info);
  REQUIRE(stricter->level() == level::warn);
  const auto copy = add_logger("copy", own_file(level::trace), spdlog::get_level());
  REQUIRE(given.level("--reset"));
  REQUIRE(spdlog::get_level() == level::info && copy->level() == level::info);
  REQUIRE(stricter->level() == level::warn && verbose->level() == level::trace);
}

static void unrelated(const stage &given) {
  start(given, level::info);
  const auto audit = add_logger("audit", own_file(level::trace));
  spdlog::info("started");
  REQUIRE(given.level("debug"));
  spdlog::debug("raised");
  audit->debug("raised");
  spdlog::default_logger()->sinks().pop_back();
  await_level(spdlog::default_logger(), level::info);
}

static void unregistered(const stage &given) {
  spdlog::logger apart("apart", std::make_shared<logdrive::spdlog_sink>(given.url));
  apart.info("started");
  REQUIRE(!given.level("debug"));
  REQUIRE(std::system("cat answers.log >&2") == 0);
}

// The callback never sees these loggers, and the quiet ones own enough pointers to our sink for both.
static void short_lived(const stage &given) {
  const auto sink = std::make_shared<logdrive::spdlog_sink>(given.url);
  add_logger("quiet", sink);
  add_logger("also quiet", sink);

  add_logger("job", sink)->info("done");
  spdlog::drop("job");

  // The registry is locked during this one's only event.
  add_logger("other job", sink);
  spdlog::apply_all([](const logger_ptr &each) {
    if (each->name() == "other job") {
      each->info("done");
    }
  });
  spdlog::drop("other job");

  REQUIRE(given.level("trace"));
}

int main(int, char **arguments) {
  const stage given(arguments);
  const std::pair<const char *, void (*)(const stage &)> scenarios[] = {
      {"explicit", explicit_form}, {"automatic", automatic_form}, {"other sink", other_sink},
      {"added sink", added_sink},  {"sessions", sessions},        {"change", change},
      {"unrelated", unrelated},    {"unregistered", unregistered}, {"early failure", early_failure},
      {"short-lived", short_lived}};
  for (const auto &[name, play] : scenarios) {
    if (given.scenario == name) {
      play(given);
      return 0;
    }
  }
  return 2;
}
