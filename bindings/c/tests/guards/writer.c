/* Logs with LOGDRIVE_INFO, or with -DTYPED, with LOGDRIVE_INFOF. */
#include "client.h"
#include "logdrive_macros.h"

void writer_log(size_t logger, int number, const char *text, size_t length) {
  (void)length;
#ifdef TYPED
  LOGDRIVE_INFOF(loggers[logger], "%d %.1f %lld %s %s", -number, number + 0.5, number * 7LL, text, text);
#else
  LOGDRIVE_INFO(loggers[logger], "%d %.1f %lld %s %s", -number, number + 0.5, number * 7LL, text, text);
#endif
}
