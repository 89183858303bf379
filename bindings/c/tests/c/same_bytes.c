/* Usage: same_bytes URL
 * Logs statements as C or C++. With -DFORMATS, it also uses C++ formats and `kv`. */
#include <limits.h>

#include "check.h"
#include "logdrive_macros.h"
#ifdef FORMATS
#include "logdrive.hpp"
#endif

int main(int count, char **arguments) {
  logdrive_client *client = NULL;
  logdrive_logger *logger = NULL;
  static char text[601];
  CHECK(count == 2);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  for (int round = 0; round < 600; ++round) {
    const unsigned bits = UINT_MAX - (unsigned)round;
    LOGDRIVE_INFO(logger, "%d %u %x %lld %zu", -round, bits, bits, LLONG_MIN + round, sizeof text);
    LOGDRIVE_WARN(logger, "%.2f %g [%s] %c %5d", round / 3.0, round * 1e9, text, 'a' + round % 26, round);
    LOGDRIVE_ERROR_WITH(logger, "attributes", logdrive_text("text", text));
#ifdef FORMATS
    const logdrive::logger log(logger);
    log.info("{} {} {:.2f} {} [{}]", -round, bits, round / 3.0, round % 2 == 0, static_cast<const char *>(text));
    log.warn("{}", std::string(text), logdrive::kv("round", round), logdrive::kv("half", round * 0.5));
#endif
    text[round] = (char)('a' + round % 26);
  }
  CHECK_CODE(logdrive_close(client, 60000), LOGDRIVE_OK);
  return 0;
}
