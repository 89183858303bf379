/* What each C and C++ framework implements for host.cpp, and what the host provides. */
#ifndef TWIN_ADAPTER_H
#define TWIN_ADAPTER_H

#include <stdbool.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Constructs the framework's static data. The plan decides whether and when this is called. */
void adapter_start_framework(void);
/* Creates logdrive's sink, or with a null URL the framework's own, which appends to own.log. */
void adapter_create_sink(const char *url);
/* Configures the framework with the sink, and with the application's second output. */
void adapter_connect(void);
/* The level is debug, info, warn or error. */
void adapter_set_level(const char *level);
/* The severity is D, I, E or F. The framework may abort after F. */
void adapter_log(char severity, const char *text);
/* Waits for the framework's own queue, if it has one. */
void adapter_empty_queue(void);
/* Removes the sink, as a plugin does before it is unloaded. */
void adapter_close(void);

/* Whether the variable TWIN_`name` has this value. */
bool plan_has(const char *name, const char *value);
/* Notes that the application's code of this kind has run for a line. Returns `text`. */
const char *count_call(const char *kind, const char *text);
/* Returns `text`, and counts the call if the plan has a supplier. */
const char *supply(const char *text);
/* Returns the severities that a level hides, such as "DI". */
const char *disabled_severities(const char *level);

#ifdef __cplusplus
}
#endif

#endif
