/* Every macro, with a format that is right. With -DWRONG_FORMAT=MACRO or -DWRONG_FORMAT_WITH=MACRO,
 * it must not compile. */
#include "logdrive_macros.h"

void header(logdrive_logger *logger, unsigned only_logged);

#if defined(__x86_64__) && !defined(__cplusplus)
/* Nothing can be inlined into a function for another target. */
__attribute__((target("arch=haswell")))
#endif
void header(logdrive_logger *logger, unsigned only_logged) {
  const int number = 1;
  const void *const pointer = &number;
  LOGDRIVE_TRACE(logger, "no argument");
  LOGDRIVE_DEBUG(logger, "%d", number);
  LOGDRIVE_INFO(logger, "%s %d", "text", number);
  LOGDRIVE_WARN(logger, "%d", number);
  LOGDRIVE_ERROR(logger, "%d", number);
  LOGDRIVE_FATAL(logger, "%d", number);
  LOGDRIVE_TRACEF(logger, "no argument");
  LOGDRIVE_DEBUGF(logger, "%u %zu %c %f", only_logged, sizeof number, 'c', 0.5);
  LOGDRIVE_INFOF(logger, "%s %d", "text", number);
  LOGDRIVE_WARNF(logger, "%p %Lf", pointer, 0.5L);
  LOGDRIVE_ERRORF(logger, "%d %d %d %d %d %s", 1, 2, 3, 4, 5, "six");
  LOGDRIVE_FATALF(logger, "%d %d %d %d %d %d %d", 1, 2, 3, 4, 5, 6, number);
  LOGDRIVE_TRACE_WITH(logger, "text", logdrive_signed("n", number));
  LOGDRIVE_DEBUG_WITH(logger, "text", logdrive_unsigned("n", only_logged));
  LOGDRIVE_INFO_WITH(logger, "text", logdrive_real("n", 0.5), logdrive_boolean("b", 1));
  LOGDRIVE_WARN_WITH(logger, "text", logdrive_text("n", "value"));
  LOGDRIVE_ERROR_WITH(logger, "text", logdrive_bytes("n", "value", 5));
  LOGDRIVE_FATAL_WITH(logger, "cut-off-marker", logdrive_text("n", "value"));
  LOGDRIVE_INFOF_WITH(logger, (logdrive_null("n"), logdrive_binary("b", "x", 1)), "%d", number);
  LOGDRIVE_WARNF_WITH(logger, (logdrive_map("m", NULL, 0)), "no argument");
#ifdef LOGDRIVE_KV
  {
    const struct {
      __extension__ unsigned long bits : 40;
      uint8_t byte;
      char name[4];
    } it = {1, 2, "ada"};
    LOGDRIVE_INFO_WITH(logger, "text", LOGDRIVE_KV("a", it.bits), LOGDRIVE_KV("b", it.byte),
                       LOGDRIVE_KV("c", it.name), LOGDRIVE_KV("d", 1.5f), LOGDRIVE_KV("e", 0));
  }
#endif
#ifdef __cplusplus
  LOGDRIVE_INFO(logger, "%d", std::is_same<int, long>::value);
#else
  LOGDRIVE_INFO(logger, "%s", (char[]){'a', '\0'});
#endif
#ifdef WRONG_FORMAT
  WRONG_FORMAT(logger, "%d", "text");
#endif
#ifdef WRONG_FORMAT_WITH
  WRONG_FORMAT_WITH(logger, (logdrive_signed("a", 1)), "%d", "text");
#endif
}
