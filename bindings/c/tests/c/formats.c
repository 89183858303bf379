/* Logs formats and what snprintf makes of them to two streams: formats.c URL. */
#include <limits.h>
#include <math.h>

#include "check.h"
#include "logdrive_macros.h"

static logdrive_logger *formats;
static logdrive_logger *texts;

#define BOTH(...)                                                                                 \
  do {                                                                                            \
    char text_[4096];                                                                             \
    const int length_ = snprintf(text_, sizeof text_, __VA_ARGS__);                               \
    CHECK(length_ >= 0 && (size_t)length_ < sizeof text_);                                        \
    CHECK_CODE(logdrive_logf(formats, LOGDRIVE_SEVERITY_INFO, __VA_ARGS__), LOGDRIVE_OK);         \
    CHECK_CODE(logdrive_log(texts, LOGDRIVE_SEVERITY_INFO, text_, (size_t)length_), LOGDRIVE_OK); \
    LOGDRIVE_INFO(formats, __VA_ARGS__);                                                          \
    CHECK_CODE(logdrive_log(texts, LOGDRIVE_SEVERITY_INFO, text_, (size_t)length_), LOGDRIVE_OK); \
    LOGDRIVE_INFOF(formats, __VA_ARGS__);                                                         \
    CHECK_CODE(logdrive_log(texts, LOGDRIVE_SEVERITY_INFO, text_, (size_t)length_), LOGDRIVE_OK); \
  } while (0)

static void integers(long long number) {
  BOTH("%d|%i|%u|%x|%X", (int)number, (int)number, (unsigned)number, (unsigned)number,
       (unsigned)number);
  BOTH("%ld|%lu|%lx|%lld|%llu|%zu", (long)number, (unsigned long)number, (unsigned long)number,
       number, (unsigned long long)number, (size_t)number);
  BOTH("%hd|%hhd|%hu|%hhu", (short)number, (signed char)number, (unsigned short)number,
       (unsigned char)number);
  BOTH("%8d|%-8d|%08d|%2d|%016llx", (int)number, (int)number, (int)number, (int)number,
       (unsigned long long)number);
  BOTH("%+d|%#x|% d|%.3d|%*d", (int)number, (unsigned)number, (int)number, (int)number, 9,
       (int)number);
}

static void reals(double number) {
  BOTH("%f|%.0f|%.1f|%.2f|%.3f", number, number, number, number, number);
  BOTH("%12.2f|%-12.2f|%012.2f|%.17f", number, number, number, number);
  BOTH("%g|%e|%a|%.3Lf", number, number, number, (long double)number);
}

static void strings(const char *text) {
  BOTH("%s|%8s|%-8s|%.2s|%.*s|%%|%c", text, text, text, text, 4, text, 'c');
  BOTH("%s of %s", text, text);
}

/* As many arguments as the typed path takes. An int may have other bits above it in its register. */
static void registers(long long number, double real, const char *text) {
  BOTH("%d|%u|%x|%c", (int)number, (unsigned)number, (unsigned)number,
       (int)((number & ~0xffLL) | 'c'));
  BOTH("%hd|%hhu|%lld|%zu", (short)number, (unsigned char)number, number, (size_t)number);
  BOTH("%.1f|%s|%.2f|%08d|%.3f|%-9s|%f|%llx", real, text, -real, (int)number, real / 3, "last",
       (double)(float)real, (unsigned long long)number);
}

static void null_string(void) {
  const char *volatile none = NULL;
  LOGDRIVE_INFO(formats, "%d %s", 1, none);
  CHECK_CODE(logdrive_log(texts, LOGDRIVE_SEVERITY_INFO, "1 (null)", 8), LOGDRIVE_OK);
  LOGDRIVE_INFOF(formats, "%d %s", 1, none);
  CHECK_CODE(logdrive_log(texts, LOGDRIVE_SEVERITY_INFO, "1 (null)", 8), LOGDRIVE_OK);
}

static void all(void) {
  static const long long whole[] = {0, 1, -1, 42, INT_MIN, INT_MAX, UINT_MAX, LLONG_MIN, LLONG_MAX};
  static const double real[] = {0.0,   -0.0,    0.5,      1.5,      2.5,  0.125, 0.375,
                                1e300, -1e-300, INFINITY, -INFINITY, NAN, -NAN,  999.995};
  static const char *const string[] = {"", "ada", "ab\xc3\xb6 and more", "longer than eight"};
  uint64_t random = 88172645463325252u;
  size_t i;
  BOTH("no arguments, 100%%");
  BOTH("%d %d %d %d %d %d %d %d %d %d %d %d %d %d %d %d %d", 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12,
       13, 14, 15, 16, 17);
  for (i = 0; i < sizeof whole / sizeof whole[0]; ++i) {
    integers(whole[i]);
  }
  for (i = 0; i < sizeof real / sizeof real[0]; ++i) {
    reals(real[i]);
  }
  for (i = 0; i < sizeof string / sizeof string[0]; ++i) {
    strings(string[i]);
    null_string();
  }
  for (i = 0; i < 1000; ++i) {
    double number;
    random ^= random << 13;
    random ^= random >> 7;
    random ^= random << 17;
    memcpy(&number, &random, sizeof number);
    integers((long long)random);
    registers((long long)random, (double)(random % 1000000) / 1000.0, string[i % 4]);
    reals(number);
    reals((double)(random % 1000000) / 1000.0);
  }
}

int main(int count, char **arguments) {
  char error[512];
  logdrive_client *client = NULL;
  CHECK(count == 2);
  CHECK_CODE(logdrive_open_url(arguments[1], &client, error, sizeof error), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, "formats", &formats), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, "texts", &texts), LOGDRIVE_OK);
  all();
  CHECK_CODE(logdrive_close(client, 30000), LOGDRIVE_OK);
  return 0;
}
