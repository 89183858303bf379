// The host's signal actions (see ../host_signals.py). The main thread causes each signal itself, so a
// handler interrupts nothing, and may call any function.
#include <setjmp.h>
#include <sys/mman.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>

#include "adapter.h"
#include "host.hpp"

namespace {

constexpr int deliveries = 2;
constexpr int handler_exit_status = 4;
// More calls mean that the handler loops.
constexpr int calls_max = 20;
constexpr int loop_status = 97;

struct sigaction predecessor;
sigjmp_buf recovery;
int calls;
char *page;
int mapped_file;

int planned_signal() { return std::stoi(planned("SIGNAL")); }

bool is_fault() { return planned_signal() == SIGSEGV || planned_signal() == SIGBUS; }

bool action_has(const std::string &moment, const char *word) { return planned(moment).find(word) != std::string::npos; }

std::string blocked_signals() {
  sigset_t mask;
  pthread_sigmask(SIG_SETMASK, nullptr, &mask);
  std::string numbers = "blocked=";
  for (int number = 1; number < 32; ++number) {
    if (sigismember(&mask, number) == 1) {
      numbers += std::to_string(number) + "+";
    }
  }
  return numbers;
}

void count_state(const std::string &kind) {
  count_call((kind + "," + blocked_signals()).c_str(), ("@@host.signal " + std::to_string(calls) + " @@").c_str());
}

void call_predecessor(int number, siginfo_t *info, void *context) {
  if (predecessor.sa_handler == SIG_DFL || predecessor.sa_handler == SIG_IGN) {
    return;
  }
  if ((predecessor.sa_flags & SA_SIGINFO) != 0) {
    predecessor.sa_sigaction(number, info, context);
  } else {
    predecessor.sa_handler(number);
  }
}

void repair() {
  const int result = planned_signal() == SIGBUS ? ftruncate(mapped_file, 1) : mprotect(page, 1, PROT_READ);
  if (result != 0) {
    _exit(99);
  }
}

void handle(const char *moment, int number, siginfo_t *info, void *context) {
  if (++calls > calls_max) {
    _exit(loop_status);
  }
  const bool has_info = info != nullptr && info->si_signo == number && (!is_fault() || info->si_addr == page);
  count_state(std::string("handler_") + moment + (has_info ? ",siginfo" : ""));
  log_line("handler", calls * round_lines);
  adapter_empty_queue();
  if (action_has(moment, "exit")) {
    std::exit(handler_exit_status);
  }
  if (action_has(moment, "jump")) {
    siglongjmp(recovery, 1);
  }
  if (action_has(moment, "repair")) {
    repair();
  }
  if (action_has(moment, "chain")) {
    call_predecessor(number, info, context);
  }
  if (action_has(moment, "reraise")) {
    if (!action_has(moment, "resethand")) {
      std::signal(number, SIG_DFL);
    }
    std::raise(number);
  }
}

template <bool is_after>
void handle_with_info(int number, siginfo_t *info, void *context) {
  handle(is_after ? "AFTER" : "BEFORE", number, info, context);
}

template <bool is_after>
void handle_plainly(int number) {
  handle_with_info<is_after>(number, nullptr, nullptr);
}

void cause_signal() {
  if (!is_fault()) {
    std::raise(planned_signal());
    return;
  }
  // The file is empty.
  mapped_file = memfd_create("host", 0);
  const int protection = planned_signal() == SIGBUS ? PROT_READ : PROT_NONE;
  page = static_cast<char *>(mmap(nullptr, 1, protection, MAP_SHARED, mapped_file, 0));
  if (planned_signal() == SIGSEGV && ftruncate(mapped_file, 1) != 0) {
    _exit(99);
  }
  (void)*static_cast<volatile char *>(page);
}

}  // namespace

void install_signal_action(const std::string &moment) {
  if (planned(moment) == "none") {
    return;
  }
  const bool is_after = moment == "AFTER";
  struct sigaction action {};
  if (action_has(moment, "ignore")) {
    action.sa_handler = SIG_IGN;
  } else if (action_has(moment, "siginfo")) {
    action.sa_sigaction = is_after ? handle_with_info<true> : handle_with_info<false>;
    action.sa_flags = SA_SIGINFO;
  } else {
    action.sa_handler = is_after ? handle_plainly<true> : handle_plainly<false>;
  }
  action.sa_flags |= action_has(moment, "resethand") ? SA_RESETHAND : 0;
  action.sa_flags |= action_has(moment, "nodefer") ? SA_NODEFER : 0;
  if (action_has(moment, "mask")) {
    sigaddset(&action.sa_mask, SIGUSR1);
  }
  sigaction(planned_signal(), &action, &predecessor);
}

void cause_signals() {
  for (volatile int delivery = 0; planned_signal() != 0 && delivery < deliveries; ++delivery) {
    note_ending();
    adapter_empty_queue();
    if (sigsetjmp(recovery, 1) == 0) {
      cause_signal();
    }
    count_state("survivor");
    for (int number = 0; number < round_lines; ++number) {
      log_line("survivor", delivery * round_lines + number);
    }
  }
}
