/* The part of writer.h that the writers in C and C++ share. */
#include "../c/check.h"
#include "logdrive.h"
#include "writer.h"

static logdrive_client *client;
static logdrive_logger *loggers[LOGGERS];

void writer_open(const char *url, size_t loggers_count) {
  CHECK_CODE(logdrive_open_url(url, &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &loggers[0]), LOGDRIVE_OK);
  for (size_t at = 1; at < loggers_count; ++at) {
    char name[24];
    snprintf(name, sizeof name, "%zu", at);
    CHECK_CODE(logdrive_logger_named(loggers[0], name, &loggers[at]), LOGDRIVE_OK);
  }
}

void writer_flush(void) { CHECK_CODE(logdrive_flush(client, 60000), LOGDRIVE_OK); }

void writer_renew_identity(void) { CHECK_CODE(logdrive_renew_identity(client), LOGDRIVE_OK); }

uint64_t writer_refused(void) {
  static logdrive_stats stats;
  stats.struct_size = sizeof stats;
  CHECK_CODE(logdrive_get_stats(client, &stats), LOGDRIVE_OK);
  return stats.refused;
}
