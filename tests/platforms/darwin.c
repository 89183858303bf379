/* A preloaded library with which `getpeername` and the end of a thread behave as on macOS. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <link.h>
#include <poll.h>
#include <pthread.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Fails with EINVAL once both directions are shut down, as in xnu's uipc_syscalls.c. */
int getpeername(int socket, void *address, unsigned *length) {
  struct pollfd state = {socket, 0, 0};
  if (poll(&state, 1, 0) == 1 && (state.revents & POLLHUP)) {
    errno = EINVAL;
    return -1;
  }
  return syscall(SYS_getpeername, socket, address, length);
}

/* dyld frees thread-locals in the destructor of an early key (ThreadLocalVariables.cpp), so the
 * destructors of later keys see their initial values. */
static pthread_key_t early_key;

static int reset_thread_locals(struct dl_phdr_info *module, size_t bytes, void *unused) {
  if (module->dlpi_tls_data == NULL || strstr(module->dlpi_name, "liblogdrive") == NULL) {
    return 0;
  }

  for (int at = 0; at < module->dlpi_phnum; at++) {
    const ElfW(Phdr) *segment = &module->dlpi_phdr[at];
    if (segment->p_type == PT_TLS) {
      memset(module->dlpi_tls_data, 0, segment->p_memsz);
      memcpy(module->dlpi_tls_data, (void *)(module->dlpi_addr + segment->p_vaddr), segment->p_filesz);
    }
  }
  return 0;
}

static void end_thread(void *unused) { dl_iterate_phdr(reset_thread_locals, NULL); }

__attribute__((constructor)) static void create_early_key(void) { pthread_key_create(&early_key, end_thread); }

int pthread_setspecific(pthread_key_t key, const void *value) {
  int (*const real)(pthread_key_t, const void *) = dlsym(RTLD_NEXT, "pthread_setspecific");
  real(early_key, &early_key);
  return real(key, value);
}
