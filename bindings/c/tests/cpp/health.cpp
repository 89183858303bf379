// Usage: health URL UNREACHABLE_URL
// Logs a record to two destinations, and prints their states once they have settled.
#include <thread>

#include "logdrive.hpp"

int main(int, char **arguments) {
  logdrive::config options;
  options.set("url", arguments[1]);
  options.set("destination.backup", arguments[2]);
  const auto client = logdrive::client::open(options);
  client.logger().info("order");
  std::string report;
  int settled = 0;
  const auto describe = [&](const logdrive::destination &state) {
    const std::string delivered = std::to_string(state.stats->delivered);
    const bool has_problem = state.problems_count > 0 && *state.problems[0].message != '\0';
    const bool has_json = std::strstr(state.stats_json, ("\"delivered\":" + delivered).c_str()) != nullptr;
    settled += has_json && (state.stats->delivered > 0 || (has_problem && state.stats->stored > 0));
    report += state.name + (" " + delivered + " ") + (has_problem ? state.problems[0].kind : "healthy") + "\n";
  };
  while (settled < 2) {
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
    report.clear();
    settled = 0;
    if (client.health(describe) != LOGDRIVE_OK) {
      return std::fputs(client.error(), stderr), 1;
    }
  }
  std::fputs(report.c_str(), stdout);
}
