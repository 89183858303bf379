/* Usage: checked URL close|exit|fork RECORDS
 * A correct program for the sanitizers and Valgrind. Its threads log RECORDS records each, and share
 * nothing but the client. With `fork`, one child exits at once and another logs a record first.
 * PROVE_RACE and PROVE_LEAK add a bug in the callback. */
#include <pthread.h>
#include <sched.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"
#include "logdrive_macros.h"

enum { THREADS = 3 };

static logdrive_client *client;
static int records;

#ifdef PROVE_RACE
static int unguarded;
static int has_raced;

/* Synchronizes with nothing until the callback has run, because that could order the two writes. */
static void race_with_the_callback(void) {
  ++unguarded;
  while (!__atomic_load_n(&has_raced, __ATOMIC_RELAXED)) sched_yield();
}
#endif

static void on_event(const logdrive_event *event, void *count) {
  (void)event;
  ++*(int *)count;
#ifdef PROVE_RACE
  ++unguarded;
  __atomic_store_n(&has_raced, 1, __ATOMIC_RELAXED);
#endif
#ifdef PROVE_LEAK
  /* The compiler removes an allocation that is only compared with NULL. */
  void *volatile leaked = malloc(4321);
  CHECK(leaked != NULL);
  leaked = NULL;
#endif
}

static void *log_all(void *unused) {
  const logdrive_attribute shard = logdrive_signed("shard", 3);
  char text[300];
  logdrive_logger *logger, *child;
  uint64_t scope;
  memset(text, 'x', sizeof text - 1);
  text[sizeof text - 1] = '\0';
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  for (int at = 0; at < records; at += 5) {
    CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, text, strlen(text)), LOGDRIVE_OK);
    LOGDRIVE_INFO(logger, "%s %d", text, at);
    CHECK_CODE(logdrive_logf(logger, LOGDRIVE_SEVERITY_INFO, "%s %p", text, unused), LOGDRIVE_OK);
    CHECK_CODE(logdrive_logger_with(logger, &shard, 1, &child), LOGDRIVE_OK);
    CHECK_CODE(logdrive_scope_enter(&shard, 1, &scope), LOGDRIVE_OK);
    LOGDRIVE_INFO(logger, "in a scope %d", at);
    LOGDRIVE_INFO_WITH(child, text, logdrive_signed("at", at));
    CHECK_CODE(logdrive_scope_exit(scope), LOGDRIVE_OK);
    CHECK_CODE(logdrive_logger_free(child), LOGDRIVE_OK);
    /* Frees chunks of the rings, for the other threads to reuse. */
    if (at % 500 == 0) CHECK_CODE(logdrive_flush(client, UINT64_MAX), LOGDRIVE_OK);
  }
  return NULL;
}

static void run_child(int logs) {
  int status;
  if (fork() == 0) {
    logdrive_logger *logger;
    if (logs) {
      CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
      LOGDRIVE_INFO(logger, "child");
      CHECK_CODE(logdrive_flush(client, UINT64_MAX), LOGDRIVE_OK);
    }
    exit(0);
  }
  CHECK(wait(&status) > 0 && status == 0);
}

int main(int count, char **arguments) {
  logdrive_config *const config = logdrive_config_new();
  pthread_t threads[THREADS];
  logdrive_stats stats = {.struct_size = sizeof stats};
  CHECK(count == 4);
  records = atoi(arguments[3]);
  CHECK_CODE(logdrive_config_set(config, "url", arguments[1], NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_config_on_event(config, on_event, calloc(1, sizeof(int)), free), LOGDRIVE_OK);
  CHECK_CODE(logdrive_open(config, &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_config_free(config), LOGDRIVE_OK);
  for (int at = 0; at < THREADS; ++at) CHECK(pthread_create(&threads[at], NULL, log_all, NULL) == 0);
#ifdef PROVE_RACE
  race_with_the_callback();
#endif
  for (int at = 0; at < THREADS; ++at) CHECK(pthread_join(threads[at], NULL) == 0);
  CHECK_CODE(logdrive_flush(client, UINT64_MAX), LOGDRIVE_OK);
  CHECK_CODE(logdrive_get_stats(client, &stats), LOGDRIVE_OK);
  if (strcmp(arguments[2], "fork") == 0) {
    run_child(0);
    run_child(1);
  }
  return strcmp(arguments[2], "exit") == 0 ? 0 : logdrive_close(client, UINT64_MAX);
}
