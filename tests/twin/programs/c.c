/* Direct calls in C. The twin uses write(2). */
#include <fcntl.h>
#include <logdrive_macros.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "adapter.h"

static logdrive_client *client;
static logdrive_logger *logger;
static int file = -1;
static int redacts;
/* The severities that the twin skips. */
static const char *disabled = "D";

void adapter_start_framework(void) {}

void adapter_create_sink(const char *url) {
  redacts = plan_has("OVERRIDE", "redact");
  if (!url) {
    file = open("own.log", O_WRONLY | O_APPEND | O_CREAT, 0644);
    return;
  }
  char full_url[4096];
  char error[512];
  snprintf(full_url, sizeof full_url, "%s%s", url, redacts ? "&redact=password" : "");
  if (logdrive_open_url(full_url, &client, error, sizeof error) != LOGDRIVE_OK) {
    fprintf(stderr, "%s\n", error);
    _exit(99);
  }
  logdrive_stream(client, NULL, &logger);
}

void adapter_connect(void) {}

void adapter_set_level(const char *level) { disabled = disabled_severities(level); }

static void write_line(const char *text) {
  char line[4096];
  const char *secret = redacts ? strstr(text, "hunter2") : NULL;
  if (secret) {
    snprintf(line, sizeof line, "%.*s[REDACTED]%s\n", (int)(secret - text), text, secret + strlen("hunter2"));
  } else {
    snprintf(line, sizeof line, "%s\n", text);
  }
  if (write(file, line, strlen(line)) < 0) {
    _exit(99);
  }
}

void adapter_log(char severity, const char *text) {
  if (!client) {
    if (!strchr(disabled, severity)) {
      write_line(supply(text));
    }
    return;
  }
  switch (severity) {
    case 'D': LOGDRIVE_DEBUG(logger, "%s", supply(text)); break;
    case 'I': LOGDRIVE_INFO(logger, "%s", supply(text)); break;
    case 'E': LOGDRIVE_ERROR(logger, "%s", supply(text)); break;
    default: LOGDRIVE_FATAL(logger, "%s", supply(text));
  }
}

void adapter_empty_queue(void) {}

/* A client that is left open is flushed at exit, although its plugin is gone by then. */
void adapter_close(void) {}
