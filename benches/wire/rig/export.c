/* Sends records to a real server under Callgrind, which counts only the library's own threads.
 *
 *     export URL RECORDS FLUSH_RECORDS events|lines <LINES
 *
 * A flush follows every FLUSH_RECORDS records, so that the requests are the same on any machine.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <valgrind/callgrind.h>

#include "load.h"
#include "require.h"

enum { INFO = 2, ARGUMENTS = 3, EVENTS_PER_REQUEST = 4, LINE_BYTES_MAX = 4096 };

#define FIELD(name, kind) {name, sizeof name - 1, LOGDRIVE_KIND_##kind}

static const logdrive_field FIELDS[] = {
    FIELD("", SIGNED),     FIELD("", TEXT),         FIELD("", SIGNED),     FIELD("logger", TEXT),
    FIELD("thread", TEXT), FIELD("trace_id", TEXT), FIELD("tenant", TEXT), FIELD("span_id", TEXT),
    FIELD("route", TEXT),  FIELD("zone", TEXT),
};
static const char *const FORMATS[EVENTS_PER_REQUEST] = {
    "order {} of {} took {} ms",
    "order {} of {} has {} items in its basket",
    "order {} of {} was reserved in warehouse {}",
    "order {} of {} was paid at attempt {}",
};
static const char *const USERS[] = {"ada", "grace", "edsger", "barbara"};

static logdrive_logger *logger;
static uint64_t descriptors[EVENTS_PER_REQUEST];

static void register_events(void) {
    for (int at = 0; at < EVENTS_PER_REQUEST; at++) {
        const logdrive_descriptor descriptor = {.struct_size = sizeof descriptor,
                                                .dialect = LOGDRIVE_FORMAT_BRACES,
                                                .arguments_count = ARGUMENTS,
                                                .format = FORMATS[at],
                                                .format_length = strlen(FORMATS[at]),
                                                .fields = FIELDS,
                                                .fields_count = sizeof FIELDS / sizeof *FIELDS};
        descriptors[at] = logdrive_register(&descriptor);
        require(descriptors[at] != 0, "cannot register an event");
    }
}

static logdrive_raw text(const char *value) { return (logdrive_raw){strlen(value), value}; }

static void randomize(char *id, int digits) {
    for (int at = 0; at < digits; at++) id[at] = "0123456789abcdef"[random() % 16];
}

/* Logs what an adapter makes of a framework's event: its time, logger, thread and context. */
static void log_event(long number) {
    static char trace_id[33], span_id[17];
    static uint64_t time_ns = UINT64_C(1798000000000000000);
    if (number % EVENTS_PER_REQUEST == 0) {
        randomize(trace_id, 32);
        randomize(span_id, 16);
    }
    time_ns += 500 + random() % 1000;

    const logdrive_raw values[] = {
        {number, NULL},       text(USERS[number / EVENTS_PER_REQUEST % 4]),
        {number % 128, NULL}, text("com.example.shop.OrderService"),
        text("main"),         text(trace_id),
        text("acme"),         text(span_id),
        text("/orders"),      text("eu-1"),
    };
    const logdrive_envelope envelope = {
        .struct_size = sizeof envelope, .flags = LOGDRIVE_HAS_TIME, .time_ns = time_ns};
    const uint64_t id = descriptors[number % EVENTS_PER_REQUEST];
    require(!logdrive_log_enveloped(logger, INFO, id, NULL, values, &envelope), "a call failed");
}

static void log_line(void) {
    char line[LINE_BYTES_MAX];
    require(fgets(line, sizeof line, stdin), "LOGHUB has too few lines");
    require(!logdrive_log(logger, INFO, line, strcspn(line, "\r\n")), "a call failed");
}

int main(int argc, char **argv) {
    require(argc == 5, "see the top of export.c for the arguments");
    const long records = atol(argv[2]);
    const long flush_records = atol(argv[3]);
    const int logs_events = !strcmp(argv[4], "events");
    /* This affects only the calling thread. */
    CALLGRIND_TOGGLE_COLLECT;

    char problem[512];
    logdrive_client *client;
    require(!logdrive_open_url(argv[1], &client, problem, sizeof problem), problem);
    require(!logdrive_stream(client, NULL, &logger), "cannot open the topic");
    register_events();

    /* The records before the first flush are the warm-up. */
    for (long number = 0; number < flush_records + records; number++) {
        if (number == flush_records) CALLGRIND_ZERO_STATS;
        if (logs_events) {
            log_event(number);
        } else {
            log_line();
        }
        if ((number + 1) % flush_records == 0) {
            require(!logdrive_flush(client, FLUSH_MS), "a request was not delivered");
        }
    }
    CALLGRIND_DUMP_STATS;
    return logdrive_close(client, FLUSH_MS) != 0;
}
