// Opens logdrive for sites.c and sites.cpp.
#include "library.hpp"
#include "logdrive.hpp"

logdrive::logger loggers[logger_count];
extern "C" {
logdrive_logger *c_logger;
}

static logdrive::client client;

void open_log(const char *url, [[maybe_unused]] const std::string &context) {
  client = logdrive::client::open(url);
  require(static_cast<bool>(client), std::string(client.error()));
  for (logdrive::logger &logger : loggers) logger = client.logger();
#ifdef LOGDRIVE_CHILD_LOGGERS_MAX  // Released versions, which run.py also measures, have no context.
  if (context == "scoped" || context == "usual") {
    using logdrive::kv;
    static const logdrive::scope request(kv("user", "ada"), kv("order", 4711), kv("shard", 3));
    require(static_cast<bool>(request), "the scope was not entered");
  }
  if (context != "plain" && context != "scoped") {
    static logdrive::child_logger children[logger_count];
    for (unsigned at = 0; at < logger_count; ++at) {
      children[at] = client.logger().named(logger_name(at, context).c_str());
      loggers[at] = logdrive::logger(children[at].handle());
    }
  }
#endif
  c_logger = loggers[0].handle();
}

totals flush_log() {
  logdrive_stats stats;
  require(client.flush(60000) == LOGDRIVE_OK, "the flush failed");
  require(client.stats(stats) == LOGDRIVE_OK, "the statistics are unavailable");
  require(stats.dropped == 0, "records were dropped");
  return {stats.refused, stats.bytes_wire};
}
