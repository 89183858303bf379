/* Usage: abandoned URL leave|return CALL STRIDE
 *        abandoned URL storm own|shared JUMPS
 * Sends a signal after every STRIDE instructions of a call in turn, or with a timer. The handler
 * leaves with siglongjmp, or logs and returns. Prints the numbers of the abandoned records, how
 * many records of the handler were accepted, and how many others were begun. */
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <sys/time.h>
#include <ucontext.h>

#include "check.h"
#include "logdrive_macros.h"

enum { TRAP_FLAG = 0x100, CHUNK_BYTES = 16384, IDLE_THREADS = 52 };
/* How far below the loop a call is made. Nothing else reaches that far down the stack. */
enum { SHALLOWER = 32 << 10, SAME = 96 << 10, DEEPER = 192 << 10 };

static logdrive_client *client;
static logdrive_logger *logger;
static const char *kind;
static int32_t severity = LOGDRIVE_SEVERITY_INFO;
static int length = 10, is_leaving = 1, is_macro;
static sigjmp_buf target;
static pthread_barrier_t barrier;
static volatile int number, countdown, is_calling, was_hit, handled, refused;

static int is(const char *name) { return strcmp(kind, name) == 0; }

static void on_alarm(int signal) {
  (void)signal;
  was_hit = 1;
  if (!is_leaving) {
    const int32_t code = logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "handler", 7);
    CHECK(code == LOGDRIVE_OK || code == LOGDRIVE_REENTRANT);
    handled += code == LOGDRIVE_OK;
    refused += code == LOGDRIVE_REENTRANT;
  } else if (is_calling) {
    is_calling = 0;
    siglongjmp(target, 1);
  }
}

/* The library can block SIGALRM, unlike SIGTRAP. It arrives once this handler has returned. */
static void on_trap(int signal, siginfo_t *info, void *context) {
  (void)signal, (void)info;
  if (--countdown > 0) return;
  ((ucontext_t *)context)->uc_mcontext.gregs[REG_EFL] &= ~TRAP_FLAG;
  if (countdown == 0) raise(SIGALRM);
}

static __attribute__((noinline)) void start_stepping(void) {
  __asm__ volatile("pushfq; orq %0, (%%rsp); popfq" : : "i"(TRAP_FLAG) : "memory", "cc");
}

static char message[3 * CHUNK_BYTES];
static size_t text_at, message_bytes;

/* Logs the message from `depth` bytes down the stack, and is interrupted after `step` steps. */
static __attribute__((noinline)) void call(size_t depth, int step) {
  char frame[depth];
  /* A deeper call can only tell from what has been overwritten. */
  if (depth == DEEPER) memset(frame, 0, depth);
  __asm__ volatile("" : : "r"(frame) : "memory");
  countdown = step;
  is_calling = 1;
  if (step > 0) start_stepping();
  if (is_macro) {
    LOGDRIVE_INFO(logger, "%d %d %s", number, length, message + text_at);
  } else {
    CHECK_CODE(logdrive_log(logger, severity, message, message_bytes), LOGDRIVE_OK);
  }
  countdown = 0;
  is_calling = 0;
}

/* Returns whether the call was abandoned. */
static int say(size_t depth, int step) {
  text_at = (size_t)sprintf(message, "%d %d ", number, length);
  message_bytes = text_at + (size_t)length;
  memset(message + text_at, 'a' + number % 26, (size_t)length);
  message[message_bytes] = 0;
  if (sigsetjmp(target, 1) != 0) {
    printf("%d\n", number++);
    return 1;
  }
  call(depth, step);
  ++number;
  return 0;
}

static uint64_t enter_scope(const char *name) {
  const logdrive_attribute attribute = logdrive_text(name, "scope");
  uint64_t scope = 0;
  CHECK_CODE(logdrive_scope_enter(&attribute, 1, &scope), LOGDRIVE_OK);
  CHECK(scope != 0);
  return scope;
}

/* Logs a record that takes a new chunk, and leaves no room there for the next. */
static void fill_chunk(void) {
  const int usual = length;
  length = CHUNK_BYTES - 400, is_macro = 0;
  say(SAME, 0);
  /* That move has made the header's binding stale. */
  length = 0, is_macro = 1;
  say(SAME, 0);
  length = usual;
}

/* Returns whether the call had that many steps. */
static int interrupt_at(int step, size_t later_depth) {
  say(SAME, 0);
  say(SAME, 0);
  if (is("move")) fill_chunk();
  const uint64_t scope = is("scope") ? enter_scope("inner") : 0;
  was_hit = 0;
  say(SAME, step);
  say(later_depth, 0);
  if (scope != 0) CHECK_CODE(logdrive_scope_exit(scope), LOGDRIVE_OK);
  return was_hit;
}

