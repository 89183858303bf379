/* Usage: service URL crash|idle|fork */
#include <logdrive_macros.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static logdrive_client *client;
static logdrive_logger *logger;

/* Runs a step with musl's default stack size, which zig's linker would otherwise raise. */
static void on_small_stack(void *(*step)(void *), void *argument) {
  pthread_attr_t attributes;
  pthread_t thread;
  if (pthread_attr_init(&attributes) || pthread_attr_setstacksize(&attributes, 128 << 10) ||
      pthread_create(&thread, &attributes, step, argument) || pthread_join(thread, NULL))
    exit(1);
}

static void *open_client(void *url) {
  char error[512];
  if (logdrive_open_url(url, &client, error, sizeof error) != LOGDRIVE_OK) {
    fprintf(stderr, "%s\n", error);
    exit(1);
  }
  logdrive_stream(client, NULL, &logger);
  return NULL;
}

static void *log_thousand(void *text) {
  for (int index = 0; index < 1000; index++)
    if (logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, text, strlen(text)) != LOGDRIVE_OK) exit(1);
  return NULL;
}

static void *close_client(void *unused) {
  if (logdrive_close(client, 60000) != LOGDRIVE_OK) exit(1);
  return unused;
}

int main(int count, char **arguments) {
  int status = 0;
  if (count != 3) return 1;
  if (!strcmp(arguments[2], "fork")) {
    /* Before any thread: qemu-user 7.2 aborts if a threaded process's child starts a thread. */
    open_client(arguments[1]);
    pid_t child = fork();
    if (child < 0 || (child && wait(&status) < 0)) return 1;
    on_small_stack(log_thousand, child ? "parent" : "child");
  } else if (!strcmp(arguments[2], "crash")) {
    on_small_stack(open_client, arguments[1]);
    on_small_stack(log_thousand, "before the kill");
    on_small_stack(log_thousand, "before the kill");
    raise(SIGKILL);
  } else {
    on_small_stack(open_client, arguments[1]);
    on_small_stack(log_thousand, "restarted");
    while (getchar() != EOF) continue;
  }
  on_small_stack(close_client, NULL);
  return status != 0;
}
