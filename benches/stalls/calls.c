/* Usage: calls TARGET RATE SECONDS
 *
 * Times each log call, and prints the median, p99.9 and maximum in nanoseconds. TARGET is a URL, or
 * the path of a file that gets the same lines by write(). */
#include <fcntl.h>
#include <logdrive_macros.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define LINE "order %ld was accepted by the gateway and is waiting for its payment in %s"
#define REGION "the default region of the shop, behind the usual load balancer"

static long now_ns(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * 1000000000L + time.tv_nsec;
}

static int ascending(const void *left, const void *right) {
  long a = *(const long *)left, b = *(const long *)right;
  return (a > b) - (a < b);
}

static long time_call(logdrive_logger *logger, int file, long number) {
  char line[256];
  long start = now_ns();
  if (logger) {
    LOGDRIVE_INFOF(logger, LINE, number, REGION);
  } else if (write(file, line, snprintf(line, sizeof line, LINE "\n", number, REGION)) < 0) {
    perror("write");
    exit(1);
  }
  return now_ns() - start;
}

int main(int argc, char **argv) {
  if (argc != 4) return 2;
  long rate = atol(argv[2]);
  long count = rate * atol(argv[3]);
  long *times = calloc(count, sizeof *times);

  char error[512];
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  int file = -1;
  if (!strstr(argv[1], "://")) {
    file = open(argv[1], O_WRONLY | O_CREAT | O_TRUNC | O_APPEND, 0600);
  } else if (logdrive_open_url(argv[1], &client, error, sizeof error) == LOGDRIVE_OK) {
    logdrive_stream(client, NULL, &logger);
  } else {
    fprintf(stderr, "%s\n", error);
    return 1;
  }

  /* The first call starts the threads. */
  time_call(logger, file, 0);
  long start = now_ns();
  for (long number = 0; number < count; number++) {
    long ahead_ns = start + number * 1000000000L / rate - now_ns();
    if (ahead_ns > 1000000) usleep(ahead_ns / 1000);
    times[number] = time_call(logger, file, number);
  }
  if (client && logdrive_close(client, 20000) != LOGDRIVE_OK) return 1;

  qsort(times, count, sizeof *times, ascending);
  printf("%ld %ld %ld\n", times[count / 2], times[count * 999 / 1000], times[count - 1]);
}
