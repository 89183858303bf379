/* A server that logs, becomes a daemon, enters an empty chroot and changes its user.
 * Usage: daemon DIRECTORY URL USER */
#include <logdrive_macros.h>
#include <stdlib.h>
#include <unistd.h>

int main(int count, char **arguments) {
  logdrive_client *client;
  logdrive_logger *logger;
  if (count != 4 || logdrive_open_url(arguments[2], &client, NULL, 0) != LOGDRIVE_OK) {
    return 1;
  }
  logdrive_stream(client, NULL, &logger);
  LOGDRIVE_INFO(logger, "starting");
  if (daemon(1, 1) != 0 || chroot(arguments[1]) != 0 || chdir("/") != 0 || setuid(atoi(arguments[3])) != 0) {
    return 1;
  }
  LOGDRIVE_INFO(logger, "serving");
  return 0;
}
