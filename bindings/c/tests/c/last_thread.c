/* Usage: last_thread URL leaves|is_killed|has_another
 * Logs a record, and ends the main thread without ending the process. */
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "check.h"
#include "logdrive.h"

static logdrive_logger *logger;

static void say_exited(void) { puts("exited"); }

static void *outlive_several_checks(void *unused) {
  sleep(3);
  CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "last", 4), LOGDRIVE_OK);
  return unused;
}

static void violate_filter(void) {
  struct sock_filter rules[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_getpgid, 0, 1),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
  const struct sock_fprog filter = {4, rules};
  const struct rlimit no_core = {0, 0};
  CHECK(setrlimit(RLIMIT_CORE, &no_core) == 0);
  CHECK(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0);
  CHECK(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0);
  CHECK(syscall(SYS_getpgid, 0) < 0);
}

int main(int count, char **arguments) {
  logdrive_client *client = NULL;
  CHECK(count == 3);
  CHECK(atexit(say_exited) == 0);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "first", 5), LOGDRIVE_OK);

  if (strcmp(arguments[2], "is_killed") == 0) {
    violate_filter();
  }
  if (strcmp(arguments[2], "has_another") == 0) {
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, outlive_several_checks, NULL) == 0);
  }
  pthread_exit(NULL);
}
