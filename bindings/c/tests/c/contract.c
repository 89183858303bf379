/* The behaviour in docs/sdk.md. Arguments: the URLs of a receiver and of a closed port. */
#include <errno.h>
#include <stdatomic.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"
#include "logdrive_macros.h"

static char large[300000];
static atomic_int outages;
static logdrive_client *client;
static logdrive_logger *logger;

static void count_outages(const logdrive_warning *warning, void *counter) {
  *(atomic_int *)counter += strcmp(warning->kind, "outage") == 0 && warning->count == 1;
}

static void open_client(const char *url) {
  logdrive_config *config = logdrive_config_new();
  CHECK_CODE(logdrive_config_set(config, "url", url, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_config_on_warning(config, count_outages, &outages, NULL), LOGDRIVE_OK);
  CHECK_CODE(logdrive_open(config, &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  logdrive_config_free(config);
}

static void print(const logdrive_record *record, void *out) {
  const logdrive_attribute *last = &record->attributes[record->attributes_count - 1];
  fprintf(out, "[%.5s] %s=%s\n", record->text, last->name, last->text);
}

static void errno_is_preserved(void) {
  errno = EACCES;
  CHECK_CODE(logdrive_logf(logger, LOGDRIVE_SEVERITY_INFO, "%g", 1.5), LOGDRIVE_OK);
  CHECK(errno == EACCES);
}

int main(int count, char **urls) {
  uint64_t lost;
  int status;
  CHECK(count == 3);
  memset(large, 'x', sizeof large);

  open_client("memory://?redact=password");
  LOGDRIVE_ERROR_WITH(logger, NULL, logdrive_text("password", "secret"));
  CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_ERROR, large, sizeof large), LOGDRIVE_OK);
  CHECK_CODE(logdrive_take_records(client, print, stdout), LOGDRIVE_OK);
  CHECK_CODE(logdrive_close(client, 0), LOGDRIVE_OK);
  fflush(stdout);

  open_client(urls[1]);
  errno_is_preserved();
  if (fork() == 0) {
    errno_is_preserved();
    return logdrive_close(client, 50000);
  }
  CHECK(wait(&status) > 0 && status == 0);
  large[0] = '\0'; /* A binary message is not truncated. */
  CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_ERROR, large, sizeof large), LOGDRIVE_RECORD_TOO_LARGE);
  CHECK(logdrive_flush_checked(client, 50000, &lost) == LOGDRIVE_OK && lost == 1);
  CHECK(logdrive_flush_checked(client, 50000, &lost) == LOGDRIVE_OK && lost == 0);
  CHECK_CODE(logdrive_close(client, 50000), LOGDRIVE_OK);

  open_client(urls[2]);
  LOGDRIVE_INFO(logger, "waits");
  while (outages == 0) {
    CHECK_CODE(logdrive_flush(client, 10), LOGDRIVE_DEADLINE_EXCEEDED);
  }
  CHECK_CODE(logdrive_close(client, 0), LOGDRIVE_DEADLINE_EXCEEDED);
  return 0;
}
