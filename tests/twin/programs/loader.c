/* Loads, runs and unloads the plugin in its argument. Only the plugin links to logdrive. */
#include <dlfcn.h>
#include <stdbool.h>
#include <stdio.h>

enum { LOADS = 2 };

int main(int count, char **arguments) {
  for (int load = 1; load <= LOADS; ++load) {
    void *plugin = dlopen(arguments[count - 1], RTLD_NOW);
    if (!plugin) {
      fprintf(stderr, "%s\n", dlerror());
      return 99;
    }
    void (*run)(int, bool) = (void (*)(int, bool))dlsym(plugin, "plugin_run");
    run(load, load == LOADS);
    dlclose(plugin);
  }
  return 0;
}
