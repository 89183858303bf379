/* logdrive_log_at keeps an event with any attributes, where logdrive_log_with refuses it. */
#include <string.h>

#include "check.h"
#include "logdrive_macros.h"

static logdrive_client *client;
static logdrive_logger *logger;
static char seen[4096];

static void add(const logdrive_record *record, void *unused) {
  (void)unused;
  for (uint64_t at = 0; at < record->attributes_count; ++at) {
    const logdrive_attribute *attribute = &record->attributes[at];
    const size_t used = strlen(seen);
    snprintf(seen + used, sizeof seen - used, "%.*s=%.*s ", (int)attribute->name_length,
             attribute->name, (int)attribute->text_length, attribute->text);
  }
}

static int32_t log_event(const logdrive_attribute *attributes, size_t count) {
  return logdrive_log_at(logger, LOGDRIVE_SEVERITY_INFO, 1, "x", 1, attributes, count, NULL);
}

/* Returns the attributes with which the event arrives. */
static const char *kept(const logdrive_attribute *attributes, size_t count) {
  CHECK_CODE(logdrive_log_with(logger, LOGDRIVE_SEVERITY_INFO, "x", 1, attributes, count, NULL),
             LOGDRIVE_INVALID_ARGUMENT);
  CHECK_CODE(log_event(attributes, count), LOGDRIVE_OK);
  seen[0] = '\0';
  CHECK_CODE(logdrive_take_records(client, add, NULL), LOGDRIVE_OK);
  return seen;
}

static const char *kept_with_name(const char *name, size_t length) {
  logdrive_attribute pair[2];
  pair[0] = logdrive_text(name, "odd");
  pair[0].name_length = length;
  pair[1] = logdrive_text("plain", "5");
  return kept(pair, 2);
}

static void names(void) {
  static char overlong[70000];
  memset(overlong, 'a', sizeof overlong - 1);

  CHECK(strcmp(kept_with_name("caf\xe9", 4), "caf\xef\xbf\xbd=odd plain=5 ") == 0);
  CHECK(strcmp(kept_with_name("a\0z", 3), "a\xef\xbf\xbdz=odd plain=5 ") == 0);
  CHECK(strcmp(kept_with_name("", 0), "_=odd plain=5 ") == 0);
  CHECK(strcmp(kept_with_name("logdrive.url", 12), "_logdrive.url=odd plain=5 ") == 0);
  CHECK(strcmp(kept_with_name(overlong, sizeof overlong - 1) + 1023, "a=odd plain=5 ") == 0);
}

static void counts(void) {
  logdrive_attribute many[100];
  char labels[100][8];
  char expected[1024] = "";
  for (int at = 0; at < 100; ++at) {
    const size_t used = strlen(expected);
    snprintf(labels[at], sizeof labels[at], "k%d", at);
    many[at] = logdrive_text(labels[at], "");
    many[at].kind = LOGDRIVE_KIND_SIGNED;
    many[at].integer = at;
    snprintf(expected + used, sizeof expected - used, "k%d=%d ", at, at);
  }
  CHECK(strcmp(kept(many, 100), expected) == 0);

  /* These are errors of the program, and not of an event. */
  CHECK_CODE(log_event(NULL, 100), LOGDRIVE_INVALID_ARGUMENT);
  CHECK_CODE(log_event(many, SIZE_MAX), LOGDRIVE_INVALID_ARGUMENT);
  many[99].kind = 999;
  CHECK_CODE(log_event(many, 100), LOGDRIVE_INVALID_ARGUMENT);
}

int main(void) {
  CHECK_CODE(logdrive_open_url("memory://", &client, NULL, 0), LOGDRIVE_OK);
  CHECK_CODE(logdrive_stream(client, NULL, &logger), LOGDRIVE_OK);
  names();
  counts();
  CHECK_CODE(logdrive_close(client, 1000), LOGDRIVE_OK);
  return 0;
}
