/* A preloaded library with which a program sees pages of PAGE_BYTES, as on some Arm kernels. */
#define _GNU_SOURCE
#include <errno.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static size_t round_up(size_t bytes) { return (bytes + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES; }

/* Another name of the real function in glibc. */
long __sysconf(int name);

long sysconf(int name) { return name == _SC_PAGESIZE ? PAGE_BYTES : __sysconf(name); }

/* A mapping begins at a page. */
void *mmap64(void *at, size_t bytes, int protection, int flags, int file, off64_t offset) {
  if (at == NULL) {
    const long room = syscall(SYS_mmap, NULL, bytes + 2 * PAGE_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0L);
    at = (void *)round_up(room);
    flags |= MAP_FIXED;
  }
  return (void *)syscall(SYS_mmap, at, bytes, protection, flags, file, offset);
}

/* The kernel refuses a start within a page, and frees the whole of the last one. */
int madvise(void *at, size_t bytes, int advice) {
  if ((size_t)at % PAGE_BYTES != 0) {
    errno = EINVAL;
    return -1;
  }
  return syscall(SYS_madvise, at, advice == MADV_REMOVE ? round_up(bytes) : bytes, advice);
}
