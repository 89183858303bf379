/* What each C and C++ framework implements for host.cpp. */
#ifndef TWIN_ADAPTER_H
#define TWIN_ADAPTER_H

#ifdef __cplusplus
extern "C" {
#endif

/* Sets up logdrive's sink, or with a null URL the framework's own, which appends to own.log. */
void adapter_open(const char *url, const char *override_name);
/* The severity is D, I, E or F. The framework may abort after F. */
void adapter_log(char severity, const char *text);
/* Waits for the framework's own queue, if it has one. */
void adapter_empty_queue(void);
/* Removes the sink, as a plugin does before it is unloaded. */
void adapter_close(void);

#ifdef __cplusplus
}
#endif

#endif
