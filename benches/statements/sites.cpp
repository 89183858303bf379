// The call sites as C++ statements of -DLOGDRIVE, -DQUILL or -DSPDLOG. The variants:
//
//   -DTHOUSAND      1,000 sites instead of 50
//   -DFIVE_LOGGERS  the loggers take turns
//   -DSTRUCTURED    the values have names
//   -DACCENTED      each string has an é
//   -DSOME_UNICODE  one line in ten has a string that is not ASCII
#include "library.hpp"

#ifdef FIVE_LOGGERS
#define LOGGER loggers[n % logger_count]
#else
#define LOGGER loggers[0]
#endif

#if defined(LOGDRIVE)
#include "logdrive.hpp"
extern logdrive::logger loggers[logger_count];
#define INFO(...) LOGGER.info(__VA_ARGS__)
#define NAMED_VALUE(name, value) logdrive::kv(#name, value)
#define STRUCTURED_TEXT(message, placeholders) message
#elif defined(QUILL)
#include "quill/LogMacros.h"
#include "quill/Logger.h"
extern quill::Logger *loggers[logger_count];
#define INFO(...) LOG_INFO(LOGGER, __VA_ARGS__)
#define NAMED_VALUE(name, value) value
#define STRUCTURED_TEXT(message, placeholders) message placeholders
#elif defined(SPDLOG)
#include <spdlog/logger.h>
extern spdlog::logger *loggers[logger_count];
#define INFO(...) LOGGER->info(__VA_ARGS__)
#endif

#ifdef STRUCTURED
#define VALUE NAMED_VALUE
#define STATEMENT(printf_format, brace_format, message, placeholders, ...)                        \
  INFO(STRUCTURED_TEXT(message, placeholders), __VA_ARGS__)
#else
#define VALUE(name, value) value
#define STATEMENT(printf_format, brace_format, message, placeholders, ...)                        \
  INFO(brace_format, __VA_ARGS__)
#endif

#ifdef THOUSAND
DEFINE_THOUSAND_SITES
#else
DEFINE_SITES
#endif
