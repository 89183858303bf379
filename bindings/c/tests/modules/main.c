/* Usage: main URL
 * Calls each part of a generated program several times: a statement's first call takes another path.
 * The generated parts.h has PART(name) for each. */
#include "check.h"
#include "logdrive.h"

#define PART(name) void name(logdrive_logger *logger, int round);
#include "parts.h"
#undef PART

int main(int count, char **arguments) {
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  CHECK(count == 2);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  for (int round = 0; round < 4; ++round) {
#define PART(name) name(logger, round);
#include "parts.h"
  }
  CHECK_CODE(logdrive_close(client, 60000), LOGDRIVE_OK);
  return 0;
}
