/* Usage: one_line [URL]
 * Opens a client, logs one line and exits. Without a URL it only exits, as a baseline. */
#include "check.h"
#include "logdrive_macros.h"

int main(int count, char **arguments) {
  logdrive_client *client;
  logdrive_logger *logger;
  if (count < 2) return 0;
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  LOGDRIVE_INFO(logger, "order %d", 4711);
  return 0;
}
