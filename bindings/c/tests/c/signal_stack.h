/* Runs a function in a signal handler on a stack of SIGNAL_STACK_KIB. An overflow hits a guard and
 * kills the program. */
#ifndef SIGNAL_STACK_H
#define SIGNAL_STACK_H

#include <signal.h>
#include <string.h>
#include <sys/mman.h>

#include "check.h"

static void run_on_signal_stack(void (*handler)(int)) {
  enum { GUARD_BYTES = 1 << 20, STACK_BYTES = SIGNAL_STACK_KIB << 10, MAPPED_BYTES = 2 * GUARD_BYTES };
  char *const memory = (char *)mmap(NULL, MAPPED_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  stack_t stack;
  struct sigaction action;
  CHECK(memory != MAP_FAILED);
  CHECK(mprotect(memory + GUARD_BYTES, GUARD_BYTES, PROT_READ | PROT_WRITE) == 0);
  memset(&stack, 0, sizeof stack);
  stack.ss_sp = memory + GUARD_BYTES;
  stack.ss_size = STACK_BYTES;
  CHECK(sigaltstack(&stack, NULL) == 0);
  memset(&action, 0, sizeof action);
  action.sa_handler = handler;
  action.sa_flags = SA_ONSTACK;
  CHECK(sigaction(SIGUSR1, &action, NULL) == 0);
  CHECK(raise(SIGUSR1) == 0);
}

#endif
