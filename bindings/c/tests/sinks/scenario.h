// Each program here is run as: PROGRAM FILE exit|abort [URL]. It writes FILE through its framework,
// in glog's layout, and adds logdrive's sink if there is a URL.
#include <cstdlib>
#include <string>
#include <thread>

// If each flush or critical record waited during a stall, this many would exceed the test's limit.
constexpr int repeats = 40;

struct scenario {
  scenario(int count, char **arguments)
      : file(arguments[1]), aborts(arguments[2][0] == 'a'), url(count > 3 ? arguments[3] : nullptr) {}

  const char *file;
  bool aborts;
  const char *url;

  // A sink waits for the network once in ten seconds, so the record before the abort must be the
  // first critical one.
  int criticals() const { return aborts ? 1 : repeats; }
};
