/* Usage: dangling URL variadic|typed|formatted
 * A statement crashes on a dangling string once it is registered, and the handler logs. */
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include "check.h"
#include "logdrive_macros.h"

static logdrive_client *client;
static logdrive_logger *logger;

static void on_crash(int signal) {
  (void)signal;
  LOGDRIVE_FATALF(logger, "crashed");
  _exit(logdrive_flush(client, 60000));
}

static void say(const char *kind, const char *text) {
  if (strcmp(kind, "variadic") == 0) {
    LOGDRIVE_INFO(logger, "%s", text);
  } else if (strcmp(kind, "typed") == 0) {
    LOGDRIVE_INFOF(logger, "%s", text);
  } else {
    LOGDRIVE_INFO(logger, "%.8s", text);
  }
}

int main(int count, char **arguments) {
  const char *const page = mmap(NULL, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  CHECK(count == 3 && page != MAP_FAILED);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  CHECK(signal(SIGSEGV, on_crash) != SIG_ERR);
  for (int call = 0; call < 3; ++call) {
    say(arguments[2], "ada");
  }
  /* The records of two rings need not stay in order. */
  CHECK_CODE(logdrive_flush(client, 60000), LOGDRIVE_OK);
  say(arguments[2], page + 100);
  return 1;
}
