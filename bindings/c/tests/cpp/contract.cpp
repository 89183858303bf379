// The behaviour in docs/sdk.md. LOGDRIVE_URL names a receiver, and the argument a closed port.
#include <unistd.h>

#include <chrono>

#include "../c/check.h"
#include "logdrive.hpp"

int main(int, char **urls) {
  const std::string large(300000, 'x');
  const struct {
    char symbol[4];
    char next[5];
  } order = {{'A', 'B', 'C', 'D'}, "NEXT"};
  const char *null = nullptr;

  auto client = logdrive::client::open("memory://?redact=password");
  client.logger().error(null, "password", "secret");
  client.logger().error(large);
  client.logger().info(order.symbol, "symbol", order.symbol);
  client.take_records([](const logdrive::record &record) {
    std::printf("[%.5s] %s=%s\n", record.text, record.attributes->name, record.attributes->text);
  });

  std::uint64_t lost = 0;
  close(STDIN_FILENO);
  CHECK(setenv("LOGDRIVE_RECORD_TRUNCATE", "false", 1) == 0);
  client = logdrive::client::from_environment();
  char input[32] = "";
  CHECK(readlink("/proc/self/fd/0", input, sizeof input - 1) > 0 && std::strcmp(input, "/dev/null") == 0);
  CHECK_CODE(client.logger().info("{}", 1.5), LOGDRIVE_OK);
  CHECK_CODE(client.logger().error(large), LOGDRIVE_RECORD_TOO_LARGE);
  CHECK(client.flush_checked(50000, lost) == LOGDRIVE_OK && lost == 1);

  static std::atomic<int> outages{0};
  logdrive::config config;
  config.set("url", urls[1]);
  config.on_warning([](const logdrive::warning &it) { outages += std::strcmp(it.kind, "outage") == 0; });
  client = logdrive::client::open(config);
  client.logger().info("waits");
  while (outages == 0) {
    CHECK_CODE(client.flush(10), LOGDRIVE_DEADLINE_EXCEEDED);
  }
  CHECK_CODE(client.close(0), LOGDRIVE_DEADLINE_EXCEEDED);

  // The destructor uses the configured timeout, not the default of five seconds.
  config.set("close.deadline", "6s");
  const auto start = std::chrono::steady_clock::now();
  logdrive::client::open(config).logger().info("waits longer");
  CHECK(std::chrono::steady_clock::now() - start > std::chrono::milliseconds(5700));

  // Still open at exit, so its last warning goes to standard error instead of the callback.
  config.set("close.deadline", "0");
  config.set("name", "unclosed");
  (new logdrive::client(logdrive::client::open(config)))->logger().info("left");
}
