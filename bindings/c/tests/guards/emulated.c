/* Usage: emulated URL leaf | general
 *
 * Checks which of the header's writers logs a statement, and prints the lines that the log must have.
 * An emulator cannot step through a call, so this bars one writer at a time and counts the calls that
 * reach the library. Link with --wrap=logdrive_log_and_bind. */
#include "../c/check.h"
#include "logdrive/detail/logdrive_cursor.h"
#include "writer.h"

enum { LEAF = 1, GENERAL = 2 };
/* A few calls reach the library anyway, such as those at the end of a chunk. */
enum { CALLS = 400, FEW_CALLS = CALLS / 4 };

static int library_calls;
/* The writer's pointer to its table. C and C++ each have their own. */
static logdrive_binding_ **writer_table;

int32_t __real_logdrive_log_and_bind(logdrive_logger *logger, int32_t severity, uint64_t id,
                                     const logdrive_raw *values, void *bindings, uint32_t version);

int32_t __wrap_logdrive_log_and_bind(logdrive_logger *logger, int32_t severity, uint64_t id,
                                     const logdrive_raw *values, void *bindings, uint32_t version) {
  ++library_calls;
  writer_table = bindings;
  return __real_logdrive_log_and_bind(logger, severity, id, values, bindings, version);
}

static void log_text(size_t length) {
  static int number;
  char text[CALLS];
  for (size_t at = 0; at < length; ++at) {
    text[at] = (char)('a' + (at + length) % 26);
  }
  text[length] = '\0';
  ++number;
  writer_log(0, number, text, length);
  printf("%d %.1f %d %s %s\n", -number, number + 0.5, number * 7, text, text);
}

enum { BINDINGS = 32 };

/* Makes these writers decline until the library renews the binding. */
static void bar(int writers) {
  logdrive_binding_ *const table = *writer_table;
  for (size_t at = 0; at < BINDINGS; ++at) {
    if ((writers & LEAF) != 0) {
      table[at].leaf_sites = 0;
    }
    if ((writers & GENERAL) != 0) {
      table[at].sites = 0;
    }
  }
}

static int library_calls_without(int writers) {
  library_calls = 0;
  for (size_t call = 0; call < CALLS; ++call) {
    bar(writers);
    log_text(call % 70);
  }
  return library_calls;
}

int main(int count, char **arguments) {
  CHECK(count == 3);
  writer_open(arguments[1], 1);
  for (size_t length = 0; length < CALLS; ++length) {
    log_text(length);
  }
  CHECK(library_calls_without(LEAF | GENERAL) == CALLS);
  if (strcmp(arguments[2], "leaf") == 0) {
    CHECK(library_calls_without(GENERAL) < FEW_CALLS);
  }
  CHECK(library_calls_without(LEAF) < FEW_CALLS);
  writer_flush();
  return 0;
}
