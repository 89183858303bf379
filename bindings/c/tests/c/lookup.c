/* Forks while the library looks up a host name: lookup.c URL. */
#include <netdb.h>
#include <stdatomic.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "check.h"
#include "logdrive.h"

enum { FORKS_THAT_FLUSH = 8, WAIT_MS_MAX = 250 };

/* Stands for the locks of the C library's resolver. */
static atomic_int is_in_lookup;
static atomic_int is_forking;

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
  (void)host, (void)service, (void)hints, (void)found;
  is_in_lookup = 1;
  while (!is_forking) usleep(1000);
  usleep(50000);
  is_in_lookup = 0;
  return EAI_NONAME;
}

static long now_ms(void) {
  struct timespec now;
  CHECK(clock_gettime(CLOCK_MONOTONIC, &now) == 0);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int child_inherits_lookup(void) {
  int status;
  pid_t child = fork();
  if (child == 0) _exit(is_in_lookup);
  CHECK(waitpid(child, &status, 0) == child);
  return status != 0;
}

int main(int count, char **arguments) {
  logdrive_client *client;
  logdrive_logger *logger;
  CHECK(count == 2);
  CHECK(logdrive_open_url(arguments[1], &client, NULL, 0) == LOGDRIVE_OK);
  CHECK(logdrive_stream(client, NULL, &logger) == LOGDRIVE_OK);

  /* Root's first forks wait for delivery, which would hide the fault. */
  for (int forks = 0; forks < FORKS_THAT_FLUSH; forks++) CHECK(!child_inherits_lookup());

  CHECK(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "started", 7) == LOGDRIVE_OK);
  while (!is_in_lookup) usleep(1000);

  long start_ms = now_ms();
  is_forking = 1;
  CHECK(!child_inherits_lookup() || now_ms() - start_ms >= WAIT_MS_MAX);
  _exit(0);
}
