/* Makes a disk hang: preloaded into the application by fault 41.
 *
 * While the file "hang" exists in HANG_DIR, each write to a file named app.log appends its thread's
 * name to "hung", and then waits. The n-th such write continues once "hang" has n bytes or is gone.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static atomic_long hung_writes;

static int is_log(int fd) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) < 0) return 0;
    const char *name = strrchr(path, '/');
    return name && strcmp(name, "/app.log") == 0;
}

static void note_thread(const char *dir) {
    char path[4096], name[18] = {0};
    snprintf(path, sizeof path, "%s/hung", dir);
    prctl(PR_GET_NAME, name);
    strcat(name, "\n");
    int fd = open(path, O_WRONLY | O_APPEND | O_CREAT, 0600);
    if (syscall(SYS_write, fd, name, strlen(name)) < 0) abort();
    close(fd);
}

ssize_t write(int fd, const void *data, size_t bytes) {
    const char *dir = getenv("HANG_DIR");
    char hang[4096];
    struct stat facts;
    snprintf(hang, sizeof hang, "%s/hang", dir);
    if (is_log(fd) && stat(hang, &facts) == 0) {
        long number = atomic_fetch_add(&hung_writes, 1) + 1;
        note_thread(dir);
        while (stat(hang, &facts) == 0 && facts.st_size < number) usleep(1000);
    }
    return syscall(SYS_write, fd, data, bytes);
}