static void step_through(int stride) {
  const size_t depths[] = {SAME, SHALLOWER, DEEPER};
  /* A signal stack above the interrupted call must not pass for a shallower frame. */
  char memory[64 << 10];
  stack_t stack = {memory, 0, sizeof memory};
  int rounds = 0;
  /* A cursor moves by itself only to chunks that have been freed. */
  for (int at = 0; at < 100 && is("move"); ++at) fill_chunk();
  say(SAME, 0);
  CHECK_CODE(logdrive_flush(client, 60000), LOGDRIVE_OK);
  for (int step = 1, is_hit = 1; is_hit; step += stride, ++rounds) {
    is_hit = 0;
    for (int at = 0; at < 3; ++at) {
      if (stride > 1 && at != rounds % 3) continue;
      stack.ss_flags = (rounds + at) % 2 == 0 ? 0 : SS_DISABLE;
      CHECK(sigaltstack(&stack, NULL) == 0);
      is_hit |= interrupt_at(step, depths[at]);
    }
  }
  stack.ss_flags = SS_DISABLE;
  CHECK(sigaltstack(&stack, NULL) == 0);
  CHECK(is_leaving || handled > 0);
}

static void storm(int jumps) {
  const struct itimerval often = {{0, 300}, {0, 300}}, never = {{0, 0}, {0, 0}};
  int state = PTHREAD_CANCEL_DISABLE;
  CHECK(setitimer(ITIMER_REAL, &often, NULL) == 0);
  for (int has_jumped = 0; jumps > 0 || has_jumped; jumps -= has_jumped) {
    const uint64_t scope = number % 3 == 0 ? enter_scope("inner") : 0;
    length = number % 31 == 0 ? CHUNK_BYTES : number % 5 * 200;
    is_macro = !has_jumped && number % 2 == 0;
    has_jumped = say(has_jumped ? SHALLOWER : SAME, 0);
    if (scope != 0) CHECK_CODE(logdrive_scope_exit(scope), LOGDRIVE_OK);
  }
  CHECK(setitimer(ITIMER_REAL, &never, NULL) == 0);
  CHECK(pthread_setcancelstate(PTHREAD_CANCEL_ENABLE, &state) == 0);
  CHECK(state == PTHREAD_CANCEL_ENABLE);
}

static void *log_once(void *unused) {
  enter_scope("outer");
  say(SHALLOWER, 0);
  return unused;
}

static void *hold_ring(void *blocked) {
  CHECK_CODE(logdrive_log(logger, LOGDRIVE_SEVERITY_INFO, "handler", 7), LOGDRIVE_OK);
  pthread_barrier_wait(&barrier);
  sigsuspend(blocked);
  return NULL;
}

/* Leaves no private ring for the calling thread. */
static void take_all_rings(void) {
  static sigset_t all;
  sigset_t previous;
  pthread_t thread;
  sigfillset(&all);
  CHECK(pthread_sigmask(SIG_SETMASK, &all, &previous) == 0);
  CHECK(pthread_barrier_init(&barrier, NULL, 2) == 0);
  for (int at = 0; at < IDLE_THREADS; ++at, ++handled) {
    CHECK(pthread_create(&thread, NULL, hold_ring, &all) == 0);
    pthread_barrier_wait(&barrier);
  }
  CHECK(pthread_sigmask(SIG_SETMASK, &previous, NULL) == 0);
}

int main(int count, char **arguments) {
  struct sigaction action;
  logdrive_stats stats;
  pthread_t other;
  CHECK(count == 5);
  kind = arguments[3];
  is_leaving = strcmp(arguments[2], "return") != 0;
  is_macro = is("header") || is("scope") || is("move");
  if (is("move")) length = 400;
  if (is("recorder")) length = CHUNK_BYTES / 2;
  if (is("fragments")) length = CHUNK_BYTES + 100;
  if (is("recorder")) severity = LOGDRIVE_SEVERITY_DEBUG;

  memset(&action, 0, sizeof action);
  action.sa_handler = on_alarm;
  action.sa_flags = SA_ONSTACK;
  CHECK(sigaction(SIGALRM, &action, NULL) == 0);
  action.sa_sigaction = on_trap;
  action.sa_flags = SA_SIGINFO;
  sigaddset(&action.sa_mask, SIGALRM);
  CHECK(sigaction(SIGTRAP, &action, NULL) == 0);

  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  CHECK_CODE(logdrive_logger_named(logger, "child", &logger), LOGDRIVE_OK);
  if (is("shared")) take_all_rings();
  const uint64_t scope = enter_scope("outer");
  say(SAME, 0);
  if (strcmp(arguments[2], "storm") == 0) {
    storm(atoi(arguments[4]));
  } else {
    step_through(atoi(arguments[4]));
  }

  if (is("recorder")) CHECK_CODE(logdrive_dump(client), LOGDRIVE_OK);
  CHECK_CODE(logdrive_flush(client, 60000), LOGDRIVE_OK);
  CHECK_CODE(logdrive_scope_exit(scope), LOGDRIVE_OK);
  severity = LOGDRIVE_SEVERITY_INFO;
  CHECK(pthread_create(&other, NULL, log_once, NULL) == 0);
  CHECK(pthread_join(other, NULL) == 0);
  stats.struct_size = sizeof stats;
  CHECK_CODE(logdrive_get_stats(client, &stats), LOGDRIVE_OK);
  CHECK(stats.refused == (uint64_t)refused);
  CHECK_CODE(logdrive_close(client, 60000), LOGDRIVE_OK);
  printf("%d\n%d\n", handled, number);
  return 0;
}
