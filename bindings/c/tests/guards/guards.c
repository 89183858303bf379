/* Usage: guards URL signal | renew | kill
 *        guards URL texts LENGTH_MAX
 *
 * Makes an event occur after each instruction of a log call in turn, or logs strings beside unmapped
 * pages. It ends with SIGKILL, so the log is complete only after a recovery. It prints:
 *
 *   step OFFSET              for each instruction of the usual call, from the start of the program
 *   must LOGGER NUMBER TEXT  for a record that the log must have
 *   may LOGGER NUMBER TEXT   for a record that it may have, or have once more
 *   refused COUNT            at the end
 */
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <ucontext.h>
#include <unistd.h>

#include "../c/check.h"
#include "writer.h"

enum { TRAP_FLAG = 0x100, STEPS_MAX = 20000, TRIES_MAX = 20, PAGE_BYTES = 4096 };
/* Longer than a block, so that the copy of a C string takes its loop. */
static const char stepped_text[] = "a call that is interrupted after each step";

/* The addresses of a call's instructions, in the order in which they run. */
typedef struct path {
  size_t length;
  uintptr_t steps[STEPS_MAX];
} path;

extern const char __executable_start[];

static path usual, traced;
static void (*event)(void);
static volatile size_t steps_taken, event_step;
static volatile sig_atomic_t is_in_call, has_occurred;
static volatile int last_number;

static int next_number(void) {
  last_number = last_number + 1;
  return last_number;
}

/* Unbuffered, so that a fork or a kill neither repeats nor loses a line. */
static void announce(const char *duty, size_t logger, int number, const char *text) {
  CHECK(dprintf(STDOUT_FILENO, "%s %zu %d %s\n", duty, logger, number, text) > 0);
}

static void log_text(size_t logger, const char *duty, const char *text) {
  const int number = next_number();
  writer_log(logger, number, text, strlen(text));
  announce(duty, logger, number, text);
}

/* Registers the statement, and leaves the first logger with a valid binding. */
static void warm_up(void) {
  for (int round = 0; round < 3; ++round) {
    log_text(0, "must", "before");
  }
}

/* Notes the next instruction of the traced call. Returns whether to go on stepping. */
static int trace(uintptr_t address) {
  traced.steps[traced.length] = address;
  traced.length += 1;
  return traced.length < STEPS_MAX;
}

/* Causes the event at its step, unless the call leaves the usual path. Returns whether to go on. */
static int approach_event(uintptr_t address) {
  if (address != usual.steps[steps_taken]) {
    return 0;
  }
  if (steps_taken < event_step) {
    steps_taken = steps_taken + 1;
    return 1;
  }
  has_occurred = 1;
  event();
  return 0;
}

static void on_trap(int signal, siginfo_t *details, void *context) {
  greg_t *const registers = ((ucontext_t *)context)->uc_mcontext.gregs;
  const uintptr_t address = (uintptr_t)registers[REG_RIP];
  int (*const visit)(uintptr_t) = event == NULL ? trace : approach_event;
  (void)signal;
  (void)details;
  if (!is_in_call || !visit(address)) {
    registers[REG_EFL] &= ~TRAP_FLAG;
  }
}

/* Not inlined, so that each call has the same addresses. */
static __attribute__((noinline)) void log_in_steps(int number) {
  is_in_call = 1;
  __asm__ volatile("pushfq; orq %0, (%%rsp); popfq" : : "i"(TRAP_FLAG) : "memory", "cc");
  writer_log(0, number, stepped_text, sizeof stepped_text - 1);
  is_in_call = 0;
  announce("must", 0, number, stepped_text);
}

/* Any one call may meet something rare, such as the end of a chunk. The shortest is the usual one. */
static void find_usual_path(void) {
  usual.length = STEPS_MAX;
  for (int round = 0; round < 5; ++round) {
    warm_up();
    traced.length = 0;
    log_in_steps(next_number());
    if (traced.length < usual.length) {
      usual = traced;
    }
  }
  CHECK(usual.length < STEPS_MAX);
  for (size_t at = 0; at < usual.length; ++at) {
    CHECK(dprintf(STDOUT_FILENO, "step %#lx\n", usual.steps[at] - (uintptr_t)__executable_start) > 0);
  }
}

static void log_to_all(const char *duty) {
  for (size_t logger = 0; logger < LOGGERS; ++logger) {
    log_text(logger, duty, "all");
  }
}

static void log_in_handler(void) { log_to_all("may"); }

static void *run_renewal(void *unused) {
  writer_renew_identity();
  return unused;
}

