// Times calls in turns, for timing.py:
//
//     driver TARGET CONTEXT
//
// Each line of standard input is "CASE SAMPLES", and is answered with a line of that many times per
// call, in nanoseconds. When the input ends, the driver flushes and prints the number of its calls.
#include <x86intrin.h>

#include <chrono>
#include <iostream>
#include <vector>

#include "library.hpp"

namespace {

using ticks = std::uint64_t;

constexpr unsigned warm_up_calls = 3000;
// The branch predictor needs thousands of calls after another process has had the core.
constexpr unsigned training_calls = 3200;
constexpr unsigned burst_calls = 20;
constexpr std::size_t line_bytes = 64;

// It exceeds a core's private caches.
const std::vector<unsigned char> other_memory(4 << 20, 1);
unsigned calls_made = warm_up_calls;

class tick_rate {
 public:
  double per_nano() const {
    const std::chrono::duration<double, std::nano> passed = std::chrono::steady_clock::now() - began_;
    return static_cast<double>(__rdtsc() - first_) / passed.count();
  }

 private:
  std::chrono::steady_clock::time_point began_ = std::chrono::steady_clock::now();
  ticks first_ = __rdtsc();
};

struct pace {
  double period_ticks;
  unsigned used_sites;
  // So much of `other_memory` is read before each sample.
  std::size_t swept_bytes;
};

void sweep(std::size_t bytes) {
  volatile unsigned char sum = 0;
  for (std::size_t at = 0; at < bytes; at += line_bytes) sum = sum ^ other_memory[at];
}

// Takes a nanosecond or two per step, so that calls begin anywhere within a step of the counter.
void pause_shortly(unsigned steps) {
  volatile std::uint64_t value = 1;
  for (unsigned step = 0; step < steps; ++step) value = value * 0x9e3779b97f4a7c15;
}

// Returns the ticks of each sample of `Calls` calls. The alignment gives the loop the same code
// lines in all programs.
template <unsigned Calls>
[[gnu::noinline, gnu::aligned(line_bytes)]] std::vector<ticks> paced(pace given, unsigned count) {
  // Quill's method, unlike that for single calls, waits for the loads of a burst.
  constexpr bool is_fenced = Calls > 1;
  std::vector<ticks> samples(count);
  const call_site *const table = sites.table;
  const auto period = static_cast<ticks>(given.period_ticks);
  unsigned number = calls_made;
  unsigned at = number % given.used_sites;
  ticks due = 0;
  for (ticks &sample : samples) {
    while (__rdtsc() < due) _mm_pause();
    // A fixed schedule would catch up after a preemption, in a tight loop.
    due = __rdtsc() + period;
    sweep(given.swept_bytes);
    pause_shortly(number / Calls % 16);
    if (is_fenced) _mm_lfence();
    const ticks before = __rdtsc();
    for (unsigned call = 0; call < Calls; ++call) {
      table[at](number);
      ++number;
      at = at + 1 == given.used_sites ? 0 : at + 1;
    }
    if (is_fenced) _mm_lfence();
    sample = __rdtsc() - before;
  }
  calls_made = number;
  return samples;
}

// A further fifth of the samples comes first and is left out: the background threads have just resumed.
template <unsigned Calls>
void print_samples(pace given, unsigned count, double per_nano) {
  const unsigned skipped = count / 5;
  const std::vector<ticks> samples = paced<Calls>(given, skipped + count);
  for (std::size_t at = skipped; at < samples.size(); ++at) {
    std::printf("%.2f ", static_cast<double>(samples[at]) / per_nano / Calls);
  }
  std::printf("\n");
  std::fflush(stdout);
}

void take_turn(const std::string &name, unsigned count, double per_nano) {
  const double microsecond = 1000 * per_nano;
  // No case is to pay for the pages and lines that other processes have displaced.
  paced<1>({0, sites.count, 0}, 2 * sites.count);
  if (name == "warm") {
    paced<1>({2 * microsecond, sites.count, 0}, training_calls);
    print_samples<1>({10 * microsecond, sites.count, 0}, count, per_nano);
  } else if (name == "cold") {
    print_samples<1>({500 * microsecond, sites.count, other_memory.size()}, count, per_nano);
  } else {
    require(name == "bursts", "unknown case: " + name);
    // The first site has only numbers.
    print_samples<burst_calls>({2000 * microsecond, 1, 0}, count, per_nano);
  }
}

}  // namespace

int main(int count, char **arguments) {
  require(count == 3, "usage: driver TARGET CONTEXT");
  const tick_rate rate;
  open_log(arguments[1], arguments[2]);
  warm_up(warm_up_calls);
  std::string name;
  unsigned samples = 0;
  while (std::cin >> name >> samples) take_turn(name, samples, rate.per_nano());
  flush_without_loss();
  std::printf("%u\n", calls_made);
}
