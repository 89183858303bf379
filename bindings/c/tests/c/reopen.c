/* Usage: valgrind reopen URL
 * Checks that a closed client leaves no memory behind. The library keeps its own blocks reachable
 * for Valgrind, so this compares their number. */
#include <pthread.h>
#include <valgrind/memcheck.h>

#include "check.h"
#include "logdrive_macros.h"

enum { ROUNDS = 4 };

static void *use_client(void *url) {
  logdrive_client *client;
  logdrive_logger *logger, *child;
  CHECK_CODE(logdrive_open_url(url, &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_named(logger, "child", &child), LOGDRIVE_OK);
  LOGDRIVE_INFO(child, "order %d", 4711);
  CHECK_CODE(logdrive_close(client, UINT64_MAX), LOGDRIVE_OK);
  return NULL;
}

static unsigned long blocks_after(int rounds, char *url) {
  unsigned long leaked = 0, dubious = 0, reachable = 0, suppressed = 0;
  for (pthread_t thread; rounds > 0; --rounds) {
    CHECK(pthread_create(&thread, NULL, use_client, url) == 0 && pthread_join(thread, NULL) == 0);
  }
  VALGRIND_DO_QUICK_LEAK_CHECK;
  VALGRIND_COUNT_LEAK_BLOCKS(leaked, dubious, reachable, suppressed);
  return leaked + dubious + reachable + suppressed;
}

int main(int count, char **arguments) {
  CHECK(count == 2);
  const unsigned long before = blocks_after(1, arguments[1]);
  const unsigned long after = blocks_after(ROUNDS, arguments[1]);
  fprintf(stderr, "%lu blocks, then %lu\n", before, after);
  CHECK(before > 0 && after < before + ROUNDS);
  return 0;
}
