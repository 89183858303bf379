/* A daemon that closes all descriptors and opens its own files, sockets and epoll instances on the
 * same numbers: PROGRAM URL RECORDS_BEFORE RECORDS_AFTER. Prints a line once delivery has resumed,
 * and continues at the end of its input. */
#include <dirent.h>
#include <fcntl.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "check.h"
#include "logdrive.h"

/* Above the numbers that the library uses at first. */
#define NUMBERS 900

static struct stat opened[NUMBERS];
static int is_opened[NUMBERS];

static void log_records(logdrive_logger *logger, int count) {
  static int sequence;
  char text[16];
  while (count-- > 0) {
    const int length = snprintf(text, sizeof text, "%d", sequence++);
    CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, text, (size_t)length), LOGDRIVE_OK);
  }
}

/* The number of threads that are not sleeping, apart from this one. */
static int busy_threads(void) {
  DIR *tasks = opendir("/proc/self/task");
  struct dirent *task;
  int busy = -1;
  CHECK(tasks != NULL);
  while ((task = readdir(tasks)) != NULL) {
    char path[300], state = 'S';
    FILE *file;
    snprintf(path, sizeof path, "/proc/self/task/%s/stat", task->d_name);
    if (task->d_name[0] == '.' || (file = fopen(path, "r")) == NULL) continue;
    busy += fscanf(file, "%*d (%*[^)]) %c", &state) == 1 && state != 'S';
    fclose(file);
  }
  closedir(tasks);
  return busy;
}

static void note(int number) {
  CHECK(number >= 0);
  if (number < NUMBERS) is_opened[number] = fstat(number, &opened[number]) == 0;
}

/* Every file and socket holds one unread byte. */
static void open_own(void) {
  int pair[2], number = 0;
  while (number < NUMBERS) {
    note(epoll_create1(0));
    note(number = memfd_create("own", 0));
    CHECK(pwrite(number, "x", 1, 0) == 1);
    CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair) == 0);
    CHECK(write(pair[0], "x", 1) == 1 && write(pair[1], "x", 1) == 1);
    note(pair[0]);
    note(pair[1]);
  }
}

static void check_own(int number) {
  struct stat now;
  struct epoll_event event;
  char bytes[2];
  CHECK(fstat(number, &now) == 0 && now.st_ino == opened[number].st_ino);
  if (S_ISSOCK(now.st_mode) || opened[number].st_dev != opened[0].st_dev) {
    CHECK(read(number, bytes, sizeof bytes) == 1 && bytes[0] == 'x');
  } else {
    CHECK(epoll_wait(number, &event, 1, 0) == 0);
  }
}

int main(int count, char **arguments) {
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  int number;
  CHECK(count == 4);
  /* Entry 0 tells the device of epoll instances. */
  CHECK(fstat(epoll_create1(0), &opened[0]) == 0);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  log_records(logger, atoi(arguments[2]) / 2);
  CHECK_CODE(logdrive_flush(client, 20000), LOGDRIVE_OK);
  /* Stays out of the documented window: a background thread in the middle of a file operation. */
  while (busy_threads() > 0) usleep(1000);
  log_records(logger, atoi(arguments[2]) / 2);
  closefrom(3);
  open_own();
  log_records(logger, atoi(arguments[3]));
  CHECK_CODE(logdrive_flush(client, 20000), LOGDRIVE_OK);
  CHECK(puts("resumed") >= 0 && fflush(stdout) == 0);
  while (getchar() != EOF) continue;
  CHECK_CODE(logdrive_close(client, 20000), LOGDRIVE_OK);
  for (number = 3; number < NUMBERS; number++) {
    if (is_opened[number]) check_own(number);
  }
  return 0;
}
