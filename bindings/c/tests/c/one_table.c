/* One of a module's source files, in C or C++. Each logs before main. With -DMAIN, it is main. */
#include "check.h"
#include "logdrive_macros.h"

__attribute__((constructor)) static void log_records(void) {
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  CHECK_CODE(logdrive_open_url(getenv("URL"), &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  for (int number = 0; number < 3; ++number) {
    LOGDRIVE_INFO(logger, "%d", number);
  }
  CHECK_CODE(logdrive_close(client, 60000), LOGDRIVE_OK);
}

#ifdef MAIN
int main(void) { return 0; }
#endif
