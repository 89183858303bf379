/* Logs one record on a kernel that refuses every socket option: PROGRAM URL. */
#include <errno.h>
#include <stdatomic.h>
#include <sys/socket.h>

#include "check.h"
#include "logdrive.h"

static atomic_int refusals;

/* Takes the place of the C library's function. */
int setsockopt(int socket, int level, int name, const void *value, socklen_t size) {
  (void)socket, (void)level, (void)name, (void)value, (void)size;
  refusals++;
  errno = ENOPROTOOPT;
  return -1;
}

int main(int count, char **arguments) {
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  CHECK(count == 2);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "x", 1), LOGDRIVE_OK);
  CHECK_CODE(logdrive_close(client, 10000), LOGDRIVE_OK);
  CHECK(refusals > 0);
  return 0;
}
