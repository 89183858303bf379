/* Ten threads each log a line and end. Prints whether the arena is still mapped after the close,
 * which it is for as long as any thread's ring has not been freed. Usage: ended_threads URL */
#include <logdrive_macros.h>
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>

#include "check.h"

static logdrive_logger *logger;

static void *log_line(void *number) {
  LOGDRIVE_INFO(logger, "line %d", *(int *)number);
  return NULL;
}

static void *find_arena(void) {
  char line[1024] = "";
  FILE *map = fopen("/proc/self/maps", "r");
  CHECK(map != NULL);

  while (strstr(line, "/arena") == NULL) {
    CHECK(fgets(line, sizeof line, map) != NULL);
  }
  fclose(map);
  return (void *)strtoul(line, NULL, 16);
}

int main(int count, char **arguments) {
  char error[512];
  logdrive_client *client;
  CHECK(count == 2);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, error, sizeof error), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);

  for (int number = 0; number < 10; number++) {
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, log_line, &number) == 0);
    CHECK(pthread_join(thread, NULL) == 0);
  }

  void *arena = find_arena();
  CHECK_CODE(logdrive_close(client, 60000), LOGDRIVE_OK);
  puts(msync(arena, 1, MS_ASYNC) == 0 ? "mapped" : "unmapped");
  return 0;
}
