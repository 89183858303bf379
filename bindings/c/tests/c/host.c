/* A host with its own ways to handle signals and to end: host.c SCENARIO URL. The URL "-" runs it
 * without logdrive. It prints one letter for each thing that it observes. */
#include <setjmp.h>
#include <signal.h>
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <ucontext.h>
#include <unistd.h>

#include "check.h"
#include "logdrive_macros.h"

void *__libc_malloc(size_t);
void *__libc_calloc(size_t, size_t);
void *__libc_realloc(void *, size_t);
void __libc_free(void *);

static const char *url;
static logdrive_logger *logger;
static struct sigaction earlier;
static sigjmp_buf resume;
static volatile char *page;
/* Stands for the lock of an interrupted malloc. */
static _Thread_local volatile int is_in_malloc;

static void note(const char *letter) { CHECK(write(STDOUT_FILENO, letter, 1) == 1); }

static void enter_malloc(void) {
  if (is_in_malloc) _exit(70);
}

void *malloc(size_t bytes) { return enter_malloc(), __libc_malloc(bytes); }
void *calloc(size_t count, size_t bytes) { return enter_malloc(), __libc_calloc(count, bytes); }
void *realloc(void *block, size_t bytes) { return enter_malloc(), __libc_realloc(block, bytes); }
void free(void *block) {
  if (block != NULL) enter_malloc();
  __libc_free(block);
}

