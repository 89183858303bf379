/* A shared library that logs from its destructor, and does not depend on logdrive. */
static void (*planned)(void);

void library_set_destructor(void (*destructor)(void)) { planned = destructor; }

__attribute__((destructor)) static void finalize(void) {
  if (planned) {
    planned();
  }
}
