/* Usage: service URL crash|idle|fork */
#include <logdrive_macros.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static int log_many(logdrive_logger *logger, const char *text, int count) {
  int refused = 0;
  while (count--)
    refused |= logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, text, strlen(text)) != LOGDRIVE_OK;
  return refused;
}

int main(int count, char **arguments) {
  char error[512] = "usage: service URL MODE";
  logdrive_client *client;
  logdrive_logger *logger;
  int failed = 0;
  if (count != 3 || logdrive_open_url(arguments[1], &client, error, sizeof error) != LOGDRIVE_OK) {
    fprintf(stderr, "%s\n", error);
    return 1;
  }
  logdrive_stream(client, NULL, &logger);
  if (!strcmp(arguments[2], "crash")) {
    failed = log_many(logger, "before the kill", 2000);
    if (!failed) raise(SIGKILL);
  } else if (!strcmp(arguments[2], "fork")) {
    /* Before the first record: qemu-user 7.2 aborts if a threaded process's child starts a thread. */
    pid_t child = fork();
    if (child < 0 || (child && wait(&failed) < 0)) return 1;
    failed |= log_many(logger, child ? "parent" : "child", 1000);
  } else {
    failed = log_many(logger, "restarted", 1);
    while (getchar() != EOF) continue;
  }
  return logdrive_close(client, 60000) != LOGDRIVE_OK || failed;
}
