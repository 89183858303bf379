// Usage: lost_total URL COMMAND
// Leaves two records for the closed port in the URL. The command deletes their spool files.
#include <cstdlib>

#include "../c/check.h"
#include "logdrive.hpp"

int main(int, char **arguments) {
  auto client = logdrive::client::open(arguments[1]);
  client.logger().info("first");
  client.logger().info("second");
  CHECK_CODE(client.close(100), LOGDRIVE_DEADLINE_EXCEEDED);
  CHECK(std::system(arguments[2]) == 0);

  client = logdrive::client::open(arguments[1]);
  client.logger().info("next run");
  std::uint64_t total = 0;
  for (int round = 0; total == 0 && round < 5000; ++round) {
    CHECK_CODE(client.flush(10), LOGDRIVE_DEADLINE_EXCEEDED);
    CHECK_CODE(client.lost_total(total), LOGDRIVE_OK);
  }

  logdrive_stats stats;
  CHECK_CODE(client.stats(stats), LOGDRIVE_OK);
  CHECK(total == 2 && stats.dropped == 0 && stats.damaged == 0);
  client.close(0);
}
