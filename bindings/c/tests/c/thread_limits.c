/* Usage: thread_limits URL large|none
 * Logs one record in a host with 4 MB of thread-local data, which may be unable to start threads. */
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "check.h"
#include "logdrive.h"

static __thread volatile char large[4000000];

int main(int count, char **arguments) {
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  CHECK(count == 3);
  const int has_threads = strcmp(arguments[2], "none") != 0;
  large[0] = 1;
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  if (!has_threads) {
    const struct rlimit none = {0, 0};
    /* The limit does not apply to root. */
    CHECK(getuid() != 0 || setuid(65534) == 0);
    CHECK(setrlimit(RLIMIT_NPROC, &none) == 0);
  }
  const int32_t expected = has_threads ? LOGDRIVE_OK : LOGDRIVE_STARTING;
  CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "record", 6), expected);
  CHECK_CODE(logdrive_close(client, 50000), LOGDRIVE_OK);
  return 0;
}