static void renew_in_another_thread(void) {
  pthread_t other;
  announce("may", 0, last_number, stepped_text);
  CHECK(pthread_create(&other, NULL, run_renewal, NULL) == 0);
  CHECK(pthread_join(other, NULL) == 0);
}

static void die(void) {
  announce("may", 0, last_number, stepped_text);
  raise(SIGKILL);
}

static void interrupt_at(size_t step) {
  event_step = step;
  has_occurred = 0;
  for (int tries = 0; !has_occurred; ++tries) {
    CHECK(tries < TRIES_MAX);
    if (tries > 0) {
      /* A binding in the second entry of its pair has a longer path, until it is replaced. */
      log_to_all("must");
    }
    warm_up();
    steps_taken = 0;
    log_in_steps(next_number());
  }
}

static void interrupt_child_at(size_t step) {
  int status;
  const pid_t child = fork();
  CHECK(child >= 0);
  if (child == 0) {
    interrupt_at(step);
    _exit(1);
  }
  CHECK(waitpid(child, &status, 0) == child);
  CHECK(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
  /* Skips the numbers that the child may have used. */
  last_number = last_number + 2 * LOGGERS * TRIES_MAX;
}

static void interrupt_each_step(void (*chosen)(void), void (*interrupt)(size_t)) {
  event = chosen;
  for (size_t step = 0; step < usual.length; ++step) {
    interrupt(step);
    /* Keeps the ring from filling. */
    if (step % 32 == 0) {
      writer_flush();
    }
  }
}

/* What surrounds each string. No five bytes of a record are like it. */
static const char secret[] = "#####";

/* Returns whether the rings have these bytes anywhere, published or not. */
static int is_in_rings(const char *bytes) {
  FILE *const mappings = fopen("/proc/self/maps", "r");
  char line[1024];
  int is_found = 0;
  CHECK(mappings != NULL);
  while (fgets(line, sizeof line, mappings) != NULL) {
    uintptr_t start, end;
    if (strstr(line, "/arena\n") != NULL) {
      CHECK(sscanf(line, "%lx-%lx", &start, &end) == 2);
      is_found |= memmem((const void *)start, end - start, bytes, strlen(bytes)) != NULL;
    }
  }
  CHECK(fclose(mappings) == 0);
  return is_found;
}

static void log_in_page(char *page, size_t offset, size_t length) {
  char *const text = page + offset;
  memset(page, secret[0], PAGE_BYTES);
  for (size_t at = 0; at < length; ++at) {
    text[at] = (char)('a' + (at + length) % 26);
  }
  text[length] = '\0';
  log_text(length % 2, "must", text);
}

static void log_texts(size_t length_max) {
  /* Two copies of the longest string exceed what a leaf writer takes. */
  enum { BLOCK_BYTES = 32, LONGEST = 280 };
  char *const pages = mmap(NULL, 3 * PAGE_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  CHECK(pages != MAP_FAILED);
  char *const page = pages + PAGE_BYTES;
  CHECK(mprotect(page, PAGE_BYTES, PROT_READ | PROT_WRITE) == 0);

  /* The search sees what the writer has written. */
  log_text(0, "must", "in the ring");
  CHECK(is_in_rings("in the ring"));
  for (size_t length = 0; length <= LONGEST; ++length) {
    log_in_page(page, 1 + length, length);
    CHECK(!is_in_rings(secret));
  }

  for (size_t gap = 0; gap <= BLOCK_BYTES; ++gap) {
    writer_flush();
    for (size_t length = 0; length <= length_max; ++length) {
      log_in_page(page, gap, length);
      log_in_page(page, PAGE_BYTES - 1 - gap - length, length);
    }
    CHECK(!is_in_rings(secret));
  }
}

int main(int count, char **arguments) {
  const struct sigaction action = {.sa_sigaction = on_trap, .sa_flags = SA_SIGINFO};
  CHECK(count >= 3);
  CHECK(sigaction(SIGTRAP, &action, NULL) == 0);
  writer_open(arguments[1], LOGGERS);
  find_usual_path();
  if (strcmp(arguments[2], "signal") == 0) {
    interrupt_each_step(log_in_handler, interrupt_at);
  } else if (strcmp(arguments[2], "renew") == 0) {
    interrupt_each_step(renew_in_another_thread, interrupt_at);
  } else if (strcmp(arguments[2], "kill") == 0) {
    interrupt_each_step(die, interrupt_child_at);
  } else {
    CHECK(strcmp(arguments[2], "texts") == 0 && count == 4);
    log_texts(strtoul(arguments[3], NULL, 10));
  }
  CHECK(dprintf(STDOUT_FILENO, "refused %lu\n", writer_refused()) > 0);
  raise(SIGKILL);
}
