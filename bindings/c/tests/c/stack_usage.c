/* Usage: stack_usage URL
 * Prints the most stack, in KiB, that a thread needs to open a client, log and close. The client
 * finds enough orphans that it recovers some of them while it opens. */
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"
#include "logdrive_macros.h"

enum { STACK_BYTES = 1 << 20, UNUSED = 0xa5, ORPHANS = 12 };

static logdrive_client *open_and_log(const char *url) {
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  CHECK_CODE(logdrive_open_url(url, &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  LOGDRIVE_INFO(logger, "order %d took %g ms", 4711, 2.5);
  CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "text", 4), LOGDRIVE_OK);
  return client;
}

/* The children end together, so that none recovers another. */
static void leave_orphans(const char *url) {
  int ready[2], end[2];
  char byte = 0;
  CHECK(pipe(ready) == 0 && pipe(end) == 0);
  for (int index = 0; index < ORPHANS; index++) {
    if (fork() == 0) {
      close(end[1]);
      open_and_log(url);
      _exit(write(ready[1], &byte, 1) != 1 || read(end[0], &byte, 1) != 0);
    }
  }
  close(ready[1]);
  for (int index = 0; index < ORPHANS; index++) CHECK(read(ready[0], &byte, 1) == 1);
  close(end[1]);
  while (wait(NULL) > 0) continue;
}

static void *use_client(void *url) {
  CHECK_CODE(logdrive_close(open_and_log(url), 50000), LOGDRIVE_OK);
  return NULL;
}

int main(int count, char **arguments) {
  CHECK(count == 2);
  leave_orphans(arguments[1]);
  unsigned char *stack =
      mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  CHECK(stack != MAP_FAILED);
  memset(stack, UNUSED, STACK_BYTES);
  pthread_attr_t attributes;
  pthread_t thread;
  CHECK(pthread_attr_init(&attributes) == 0);
  CHECK(pthread_attr_setstack(&attributes, stack, STACK_BYTES) == 0);
  CHECK(pthread_create(&thread, &attributes, use_client, arguments[1]) == 0);
  CHECK(pthread_join(thread, NULL) == 0);
  int unused = 0;
  while (stack[unused] == UNUSED) unused++;
  printf("%d\n", (STACK_BYTES - unused) >> 10);
  return 0;
}