static void open_log(void) {
  logdrive_client *client = NULL;
  if (strcmp(url, "-") == 0) return;
  CHECK_CODE(logdrive_open_url(url, &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  LOGDRIVE_INFO(logger, "started");
}

static void say(const char *text) {
  if (logger != NULL) LOGDRIVE_INFO(logger, "%s", text);
}

static void handle(int signal, void (*handler)(int, siginfo_t *, void *), unsigned flags) {
  struct sigaction action = {.sa_sigaction = handler, .sa_flags = (int)(flags | SA_SIGINFO)};
  sigaddset(&action.sa_mask, SIGUSR1);
  CHECK(sigaction(signal, &action, &earlier) == 0);
}

static int is_blocked(int signal) {
  sigset_t mask;
  pthread_sigmask(SIG_BLOCK, NULL, &mask);
  return sigismember(&mask, signal);
}

static int read_past_the_end(void) {
  return *(volatile char *)mmap(NULL, 4096, PROT_READ, MAP_SHARED, fileno(tmpfile()), 0);
}

static long sleeps(void) {
  struct rusage use;
  getrusage(RUSAGE_THREAD, &use);
  return use.ru_nvcsw;
}

#define HANDLER(name) \
  static void name(int signal, __attribute__((unused)) siginfo_t *info, __attribute__((unused)) void *context)

HANDLER(report) {
  note(is_blocked(signal) ? "b" : "u");
  note(is_blocked(SIGUSR1) ? "m" : "-");
}

HANDLER(report_and_raise) {
  report(signal, info, context);
  raise(signal);
}

HANDLER(chain) {
  note("c");
  if (earlier.sa_flags & SA_SIGINFO) earlier.sa_sigaction(signal, info, context);
}

HANDLER(chain_or_die) {
  if (earlier.sa_flags & SA_SIGINFO) {
    earlier.sa_sigaction(signal, info, context);
  } else {
    sigaction(signal, &earlier, NULL);
  }
}

static void (*plain_earlier)(int);

static void chain_plainly_or_die(int number) {
  if (plain_earlier == SIG_DFL) {
    signal(number, SIG_DFL);
  } else {
    plain_earlier(number);
  }
}

HANDLER(jump) { siglongjmp(resume, signal); }

HANDLER(repair) { CHECK(signal == SIGSEGV && mprotect((void *)page, 4096, PROT_WRITE) == 0); }

HANDLER(exit_in_malloc) {
  is_in_malloc = signal;
  exit(3);
}

HANDLER(log_in_malloc) {
  is_in_malloc = signal;
  say("crashed");
  CHECK_CODE(logdrive_flush_in_signal_handler(), LOGDRIVE_OK);
  _exit(4);
}

static void *crash(void *argument) {
  raise(SIGABRT);
  return argument;
}

static void terminate(void) { raise(SIGTERM); }

static void *open_in_thread(void *argument) {
  open_log();
  return argument;
}

static void in_thread(void *(*body)(void *)) {
  pthread_t thread;
  CHECK(pthread_create(&thread, NULL, body, NULL) == 0 && pthread_join(thread, NULL) == 0);
}

/* Runs `body` as a fiber whose stack holds a signal frame and 4 KiB. An overflow is a fault. */
static void on_small_stack(void (*body)(void)) {
  const size_t guard_bytes = 64 << 10;
  const size_t bytes = (size_t)sysconf(_SC_MINSIGSTKSZ) + 4096;
  char *memory = mmap(NULL, guard_bytes + bytes, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  CHECK(memory != MAP_FAILED && mprotect(memory + guard_bytes, bytes, PROT_READ | PROT_WRITE) == 0);

  ucontext_t fiber;
  CHECK(getcontext(&fiber) == 0);
  fiber.uc_stack = (stack_t){.ss_sp = memory + guard_bytes, .ss_size = bytes};
  fiber.uc_link = NULL;
  makecontext(&fiber, body, 0);
  setcontext(&fiber);
}

/* Ends the process before the exit handlers that were registered earlier. */
static void leave(void) { _exit(5); }

static int is(const char *scenario, const char *name) { return strcmp(scenario, name) == 0; }

int main(int count, char **arguments) {
  CHECK(count == 3);
  const char *scenario = arguments[1];
  url = arguments[2];
  CHECK(setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0}) == 0);
  if (is(scenario, "one-shot-raises")) {
    handle(SIGBUS, report_and_raise, SA_RESETHAND | SA_NODEFER);
    open_log();
    return read_past_the_end();
  } else if (is(scenario, "one-shot-returns")) {
    handle(SIGBUS, report, SA_RESETHAND);
    open_log();
    return read_past_the_end();
  } else if (is(scenario, "one-shot-request")) {
    handle(SIGTERM, report, SA_RESETHAND);
    open_log();
    raise(SIGTERM);
    raise(SIGTERM);
  } else if (is(scenario, "ignored")) {
    signal(SIGBUS, SIG_IGN);
    open_log();
    raise(SIGBUS);
    note("i");
    return read_past_the_end();
  } else if (is(scenario, "chained")) {
    open_log();
    handle(SIGTERM, chain, 0);
    raise(SIGTERM);
    raise(SIGTERM);
  } else if (is(scenario, "chained-fault")) {
    open_log();
    handle(SIGBUS, chain_or_die, 0);
    return read_past_the_end();
  } else if (is(scenario, "plainly-chained-fault")) {
    open_log();
    plain_earlier = signal(SIGBUS, chain_plainly_or_die);
    return read_past_the_end();
  } else if (is(scenario, "jump")) {
    handle(SIGINT, jump, 0);
    open_log();
    if (!sigsetjmp(resume, 1)) raise(SIGINT);
    const long before = sleeps();
    for (int line = 0; line < 1000; ++line) say("working");
    note(sleeps() - before < 100 ? "a" : "s");
  } else if (is(scenario, "repaired") || is(scenario, "fault-jump")) {
    handle(SIGSEGV, is(scenario, "repaired") ? repair : jump, 0);
    open_log();
    page = mmap(NULL, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (!sigsetjmp(resume, 1)) *page = 1;
    _exit(0);
  } else if (is(scenario, "exit-in-handler") || is(scenario, "exit-in-open-handler")) {
    handle(SIGTERM, exit_in_malloc, is(scenario, "exit-in-handler") ? 0 : SA_NODEFER);
    open_log();
    raise(SIGTERM);
  } else if (is(scenario, "first-record-in-handler")) {
    open_log();
    handle(SIGABRT, log_in_malloc, SA_NODEFER);
    in_thread(crash);
  } else if (is(scenario, "later-handler") || is(scenario, "opened-in-thread")) {
    if (is(scenario, "later-handler")) open_log();
    else in_thread(open_in_thread);
    CHECK(atexit(leave) == 0);
  } else if (is(scenario, "abort")) {
    open_log();
    abort();
  } else if (is(scenario, "terminated")) {
    open_log();
    raise(SIGTERM);
  } else if (is(scenario, "terminated-in-malloc")) {
    open_log();
    is_in_malloc = 1;
    raise(SIGTERM);
  } else if (is(scenario, "terminated-on-small-stack")) {
    open_log();
    on_small_stack(terminate);
  } else if (is(scenario, "daemon")) {
    open_log();
    CHECK(daemon(1, 1) == 0);
    say("serving");
  } else {
    CHECK(is(scenario, "return"));
    open_log();
  }
  return 0;
}
