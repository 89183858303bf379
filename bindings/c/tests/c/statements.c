/* Checks which macro calls take the typed path, by replacing its entry point. */
#include "check.h"
#include "logdrive_macros.h"

static logdrive_logger *logger;
static int64_t places;

int32_t logdrive_log_statement(const logdrive_statement *statement, const char *format, ...) {
  CHECK(statement->logger == logger && statement->severity == LOGDRIVE_SEVERITY_WARN);
  CHECK(statement->id != 0 && format != NULL);
  places = statement->places;
  return LOGDRIVE_OK;
}

#define VARIADIC (-1)
#define EXPECT(expected, ...)                                                                     \
  for (int call = 0; call < 2; ++call) {                                                          \
    places = VARIADIC;                                                                            \
    LOGDRIVE_WARN(logger, __VA_ARGS__);                                                           \
    CHECK(places == (call == 0 ? VARIADIC : (expected)));                                         \
  }

int main(void) {
  logdrive_client *client;
  int evaluated = 0;
  CHECK_CODE(logdrive_open_url("memory://", &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  EXPECT(0, "no arguments");
  EXPECT(0x4210, "%d %d %ld %f", ++evaluated, 2, 3L, 0.5);
  EXPECT(0x37a61584, "%f %s %f %c %f %s %f %u", 1.0, "a", 2.0, 'b', 3.0, "c", 4.0f, 5u);
  EXPECT(0x18, "%s %d", evaluated ? (char[]){'a', '\0'} : "b", *(int[]){[1] = 2, [0] = 1});
  EXPECT(VARIADIC, "%d %d %d %d %d", 1, 2, 3, 4, 5);
  EXPECT(VARIADIC, "%f %f %f %f %f", 1.0, 2.0, 3.0, 4.0, 5.0);
  EXPECT(VARIADIC, "%g", 1.0);
  CHECK(evaluated == 2);
  return logdrive_close(client, 30000);
}
