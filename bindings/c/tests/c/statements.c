/* Checks that the header writes a registered statement itself, by counting the library's calls. */
#include "check.h"
#include "logdrive_macros.h"

static logdrive_client *client;
static logdrive_logger *logger;
static int library_calls;

int32_t __real_logdrive_log_and_bind(logdrive_logger *, int32_t, uint64_t, const logdrive_raw *,
                                     void *, uint32_t);

int32_t __wrap_logdrive_log_and_bind(logdrive_logger *to, int32_t severity, uint64_t id,
                                     const logdrive_raw *values, void *bindings, uint32_t version) {
  ++library_calls;
  return __real_logdrive_log_and_bind(to, severity, id, values, bindings, version);
}

static void compare(const logdrive_record *record, void *expected) {
  CHECK(record->text_length == strlen(expected));
  CHECK(memcmp(record->text, expected, record->text_length) == 0);
}

/* The first call registers the statement, and the second gives the header its binding. */
#define EXPECT(expected, ...)                                                                     \
  library_calls = 0;                                                                              \
  for (int call = 0; call < 5; ++call) {                                                          \
    char text[] = expected;                                                                       \
    LOGDRIVE_WARN(logger, __VA_ARGS__);                                                           \
    CHECK_CODE(logdrive_take_records(client, compare, text), LOGDRIVE_OK);                        \
  }                                                                                               \
  CHECK(library_calls == 1)

int main(void) {
  int evaluated = 0;
  CHECK_CODE(logdrive_open_url("memory://", &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  EXPECT("no arguments", "no arguments");
  EXPECT("1 -2 3 0.5", "%d %d %ld %.1f", ++evaluated > 0, -2, 3L, 0.5);
  EXPECT("1 a 2 b 3 c 4 5", "%.0f %s %.0f %c %.0f %s %.0f %u", 1.0, "a", 2.0, 'b', 3.0, "c", 4.0f, 5u);
  EXPECT("a 1", "%s %d", evaluated ? (char[]){'a', '\0'} : "b", *(int[]){[1] = 2, [0] = 1});
  EXPECT("1 2 3 4 5 6 7", "%d %d %d %d %d %d %d", 1, 2, 3, 4, 5, 6, 7);
  CHECK(evaluated == 5);
  return logdrive_close(client, 30000);
}
