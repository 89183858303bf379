/* Usage: reused_stderr URL DIRECTORY WAY
 * WAY is file, journal, private_file, socket, reload, log, reopened_log, early_file or early_log.
 * Replaces descriptor 2 with DIRECTORY/third or a socket, and has a warning issued. Prints how many
 * bytes have arrived there. */
#include <fcntl.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "check.h"
#include "logdrive.h"

int main(int count, char **arguments) {
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  int ends[2] = {-1, -1};
  int bytes = 0;
  struct stat third;
  CHECK(count == 4 && chdir(arguments[2]) == 0);
  const char *way = arguments[3];
  const int out = dup(1);

  if (strcmp(way, "early_file") == 0) {
    close(2);
    CHECK(open("third", O_RDWR | O_CREAT, 0600) == 2);
  } else if (strcmp(way, "early_log") == 0) {
    CHECK(freopen("third", "w", stderr) != NULL);
  }
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);

  if (strcmp(way, "log") == 0) {
    CHECK(dup2(open("third", O_WRONLY | O_CREAT | O_APPEND, 0600), 2) == 2);
  } else if (strcmp(way, "reopened_log") == 0) {
    CHECK(freopen("third", "w", stderr) != NULL);
  } else if (strcmp(way, "private_file") == 0) {
    close(2);
    CHECK(open("third", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600) == 2);
  } else if (strcmp(way, "socket") == 0) {
    close(2);
    CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0 && ends[0] == 2);
  } else if (strncmp(way, "early", 5) != 0) {
    const int append = strcmp(way, "journal") == 0 ? O_APPEND : 0;
    close(0), close(1), close(2);
    CHECK(creat("first", 0600) == 0 && creat("second", 0600) == 1);
    CHECK(open("third", O_WRONLY | O_CREAT | append, 0600) == 2);
  }
  if (strcmp(way, "reload") == 0) {
    CHECK_CODE(logdrive_close(client, 0), LOGDRIVE_OK);
    CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  }

  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "record", 6), LOGDRIVE_OK);
  CHECK_CODE(logdrive_close(client, 100), LOGDRIVE_DEADLINE_EXCEEDED);

  if (ends[1] >= 0) {
    CHECK(ioctl(ends[1], FIONREAD, &bytes) == 0);
  } else {
    CHECK(stat("third", &third) == 0);
    bytes = (int)third.st_size;
  }
  dprintf(out, "%d\n", bytes);
  return 0;
}
