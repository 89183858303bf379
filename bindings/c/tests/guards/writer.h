/* One way to log, which a test program drives without knowing its language. */
#ifndef WRITER_H
#define WRITER_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Far more than a thread has bindings for, so that logging to all replaces each binding. */
enum { LOGGERS = 80 };

/* The first logger has no name. That of each other one is its index. */
void writer_open(const char *url, size_t loggers_count);
void writer_flush(void);
void writer_renew_identity(void);
uint64_t writer_refused(void);

/* Logs "-NUMBER NUMBER.5 7*NUMBER TEXT TEXT" from one call site. `text` ends in a NUL. */
void writer_log(size_t logger, int number, const char *text, size_t length);

#ifdef __cplusplus
}
#endif

#endif
