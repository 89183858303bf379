/* Usage: signal_stack URL
 * Makes each kind of log call on a small signal stack, from the client's first record on, and
 * prints the number of records. */
#include "signal_stack.h"

#include "logdrive_macros.h"

static logdrive_client *client;
static logdrive_logger *logger, *child;
static int records;

static void log_all(logdrive_logger *to) {
  CHECK_CODE(logdrive_log(to, LOGDRIVE_SEVERITY_INFO, "text", 4), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logf(to, LOGDRIVE_SEVERITY_INFO, "%s %d", "format", 1), LOGDRIVE_OK);
  LOGDRIVE_INFO(to, "%s %f", "deferred", 2.5);
  LOGDRIVE_INFO(to, "%p", (void *)to);
  LOGDRIVE_INFO_WITH(to, "attributes", logdrive_signed("signal", 11), logdrive_real("real", 0.5));
  LOGDRIVE_FATAL(to, "signal %d", 11);
  records += 6;
}

static void handler(int signal) {
  (void)signal;
  log_all(logger);
  log_all(child);
  CHECK_CODE(logdrive_flush(client, 50000), LOGDRIVE_OK);
}

int main(int count, char **arguments) {
  CHECK(count == 2);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_named(logger, "child", &child), LOGDRIVE_OK);
  run_on_signal_stack(handler);
  log_all(logger);
  log_all(child);
  run_on_signal_stack(handler);
  printf("%d\n", records);
  return logdrive_close(client, 50000);
}
