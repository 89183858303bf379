// Logs through copies of child loggers that no longer exist, and then through stale handles.
#include <thread>

#include "expect.h"

using logdrive::kv;

struct service {
  explicit service(const logdrive::logger &given) : log(given) {}
  logdrive::logger log;
};

// Creates and frees more children than the library keeps.
static void serve_requests(bool are_used) {
  const std::string path(3900, 'x');
  for (int request = 0; request < 3200; ++request) {
    const auto child = client.logger().with(kv("path", path));
    CHECK(!are_used || child.debug("disabled by its directive") == LOGDRIVE_OK);
  }
}

// A new thread has no cached loggers.
static void expect_from(const logdrive::logger &log, const char *expected) {
  std::thread([&] { CHECK_CODE(log.info("query {}", 1), LOGDRIVE_OK); }).join();
  expect("a copy", expected);
}

static logdrive::logger used_and_freed(int shard) {
  const auto child = client.logger().with(kv("shard", shard));
  CHECK_CODE(child.debug("disabled by its directive"), LOGDRIVE_OK);
  return logdrive::logger(child.handle());
}

int main() {
  client = logdrive::client::open("memory://?level=info,other=debug");
  const logdrive::logger root = client.logger();
  serve_requests(true);
  const service database(root.named("db").named("pool"));
  const service users(root.named("users").with(kv("shard", 1)));
  const logdrive::logger active = used_and_freed(2), idle = used_and_freed(3);
  expect_from(active, "query 1|shard=2");
  serve_requests(false);
  CHECK(root.named("db").named("pool").handle() == database.log.handle());
  CHECK_CODE(logdrive_logger_free(database.log.handle()), LOGDRIVE_CLOSED);
  expect_from(database.log, "query 1|logger=db.pool");
  expect_from(users.log, "query 1|logger=users|shard=1");
  expect_from(users.log.named("cache"), "query 1|logger=users.cache|shard=1");
  expect_from(active, "query 1|shard=2");
  expect_from(idle, "query 1");

  CHECK_CODE(client.close(0), LOGDRIVE_OK);
  for (int round = 0; round < 5; ++round) {
    CHECK_CODE(root.info("late {}", round), LOGDRIVE_CLOSED);
    CHECK_CODE(active.info("late"), LOGDRIVE_CLOSED);
  }
  CHECK_CODE(logdrive::logger().error("unset {}", 1), LOGDRIVE_INVALID_ARGUMENT);
  return failures;
}
