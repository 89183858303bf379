// Usage: cursor URL
// Logs in several steps, prints how many calls of each reached the library, and kills itself.
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <string>

#include "../c/check.h"
#include "logdrive_macros.h"

static int library_calls;

extern "C" {
decltype(logdrive_log_and_bind) __real_logdrive_log_and_bind;

int32_t __wrap_logdrive_log_and_bind(logdrive_logger *logger, int32_t severity, uint64_t id,
                                     const logdrive_raw *values, void *bindings, uint32_t version) {
  ++library_calls;
  return __real_logdrive_log_and_bind(logger, severity, id, values, bindings, version);
}
}

[[gnu::used]] inline void log_step(logdrive_logger *logger, const std::string &step) {
  library_calls = 0;
  for (int number = 0; number < 2000; ++number) {
    const std::string text("abcdefghijklmnopqrstuvwxyz0123456789ABCD", static_cast<size_t>(number % 41));
    if (step == "attributes") {
      LOGDRIVE_INFOF_WITH(logger, (logdrive_signed("number", number)), "%s %d %s.", step.c_str(),
                          number, text.c_str());
    } else {
      LOGDRIVE_INFO(logger, "%s %d %s.", step.c_str(), number, text.c_str());
    }
  }
  printf("%d\n", library_calls);
  fflush(stdout);
}

static void log_number(logdrive_logger *logger, int32_t severity, int32_t expected) {
  static const logdrive_field field = {nullptr, 0, LOGDRIVE_KIND_UNSIGNED};
  static const logdrive_descriptor descriptor = {
      sizeof descriptor, LOGDRIVE_FORMAT_BRACES, 0, 1, "{}", 2, &field, 1, nullptr};
  const logdrive_raw value = {7, nullptr};
  CHECK_CODE(logdrive_write_array_(logger, severity, logdrive_register(&descriptor), &value), expected);
}

// A binding must not outlive the state that it was made in.
static void check_changes() {
  logdrive_client *client = nullptr;
  logdrive_logger *logger = nullptr;
  CHECK_CODE(logdrive_open_url("memory://", &client, nullptr, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, nullptr, &logger), LOGDRIVE_OK);
  for (int number = 0; number < 3; ++number) log_number(logger, LOGDRIVE_SEVERITY_INFO, LOGDRIVE_OK);
  log_number(logger, 34, LOGDRIVE_INVALID_ARGUMENT);
  CHECK_CODE(logdrive_set_level(client, LOGDRIVE_SEVERITY_WARN), LOGDRIVE_OK);
  library_calls = 0;
  log_number(logger, LOGDRIVE_SEVERITY_INFO, LOGDRIVE_OK);
  CHECK(library_calls == 1);
  for (int number = 0; number < 3; ++number) log_number(logger, LOGDRIVE_SEVERITY_WARN, LOGDRIVE_OK);
  CHECK_CODE(logdrive_close(client, 1000), LOGDRIVE_OK);
  log_number(logger, LOGDRIVE_SEVERITY_WARN, LOGDRIVE_CLOSED);
}

int main(int count, char **arguments) {
  CHECK(count == 2);
  check_changes();
  logdrive_client *client = nullptr;
  logdrive_logger *logger = nullptr;
  logdrive_logger *named = nullptr;
  CHECK_CODE(logdrive_open_url(arguments[1], &client, nullptr, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, nullptr, &logger), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_named(logger, "db", &named), LOGDRIVE_OK);
  log_step(logger, "plain");
  log_step(named, "named");
  const logdrive_attribute request = logdrive_text("request", "r1");
  uint64_t scope = 0;
  CHECK_CODE(logdrive_scope_enter(&request, 1, &scope), LOGDRIVE_OK);
  log_step(named, "attributes");
  log_step(logger, "scoped");
  const pid_t child = fork();
  if (child == 0) {
    log_step(logger, "child");
    raise(SIGKILL);
  }
  CHECK(waitpid(child, nullptr, 0) == child);
  log_step(logger, "parent");
  CHECK_CODE(logdrive_scope_exit(scope), LOGDRIVE_OK);
  log_step(logger, "unscoped");
  raise(SIGKILL);
}
