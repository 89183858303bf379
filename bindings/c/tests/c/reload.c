/* Usage: reload PLUGIN URL LOADS
 * Loads and unloads a plugin with a sink, and checks that every load gets the same client. */
#include <dlfcn.h>
#include <string.h>

#include "check.h"
#include "logdrive.h"

int main(int count, char **arguments) {
  logdrive_client *first = NULL;
  CHECK(count == 4);
  for (int left = atoi(arguments[3]); left > 0; --left) {
    logdrive_client *(*run)(const char *), *client;
    void *const plugin = dlopen(arguments[1], RTLD_NOW);
    CHECK(plugin != NULL);
    void *const symbol = dlsym(plugin, "logdrive_plugin_run");
    memcpy(&run, &symbol, sizeof run);
    client = run(arguments[2]);
    first = first == NULL ? client : first;
    CHECK(client != NULL && client == first);
    CHECK(dlclose(plugin) == 0 && dlopen(arguments[1], RTLD_NOW | RTLD_NOLOAD) == NULL);
  }
  CHECK_CODE(logdrive_flush(first, UINT64_MAX), LOGDRIVE_OK);
  return 0;
}
