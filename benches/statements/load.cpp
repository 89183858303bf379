// Runs one case of run.py and prints its figures as JSON:
//
//     load CASE TARGET LANGUAGE SITES RECORDS
//
// CASE is `loop` (no pauses, then a flush), `warm` or `cold`. TARGET is a URL, or with -DQUILL or
// -DSPDLOG a file. LANGUAGE is `c`, `c++`, `scoped` for C++ within a scope of three fields, or
// `named` for C++ on a named logger. With -DRUST, sites.rs has the calls. The first SITES call sites
// take turns.
#include <ctime>
#include <string>

#include "../compare/timing.hpp"
#include "sites.h"

static void require(bool is_met, const std::string &problem) {
  if (is_met) return;
  std::fprintf(stderr, "load: %s\n", problem.c_str());
  std::exit(1);
}

struct totals {
  std::uint64_t refused, wire_bytes;
};

#ifdef QUILL
#include "quill/Backend.h"
#include "quill/Frontend.h"
#include "quill/LogMacros.h"
#include "quill/Logger.h"
#include "quill/sinks/FileSink.h"

static quill::Logger *logger;
#define STATEMENT(printf_format, brace_format, ...) LOG_INFO(logger, brace_format, __VA_ARGS__)
DEFINE_SITES(cpp_sites)

static const call_site *start(const char *file, const std::string &language) {
  const quill::PatternFormatterOptions brief{"%(time) %(log_level) %(message)"};
  const quill::PatternFormatterOptions full{
      "%(time) %(log_level:<5) %(logger) %(short_source_location) %(message)", "%Y-%m-%d %H:%M:%S.%Qus"};
  quill::Backend::start();
  logger = quill::Frontend::create_or_get_logger(
      "load", quill::Frontend::create_or_get_sink<quill::FileSink>(file),
      language == "named" ? full : brief);
  return cpp_sites;
}

static totals flush() {
  logger->flush_log();
  return {0, 0};
}
#elif defined(SPDLOG)
#include <spdlog/async.h>
#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/spdlog.h>

static spdlog::logger *logger;
#define STATEMENT(printf_format, brace_format, ...) logger->info(brace_format, __VA_ARGS__)
DEFINE_SITES(cpp_sites)

static const call_site *start(const char *file, const std::string &) {
  logger = spdlog::basic_logger_st<spdlog::async_factory>("load", file).get();
  logger->set_pattern("%Y-%m-%dT%H:%M:%S.%e %l %v");
  return cpp_sites;
}

// The asynchronous logger's own flush does not wait.
static totals flush() {
  spdlog::shutdown();
  return {0, 0};
}
#elif defined(RUST)
extern "C" const call_site RUST_SITES[SITES];
extern "C" bool rust_open(const char *url);
extern "C" bool rust_flush();

static const call_site *start(const char *url, const std::string &) {
  require(rust_open(url), "the client did not open");
  return RUST_SITES;
}

static totals flush() {
  require(rust_flush(), "records were refused or not delivered");
  return {0, 0};
}
#else
#include "logdrive.hpp"

extern "C" const call_site c_sites[SITES];
extern "C" logdrive_logger *c_logger;
static logdrive::client client;
static logdrive::logger logger;
#define STATEMENT(printf_format, brace_format, ...) logger.info(brace_format, __VA_ARGS__)
DEFINE_SITES(cpp_sites)

static const call_site *start(const char *url, const std::string &language) {
  client = logdrive::client::open(url);
  require(static_cast<bool>(client), std::string(client.error()));
  logger = client.logger();
  c_logger = logger.handle();
#ifdef LOGDRIVE_CHILD_LOGGERS_MAX  // Released versions, which run.py also measures, have no scopes.
  if (language == "scoped") {
    using logdrive::kv;
    static const logdrive::scope request(kv("user", "ada"), kv("order", 4711), kv("shard", 3));
  }
  if (language == "named") {
    static const logdrive::child_logger named = logger.named("load");
    logger = static_cast<const logdrive::logger &>(named);
  }
#endif
  return language == "c" ? c_sites : cpp_sites;
}

static totals flush() {
  logdrive_stats stats;
  require(client.flush(60000) == LOGDRIVE_OK, "the flush failed");
  require(client.stats(stats) == LOGDRIVE_OK && stats.dropped == 0, "records were dropped");
  return {stats.refused, stats.bytes_wire};
}
#endif

static double seconds(clockid_t clock) {
  timespec now;
  clock_gettime(clock, &now);
  return static_cast<double>(now.tv_sec) + static_cast<double>(now.tv_nsec) / 1e9;
}

template <class Call>
static void loop(int records, Call call) {
  const double begin = seconds(CLOCK_MONOTONIC), cpu = seconds(CLOCK_PROCESS_CPUTIME_ID);
  for (int number = 0; number < records; ++number) call(number);
  const totals total = flush();
  const double elapsed = seconds(CLOCK_MONOTONIC) - begin;
  const double accepted = static_cast<double>(records - total.refused);
  std::printf("{\"time\":%f,\"rate\":%f,\"cpu\":%f,\"bytes\":%f,\"refused\":%f}\n",
              elapsed / accepted * 1e6, accepted / elapsed / 1e6,
              (seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu) / accepted * 1e9,
              static_cast<double>(total.wire_bytes) / accepted, 100 - 100 * accepted / records);
}

// A further fifth of the calls comes first and is not measured: both libraries grow their queues.
template <class Call>
static void latency(int records, double rate, Call call) {
  const double per_nano = ticks_per_nano();
  auto samples = paced(__rdtsc(), 1e9 / rate * per_nano, records + records / 5, call);
  require(flush().refused == 0, "calls were refused");
  samples.erase(samples.begin(), samples.end() - records);
  std::sort(samples.begin(), samples.end());
  const auto quarter = samples.begin() + records / 4;
  const auto slow = std::upper_bound(samples.begin(), samples.end(), 500 * per_nano);
  std::printf("{\"typical\":%f,\"p99.9\":%f,\"slow\":%f}\n",
              std::accumulate(quarter, quarter + records / 2, 0.0) / (records / 2) / per_nano,
              static_cast<double>(samples[records - 1 - records / 1000]) / per_nano,
              100.0 * static_cast<double>(samples.end() - slow) / records);
}

int main(int count, char **arguments) {
  require(count == 6, "see the top of load.cpp for the arguments");
  const std::string name = arguments[1];
  const int used = std::atoi(arguments[4]), records = std::atoi(arguments[5]);
  require(used > 0 && used <= SITES && records > 1, "SITES or RECORDS is out of range");
  const call_site *const sites = start(arguments[2], arguments[3]);
  const auto call = [sites, used, at = 0](int number) mutable {
    sites[at](static_cast<unsigned>(number));
    at = at + 1 == used ? 0 : at + 1;
  };
  if (name == "loop") {
    loop(records, call);
  } else if (name == "warm") {
    latency(records, 100000, call);
  } else {
    other.assign(4 << 20, 1);
    latency(records, 2000, call);
  }
}
