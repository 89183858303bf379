// Every form of a call, in an ordinary function and in one for another architecture.
#include "logdrive.hpp"
#include "logdrive_macros.h"

#define CALLS                                                                \
  char buffer[8] = "text";                                                   \
  log.trace(text);                                                           \
  log.debug(buffer);                                                         \
  log.info("literal", "name", number);                                       \
  log.warn("{} of {}", number, text);                                        \
  log.error({text.data(), 2}, logdrive::kv("name", number));                 \
  log.fatal("map", logdrive::kv("outer", {logdrive::kv(text, number)}));     \
  log.log(logdrive::severity::info, "{}", number, logdrive::kv("n", 0.5));   \
  LOGDRIVE_INFO(log.handle(), "macro %d", number);                           \
  LOGDRIVE_INFO_WITH(log.handle(), "macro", logdrive_signed("name", number));

void ordinary(logdrive::logger log, const std::string &text, int number) { CALLS }

__attribute__((target("arch=haswell"))) void haswell(logdrive::logger log, const std::string &text,
                                                     int number) {
  CALLS
}
