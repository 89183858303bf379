/* The keyed macros, at their first call and once they are registered. */
#include <string.h>

#include "check.h"
#include "logdrive_macros.h"

static char seen[512];

static void add(const logdrive_record *record, void *unused) {
  const size_t used = strlen(seen);
  (void)unused;
  snprintf(seen + used, sizeof seen - used, "%s:%.*s:%d|", record->key ? record->key : "none",
           (int)record->text_length, record->text, (int)record->attributes_count);
}

int main(void) {
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  CHECK_CODE(logdrive_open_url("memory://", &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  for (int pass = 0; pass < 3; ++pass) {
    LOGDRIVE_LOGF_KEYED(logger, LOGDRIVE_SEVERITY_INFO, "ada", 3, "paid %d to %s", 5, "ken");
    LOGDRIVE_LOGF_KEYED(logger, LOGDRIVE_SEVERITY_INFO, "adam", 3, "took %g ms", 2.5);
    LOGDRIVE_LOGF_KEYED(logger, LOGDRIVE_SEVERITY_INFO, NULL, 0, "no key");
    LOGDRIVE_LOGF_KEYED_WITH(logger, LOGDRIVE_SEVERITY_WARN, "ken", 3, (LOGDRIVE_KV("cents", 5)),
                             "owes %d", 5);
    seen[0] = '\0';
    CHECK_CODE(logdrive_take_records(client, add, NULL), LOGDRIVE_OK);
    CHECK(strcmp(seen, "ada:paid 5 to ken:3|ada:took 2.5 ms:3|none:no key:3|ken:owes 5:4|") == 0);
  }
  CHECK_CODE(logdrive_close(client, 1000), LOGDRIVE_OK);
  return 0;
}
