// Usage: copied_child URL
// Logs through plain loggers that were copied from temporary child loggers.
#include "logdrive.hpp"

struct service {
  explicit service(const logdrive::logger &given) : log(given) {}
  logdrive::logger log;
};

int main(int, char **arguments) {
  const auto client = logdrive::client::open(arguments[1]);
  const service database(client.logger().named("db"));
  const service users(client.logger("audit").with(logdrive::kv("shard", 3)));
  for (int at = 0; at < 2; ++at) {
    database.log.error("query {}", at);
    users.log.error("login {}", at);
  }
  database.log.named("pool").error("nested");
}
