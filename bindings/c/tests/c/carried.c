/* Usage: carried URL
 * Checks which loggers stay on the header's path when the cursor takes a new chunk. Each message has
 * its number and the length of its logger's attribute. Prints the number of records. */
#include "check.h"
#include "logdrive_macros.h"

enum { RECORDS_PER_CHUNK = 40, MOVES_MAX = 64, CARRIED_BYTES_MAX = 1024 };

typedef struct child {
  logdrive_logger *logger;
  int length;
} child;

static logdrive_client *client;
static child root;
static int number, library_calls;
static char filler[400];

__typeof__(logdrive_log_and_bind) __real_logdrive_log_and_bind;

int32_t __wrap_logdrive_log_and_bind(logdrive_logger *logger, int32_t severity, uint64_t id,
                                     const logdrive_raw *values, void *bindings, uint32_t version) {
  ++library_calls;
  return __real_logdrive_log_and_bind(logger, severity, id, values, bindings, version);
}

static child child_of(int length) {
  static char name[2 * CARRIED_BYTES_MAX];
  child made = {NULL, length};
  memset(name, 'a' + length % 26, (size_t)length);
  name[length] = 0;
  const logdrive_attribute attribute = logdrive_text("name", name);
  CHECK_CODE(logdrive_logger_with(root.logger, &attribute, 1, &made.logger), LOGDRIVE_OK);
  return made;
}

/* Returns whether the call reached the library. */
static int say(child to) {
  const int before = library_calls;
  LOGDRIVE_INFO(to.logger, "%d %d %s", number, to.length, filler);
  ++number;
  return library_calls - before;
}

/* Returns how many calls reached the library. A cursor takes only chunks that have been freed. */
static int fill(int chunks, const child *loggers, int count) {
  int calls = 0;
  for (int at = 0; at < chunks * RECORDS_PER_CHUNK; ++at) {
    calls += say(loggers[at % count]);
    if (at % (8 * RECORDS_PER_CHUNK) == 0) {
      CHECK_CODE(logdrive_flush(client, 60000), LOGDRIVE_OK);
    }
  }
  return calls;
}

int main(int count, char **arguments) {
  CHECK(count == 2);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &root.logger), LOGDRIVE_OK);
  memset(filler, '.', sizeof filler - 1);
  for (int at = 0; at < 32 * RECORDS_PER_CHUNK; ++at) say(root);

  const child few[] = {root, child_of(3), child_of(20), child_of(50)};
  fill(4, few, 4);
  CHECK(fill(16, few, 4) == 0);

  /* A logger that was bound once is left behind, and an idle one after a while. */
  const child request = child_of(7);
  CHECK(say(request));
  CHECK(!say(request));
  fill(3, few, 1);
  CHECK(!say(few[1]));
  CHECK(say(request));
  fill(MOVES_MAX + 2, few, 1);
  CHECK(say(few[1]));

  /* A context beyond the budget is carried only for its own call. */
  const child large = child_of(CARRIED_BYTES_MAX + 1);
  fill(1, &large, 1);
  CHECK(fill(4, &large, 1) == 0);
  fill(2, few, 1);
  CHECK(say(large));

  CHECK_CODE(logdrive_close(client, 60000), LOGDRIVE_OK);
  printf("%d\n", number);
  return 0;
}
