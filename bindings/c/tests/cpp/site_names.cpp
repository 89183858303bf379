// Usage: site_names URL
// Logs literal and run-time formats, and then waits for the end of its input.
#include <string>

#include "../c/check.h"
#include "logdrive.hpp"
#include "logdrive_macros.h"

static char writable[] = "made-up in static data %d";

int main(int, char **arguments) {
  const auto client = logdrive::client::open(arguments[1]);
  const auto log = client.logger();
  const std::string secret = "made-up";
  for (int number = 0; number < 3; ++number) {
    log.info(logdrive::runtime(secret + " {}"), number);
    logdrive_logf(log.handle(), LOGDRIVE_SEVERITY_INFO, (secret + " %d").c_str(), number);
    logdrive_logf(log.handle(), LOGDRIVE_SEVERITY_INFO, writable, number);
    log.info("literal of a method {}", number);
    LOGDRIVE_INFO(log.handle(), "literal of a macro %d", number);
    logdrive_logf(log.handle(), LOGDRIVE_SEVERITY_INFO, "literal of a function %d", number);
  }
  CHECK(getchar() == EOF);
}
