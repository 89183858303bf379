/* Makes ten calls with a null logger, and ten with a closed one. None evaluates its arguments. */
#include "check.h"
#include "logdrive_macros.h"

static int evaluated;

static void log_ten(logdrive_logger *logger) {
  LOGDRIVE_INFO(logger, "%d", ++evaluated);
  LOGDRIVE_INFOF(logger, "%d", ++evaluated);
  LOGDRIVE_FATAL(logger, "%d", ++evaluated);
  LOGDRIVE_FATALF(logger, "%d %d %d %d %d %d %d", ++evaluated, 2, 3, 4, 5, 6, 7);
  LOGDRIVE_LOGF(logger, LOGDRIVE_SEVERITY_WARN, "%d", ++evaluated);
  LOGDRIVE_INFO_WITH(logger, "text", LOGDRIVE_KV("n", ++evaluated));
  LOGDRIVE_INFOF_WITH(logger, (LOGDRIVE_KV("n", 1)), "%d", ++evaluated);
  LOGDRIVE_LOG_WITH(logger, LOGDRIVE_SEVERITY_WARN, "text", LOGDRIVE_KV("n", ++evaluated));
  LOGDRIVE_LOGF_KEYED(logger, LOGDRIVE_SEVERITY_INFO, "key", 3, "%d", ++evaluated);
  LOGDRIVE_LOGF_KEYED_WITH(logger, LOGDRIVE_SEVERITY_INFO, "key", 3, (LOGDRIVE_KV("n", 1)), "%d",
                           ++evaluated);
}

int main(void) {
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  logdrive_stats stats = {.struct_size = sizeof stats};
  log_ten(logger);
  CHECK_CODE(logdrive_open_url("memory://?level=info", &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  /* The thread's cache then holds the logger. */
  LOGDRIVE_INFOF(logger, "open");
  LOGDRIVE_DEBUG(logger, "%d", ++evaluated);
  LOGDRIVE_DEBUGF(logger, "%d", ++evaluated);
  CHECK_CODE(logdrive_get_stats(client, &stats), LOGDRIVE_OK);
  CHECK(stats.refused == 0);
  CHECK_CODE(logdrive_close(client, 60000), LOGDRIVE_OK);
  log_ten(logger);
  CHECK(evaluated == 0);
  return 0;
}
