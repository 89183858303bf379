/* A server with its own log function. It starts as root, and its worker runs as another user.
 *
 *   cc daemon.c -o daemon $(pkg-config --cflags --libs logdrive)
 *   sudo ./daemon 'receivers://127.0.0.1:9092/app?name=shop' 65534
 *
 * Each line of standard input is a request, and "crash" aborts the worker. SIGUSR1 reopens the log
 * files, and SIGHUP reloads the configuration.
 *
 * To write a file too, in place of your own, add
 * &destination.file=file:///var/log/shop.log&direct_writes=true to the URL. A call then normally
 * writes its line before it returns. If its thread has any signal blocked, it leaves that to the
 * background thread, because it might be inside a signal handler. direct_writes is off by default,
 * because it adds system calls to log calls.
 *
 * A daemon needs no crash handler. The last records arrive once another worker, or the program's
 * next start, has called logdrive_reopen or logged.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <logdrive_macros.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <syslog.h>
#include <unistd.h>

static logdrive_client *client;
static logdrive_logger *logger;

static int32_t severity_of(int priority) {
  switch (LOG_PRI(priority)) {
    case LOG_EMERG:
    case LOG_ALERT:
    case LOG_CRIT: return LOGDRIVE_SEVERITY_FATAL;
    case LOG_ERR: return LOGDRIVE_SEVERITY_ERROR;
    case LOG_WARNING: return LOGDRIVE_SEVERITY_WARN;
    case LOG_DEBUG: return LOGDRIVE_SEVERITY_DEBUG;
    default: return LOGDRIVE_SEVERITY_INFO;
  }
}

static void server_log(int priority, const char *format, ...) {
  va_list arguments;
  va_start(arguments, format);
  logdrive_vlogf(logger, severity_of(priority), format, arguments);
  va_end(arguments);
}

static void access_log(const char *line, size_t length) {
  const logdrive_attribute end = logdrive_text("logdrive.end", "\n");
  logdrive_log_with(logger, LOGDRIVE_SEVERITY_INFO, line, length, &end, 1, NULL);
}

/* Until the first call, `logger` is null, and log calls are refused.
 *
 * A reload need not call this, unless the URL may have changed. The old client is closed without
 * waiting, since an outage would otherwise stop the server for five seconds. No other thread may
 * use the old logger afterwards. Keep the old client if the process has dropped root and the URL
 * has a file that only root can open.
 */
static int open_log(const char *url) {
  char error[512];
  logdrive_client *opened;
  if (logdrive_open_url(url, &opened, error, sizeof error) != LOGDRIVE_OK) {
    fprintf(stderr, "%s\n", error);
    return -1;
  }

  logdrive_client *previous = client;
  client = opened;
  logdrive_stream(client, NULL, &logger);
  logdrive_close(previous, 0); /* The new client delivers what is left. */
  return 0;
}

/* Starts the client's threads at once, and not at the first record, and reopens the log files.
 *
 * It fails if the process cannot use the directories of the rings and the spool. Logging then
 * continues, but a crash or reboot can lose the waiting records. If your daemon has closed standard
 * error, write that error to your own log instead.
 */
static void reopen_log(void) {
  char error[512];
  if (logdrive_reopen(client, error, sizeof error) != LOGDRIVE_OK) {
    fprintf(stderr, "%s\n", error);
  }
}

static void serve(void) {
  char request[256];
  char line[300];
  /* Without a buffer, a crash takes no further requests with it. */
  setvbuf(stdin, NULL, _IONBF, 0);
  while (fgets(request, sizeof request, stdin) != NULL) {
    request[strcspn(request, "\n")] = '\0';
    if (strcmp(request, "crash") == 0) {
      server_log(LOG_ERR, "assertion failed");
      abort();
    }

    const int length = snprintf(line, sizeof line, "\"GET %s\" 200", request);
    access_log(line, (size_t)length);
  }
}

static void start_worker(uid_t user, const sigset_t *signals) {
  const pid_t worker = fork();
  if (worker < 0) {
    server_log(LOG_CRIT, "cannot fork: %m");
    exit(1);
  }
  if (worker > 0) {
    return;
  }

  sigprocmask(SIG_UNBLOCK, signals, NULL);
  if (setgid(user) != 0 || setuid(user) != 0) {
    server_log(LOG_CRIT, "cannot become user %d: %m", (int)user);
    exit(1);
  }
  reopen_log();
  serve();
  exit(0);
}

int main(int argc, char **argv) {
  if (argc != 3) {
    fprintf(stderr, "usage: %s URL USER_ID\n", argv[0]);
    return 2;
  }
  const char *url = argv[1];
  const uid_t user = (uid_t)atoi(argv[2]);

  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGCHLD);
  sigaddset(&signals, SIGHUP);
  sigaddset(&signals, SIGUSR1);
  sigprocmask(SIG_BLOCK, &signals, NULL);

  if (open_log(url) != 0) {
    return 1;
  }
  server_log(LOG_NOTICE, "starting");
  start_worker(user, &signals);

  for (int number; sigwait(&signals, &number) == 0;) {
    int status;
    if (number == SIGUSR1) {
      reopen_log();
      server_log(LOG_NOTICE, "reopened");
    } else if (number == SIGHUP && open_log(url) == 0) {
      server_log(LOG_NOTICE, "reloaded");
    } else if (number == SIGCHLD && waitpid(-1, &status, WNOHANG) > 0) {
      if (WIFEXITED(status)) {
        return WEXITSTATUS(status);
      }
      server_log(LOG_WARNING, "a worker died of signal %d", WTERMSIG(status));
      start_worker(user, &signals);
    }
  }
  return 1;
}
