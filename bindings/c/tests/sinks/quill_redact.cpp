// Usage: quill_redact URL
// Logs the named arguments `pin` and `auth` under patterns that pad, repeat and truncate them.
#include <quill/Backend.h>
#include <quill/Frontend.h>
#include <quill/LogMacros.h>
#include <quill/Logger.h>

#include "logdrive_quill.hpp"

int main(int, char **arguments) {
  quill::Backend::start();
  const auto sink = quill::Frontend::create_or_get_sink<logdrive::quill_sink>("logdrive", arguments[1]);
  for (const char *pattern : {"%(message) | %(named_args)", "%(message:.18)", "%(named_args)"}) {
    quill::Logger *const log = quill::Frontend::create_or_get_logger(pattern, sink, quill::PatternFormatterOptions(pattern));
    LOG_INFO(log, "{{a}} {order} with {auth} and {pin:>2}", 47, "open, sesame", 7);
    log->flush_log();
  }

  // Quill escapes the first byte, which moves the arguments.
  quill::Logger *const log = quill::Frontend::create_or_get_logger("plain", sink, quill::PatternFormatterOptions("%(message)"));
  LOG_INFO(log, "\x01 {pin} of {auth}", "5556", "40005556");
  log->flush_log();
}
