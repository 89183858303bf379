/* Logs numbered lines until /app/exit exists, and prints each one after it is accepted. */
#include <logdrive_macros.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

int main(int argc, char **argv) {
  char error[512] = "usage: shop PREFIX";
  logdrive_client *client;
  logdrive_logger *logger;
  if (argc != 2 || logdrive_open_url(getenv("LOGDRIVE_URL"), &client, error, sizeof error) != LOGDRIVE_OK) {
    fprintf(stderr, "%s\n", error);
    return 2;
  }
  logdrive_stream(client, NULL, &logger);
  setvbuf(stdout, NULL, _IOLBF, 0);

  for (int number = 0; access("/app/exit", F_OK) != 0; number++) {
    LOGDRIVE_INFOF(logger, "%s %d", argv[1], number);
    printf("%s %d\n", argv[1], number);
    usleep(10000);
  }
  return 0;
}
