/* Unloads a plugin that embeds the static library: PROGRAM PLUGIN URL. */
#include <dlfcn.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>

#include "check.h"
#include "logdrive.h"

static void *plugin;

/* ISO C has no cast from an object pointer to a function pointer. */
static void find(const char *name, void *function) {
  void *found = dlsym(plugin, name);
  CHECK(found != NULL);
  memcpy(function, &found, sizeof found);
}

/* Runs in a thread that ends, because glibc keeps a library whose thread-locals are in use. */
static void *use_plugin(void *url) {
  int32_t (*open_url)(const char *, logdrive_client **, char *, size_t);
  int32_t (*stream)(logdrive_client *, const char *, logdrive_logger **);
  int32_t (*log_text)(logdrive_logger *, int32_t, const char *, size_t);
  int32_t (*close_client)(logdrive_client *, uint64_t);
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  find("logdrive_open_url", &open_url);
  find("logdrive_stream", &stream);
  find("logdrive_log", &log_text);
  find("logdrive_close", &close_client);
  CHECK(open_url(url, &client, NULL, 0) == LOGDRIVE_OK);
  CHECK(stream(client, NULL, &logger) == LOGDRIVE_OK);
  CHECK(log_text(logger, LOGDRIVE_SEVERITY_INFO, "x", 1) == LOGDRIVE_OK);
  CHECK(close_client(client, 10000) == LOGDRIVE_OK);
  return NULL;
}

int main(int count, char **arguments) {
  pthread_t thread;
  struct sigaction action;
  void *handler;
  Dl_info info;
  CHECK(count == 3);
  CHECK((plugin = dlopen(arguments[1], RTLD_NOW | RTLD_LOCAL)) != NULL);
  CHECK(pthread_create(&thread, NULL, use_plugin, arguments[2]) == 0);
  CHECK(pthread_join(thread, NULL) == 0);
  CHECK(dlclose(plugin) == 0);
  CHECK(sigaction(SIGBUS, NULL, &action) == 0);
  memcpy(&handler, &action.sa_sigaction, sizeof handler);
  CHECK(dladdr(handler, &info) != 0 && strcmp(info.dli_fname, arguments[1]) == 0);
  return 0;
}
