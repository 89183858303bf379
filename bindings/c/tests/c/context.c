/* Logs with context in a parent and a forked child, and then kills itself: context.c URL. */
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"
#include "logdrive_macros.h"

static logdrive_client *client;
static logdrive_logger *logger;

/* Each kind of call, twice, so that the second takes its fastest path. */
static void log_all(logdrive_logger *to, const char *step) {
  for (int pass = 0; pass < 2; ++pass) {
    LOGDRIVE_INFO(to, "%s", step);
    LOGDRIVE_INFO(to, "%.9s", step);
    LOGDRIVE_INFO_WITH(to, step, logdrive_signed("pass", pass));
    CHECK_CODE(logdrive_logf(to, LOGDRIVE_SEVERITY_INFO, "%s", step), LOGDRIVE_OK);
    CHECK_CODE(logdrive_log(to, LOGDRIVE_SEVERITY_INFO, step, strlen(step)), LOGDRIVE_OK);
  }
}

static void check_handles(void) {
  static logdrive_logger *children[LOGDRIVE_CHILD_LOGGERS_MAX];
  const logdrive_attribute nameless = logdrive_text(NULL, "");
  logdrive_client *other;
  logdrive_logger *root, *child;
  uint64_t scope;
  CHECK_CODE(logdrive_open_url("memory://", &other, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(other, NULL, &root), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_named(root, NULL, &child), LOGDRIVE_INVALID_ARGUMENT);
  CHECK_CODE(logdrive_logger_named(NULL, "a", &child), LOGDRIVE_INVALID_ARGUMENT);
  CHECK_CODE(logdrive_logger_with(root, &nameless, 1, &child), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_free(child), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_named(root, "caf\xe9", &child), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_free(child), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_free(root), LOGDRIVE_INVALID_ARGUMENT);
  CHECK_CODE(logdrive_scope_enter(NULL, 1, &scope), LOGDRIVE_INVALID_ARGUMENT);
  CHECK_CODE(logdrive_scope_exit(scope), LOGDRIVE_OK);
  CHECK_CODE(logdrive_scope_exit(7), LOGDRIVE_INVALID_ARGUMENT);
  for (int at = 0; at < LOGDRIVE_CHILD_LOGGERS_MAX; ++at) {
    CHECK_CODE(logdrive_logger_with(root, NULL, 0, &children[at]), LOGDRIVE_OK);
  }
  CHECK_CODE(logdrive_logger_with(children[0], NULL, 0, &child), LOGDRIVE_IO);
  CHECK(child == root);
  CHECK_CODE(logdrive_logger_free(children[5]), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_with(root, NULL, 0, &child), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_free(children[5]), LOGDRIVE_CLOSED);
  CHECK_CODE(logdrive_log(children[5], LOGDRIVE_SEVERITY_INFO, "", 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_log(child, LOGDRIVE_SEVERITY_INFO, "", 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_close(other, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_log(child, LOGDRIVE_SEVERITY_INFO, "", 0), LOGDRIVE_CLOSED);
  /* Handles repeat their index in the level table, but a later client never gets the record. */
  for (int at = 0; at < LOGDRIVE_LEVELS_COUNT - 4; ++at) {
    CHECK_CODE(logdrive_config_free(logdrive_config_new()), LOGDRIVE_OK);
  }
  for (int at = 0; at < 8; ++at) {
    CHECK_CODE(logdrive_open_url("memory://?ring.bytes_max=1MiB", &other, NULL, 0), LOGDRIVE_OK);
    CHECK_CODE(logdrive_stream(other, NULL, &root), LOGDRIVE_OK);
    CHECK_CODE(logdrive_log(children[6], LOGDRIVE_SEVERITY_INFO, "", 0), LOGDRIVE_CLOSED);
    CHECK_CODE(logdrive_close(other, 0), LOGDRIVE_OK);
  }
}

int main(int count, char **arguments) {
  const logdrive_attribute bound[] = {LOGDRIVE_KV("shard", 3), LOGDRIVE_KV("token", "hunter2")};
  const logdrive_attribute request[] = {LOGDRIVE_KV("request", "r1"), LOGDRIVE_KV("shard", 0)};
  const uint8_t trace_id[16] = {0xab, [15] = 1}, span_id[8] = {0xcd, [7] = 2};
  logdrive_logger *named, *db;
  uint64_t outer, inner;
  int status;
  CHECK(count == 2);
  check_handles();
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_named(logger, "db", &named), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_with(named, bound, 2, &db), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_free(named), LOGDRIVE_OK);
  log_all(logger, "plain");
  CHECK_CODE(logdrive_scope_enter(request, 2, &outer), LOGDRIVE_OK);
  CHECK_CODE(logdrive_scope_enter_trace(trace_id, span_id, &inner), LOGDRIVE_OK);
  log_all(logger, "scoped");
  if (fork() == 0) {
    log_all(db, "forked");
    _exit(logdrive_close(client, 30000));
  }
  CHECK(wait(&status) > 0 && status == 0);
  log_all(db, "bound");
  CHECK_CODE(logdrive_scope_exit(outer), LOGDRIVE_OK);
  CHECK_CODE(logdrive_scope_exit(inner), LOGDRIVE_INVALID_ARGUMENT);
  log_all(logger, "plain");
  return raise(SIGKILL);
}
