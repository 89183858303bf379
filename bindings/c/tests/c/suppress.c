/* Checks logdrive_suppress: what it knows, that it counts, and that a fork and a close end it. */
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"
#include "logdrive.h"

static logdrive_logger *logger;
static uint64_t id;

/* Logs until the shortcut is taken, and prints the number of suppressed calls. */
static void flood(void) {
  CHECK(logdrive_suppress(logger, LOGDRIVE_SEVERITY_INFO, id) == 0);
  CHECK_CODE(logdrive_log_registered(logger, LOGDRIVE_SEVERITY_INFO, id, NULL), LOGDRIVE_OK);
  CHECK(logdrive_suppress(logger, LOGDRIVE_SEVERITY_INFO, id) == 0);
  int calls = 1;
  do {
    CHECK(++calls < 1000);
    CHECK_CODE(logdrive_log_registered(logger, LOGDRIVE_SEVERITY_INFO, id, NULL), LOGDRIVE_OK);
  } while (!logdrive_suppress(logger, LOGDRIVE_SEVERITY_INFO, id));
  printf("%d\n", calls);
  fflush(stdout);
}

int main(int count, char **arguments) {
  logdrive_client *client;
  logdrive_descriptor descriptor;
  int status;
  CHECK(count == 2);
  memset(&descriptor, 0, sizeof descriptor);
  descriptor.struct_size = sizeof descriptor;
  descriptor.dialect = LOGDRIVE_FORMAT_PRINTF;
  descriptor.format = "busy";
  descriptor.format_length = 4;
  id = logdrive_register(&descriptor);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  /* A process has no limit until its first record. */
  CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "start", 5), LOGDRIVE_OK);
  flood();
  CHECK(logdrive_suppress(NULL, LOGDRIVE_SEVERITY_INFO, id) == 0);
  CHECK(logdrive_suppress(logger, LOGDRIVE_SEVERITY_INFO + 256, id) == 0);
  CHECK(logdrive_suppress(logger, LOGDRIVE_SEVERITY_INFO, 0) == 0);
  if (fork() == 0) {
    CHECK(logdrive_suppress(logger, LOGDRIVE_SEVERITY_INFO, id) == 0);
    CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "start", 5), LOGDRIVE_OK);
    flood();
  } else {
    CHECK(wait(&status) > 0 && status == 0);
  }
  CHECK_CODE(logdrive_close(client, 30000), LOGDRIVE_OK);
  CHECK(logdrive_suppress(logger, LOGDRIVE_SEVERITY_INFO, id) == 0);
  return 0;
}
