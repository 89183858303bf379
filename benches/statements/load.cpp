// Logs without pauses, flushes, and prints the figures of run.py as JSON:
//
//     load TARGET CONTEXT SITES RECORDS
//
// library.hpp explains TARGET and CONTEXT. The first SITES call sites take turns.
#include <pthread.h>

#include <ctime>

#include "library.hpp"

static double seconds(clockid_t clock) {
  timespec now;
  clock_gettime(clock, &now);
  return static_cast<double>(now.tv_sec) + static_cast<double>(now.tv_nsec) / 1e9;
}

static void loop(unsigned used, unsigned records) {
  const double begin = seconds(CLOCK_MONOTONIC), cpu = seconds(CLOCK_PROCESS_CPUTIME_ID);
  unsigned at = 0;
  for (unsigned number = 0; number < records; ++number) {
    sites.table[at](number);
    at = at + 1 == used ? 0 : at + 1;
  }
  const totals total = flush_log();
  const double elapsed = seconds(CLOCK_MONOTONIC) - begin;
  const double accepted = static_cast<double>(records - total.refused);
  std::printf("{\"time\":%f,\"rate\":%f,\"cpu\":%f,\"bytes\":%f,\"refused\":%f}\n",
              elapsed / accepted * 1e6, accepted / elapsed / 1e6,
              (seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu) / accepted * 1e9,
              static_cast<double>(total.wire_bytes) / accepted, 100 - 100 * accepted / records);
}

int main(int count, char **arguments) {
  require(count == 5, "usage: load TARGET CONTEXT SITES RECORDS");
  const unsigned used = std::stoul(arguments[3]);
  const unsigned records = std::stoul(arguments[4]);
  require(used > 0 && used <= sites.count && records > 1, "SITES or RECORDS is out of range");
  pthread_setname_np(pthread_self(), "main");
  open_log(arguments[1], arguments[2]);
  loop(used, records);
}
