// Single-steps calls, for counts.py:
//
//     trace TARGET CONTEXT WARM_UP_CALLS TRACED_CALLS
//
// Writes a `step` for each instruction to standard output, and one of zeros after each call.
#include <signal.h>
#include <ucontext.h>
#include <x86intrin.h>

#include <cstring>

#include "library.hpp"

namespace {

// steps.py reads this layout.
struct step {
  greg_t registers[REG_RIP + 1];
  void *thread_pointer;
  unsigned char code[16];
};

constexpr greg_t trap_flag = 0x100;
// A longer call is cut off here, far above any limit.
constexpr std::size_t steps_max = 2000;

step steps[steps_max];
volatile std::size_t step_count;
volatile greg_t site_address;
// The stack pointer at the site's first instruction, and 0 before that.
volatile greg_t site_stack;

void on_trap(int, siginfo_t *, void *context) {
  greg_t *const registers = static_cast<ucontext_t *>(context)->uc_mcontext.gregs;
  if (registers[REG_RIP] == site_address) site_stack = registers[REG_RSP];
  if (site_stack == 0) return;
  const bool has_returned = registers[REG_RSP] > site_stack;
  if (has_returned || step_count == steps_max) {
    registers[REG_EFL] &= ~trap_flag;
    return;
  }
  step &next = steps[step_count];
  std::memcpy(next.registers, registers, sizeof next.registers);
  std::memcpy(next.code, reinterpret_cast<void *>(registers[REG_RIP]), sizeof next.code);
  next.thread_pointer = __builtin_thread_pointer();
  step_count = step_count + 1;
}

[[gnu::noinline]] void trace(unsigned number) {
  // It aligns the stack, whose lines would otherwise depend on the length of the arguments.
  alignas(64) const step end = {};
  const call_site site = sites.table[number % sites.count];
  step_count = 0;
  site_address = reinterpret_cast<greg_t>(site);
  site_stack = 0;
  __writeeflags(__readeflags() | trap_flag);
  site(number);
  std::fwrite(steps, sizeof(step), step_count, stdout);
  std::fwrite(&end, sizeof end, 1, stdout);
}

}  // namespace

int main(int count, char **arguments) {
  require(count == 5, "usage: trace TARGET CONTEXT WARM_UP_CALLS TRACED_CALLS");
  const unsigned warm_up_calls = std::stoul(arguments[3]);
  const unsigned traced_calls = std::stoul(arguments[4]);
  struct sigaction action = {};
  action.sa_sigaction = on_trap;
  action.sa_flags = SA_SIGINFO;
  require(sigaction(SIGTRAP, &action, nullptr) == 0, "the handler was not installed");
  open_log(arguments[1], arguments[2]);
  warm_up(warm_up_calls);
  for (unsigned call = 0; call < traced_calls; ++call) trace(warm_up_calls + call);
  flush_without_loss();
}
