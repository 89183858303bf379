// Logs format arguments. With -DKV, the last is the attribute "text", which the layout must append.
#include "client.h"
#include "logdrive.hpp"

void writer_log(size_t logger, int number, const char *text, size_t length) {
  const logdrive::logger log(loggers[logger]);
  const std::string_view view(text, length);
#ifdef KV
  log.info("{} {:.1f} {} {} ", -number, number + 0.5, number * 7LL, view, logdrive::kv("text", text));
#else
  log.info("{} {:.1f} {} {} {}", -number, number + 0.5, number * 7LL, view, text);
#endif
}
