/* Makes each call 5,000 times, for `valgrind --tool=callgrind --collect-atstart=no PROGRAM URL`.
 * Each dump is named after its call, and includes the loop and the code of the headers.
 * With a third argument, a dump instead covers what --toggle-collect selects until the flush. */

#include <valgrind/callgrind.h>

#include "../tests/c/check.h"
#include "calls.h"

static void count(const bench_call *call) {
  for (; call->name != NULL; ++call) {
    call->run(0);
    bench_flush();
    CALLGRIND_TOGGLE_COLLECT;
    for (int number = 0; number < 5000; ++number) {
      call->run(number);
    }
    CALLGRIND_TOGGLE_COLLECT;
    CALLGRIND_DUMP_STATS_AT(call->name);
  }
}

static void count_background(const bench_call *call) {
  for (; call->name != NULL; ++call) {
    for (int number = 0; number < 5000; ++number) {
      call->run(number);
    }
    bench_flush();
    CALLGRIND_DUMP_STATS_AT(call->name);
  }
}

int main(int argc, char **argv) {
  CHECK(argc == 2 || argc == 3);
  bench_open(argv[1]);
  (argc == 2 ? count : count_background)(c_calls);
  (argc == 2 ? count : count_background)(cpp_calls);
  bench_flush();
}
