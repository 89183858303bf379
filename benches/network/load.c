/* Logs 200-byte records through the C library, and prints the measurements as JSON.
 *
 *     load URL CORPUS TOPIC TOPICS KEYS COUNT RATE [FIRST [kill]]
 *
 * The topics are TOPIC0, TOPIC1 and so on. KEYS 0 means no keys, RATE 0 no limit. With FIRST there
 * is no warm-up, and each record starts with its number. `kill` ends the process with SIGKILL
 * after the last call. With the variable SHAPES, a record has a 100-byte message and five typed
 * attributes, with that many different sets of names. With the variable DURATION, logging also ends
 * after that many seconds. With CONTEXT=1, a named logger writes the records, in a scope.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "logdrive.h"

enum { BYTES = 200, LINES = 16384, TOPICS_MAX = 63, WARM_UP = 2000, INFO = 2, FLUSH_MS = 120000 };
enum { MESSAGE_BYTES = 100, SHAPES_MAX = 1000, VALUES = 6 };

static char corpus[LINES][BYTES];
static logdrive_logger *loggers[TOPICS_MAX];
static uint64_t sites[SHAPES_MAX];
static long topics, keys, shapes, peak_kib;

static double seconds(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

/* Samples the anonymous memory, which excludes the rings and the spool. */
static long sample_memory(void) {
    char line[256];
    long kib = 0;
    FILE *status = fopen("/proc/self/status", "r");
    while (status && fgets(line, sizeof line, status) && sscanf(line, "RssAnon: %ld", &kib) != 1) {}
    if (status) fclose(status);
    if (kib > peak_kib) peak_kib = kib;
    return kib;
}

/* Registers a call site, as the macros do on their first call. */
static uint64_t register_shape(long shape) {
    static const char *const stems[VALUES] = {"", "path", "status", "user", "ms", "cached"};
    static const uint32_t kinds[VALUES] = {LOGDRIVE_KIND_TEXT,   LOGDRIVE_KIND_TEXT,
                                           LOGDRIVE_KIND_SIGNED, LOGDRIVE_KIND_SIGNED,
                                           LOGDRIVE_KIND_REAL,   LOGDRIVE_KIND_BOOLEAN};
    char names[VALUES][32];
    logdrive_field fields[VALUES];
    for (int at = 0; at < VALUES; at++) {
        const int length = snprintf(names[at], sizeof names[at], "%s%ld", stems[at], shape);
        fields[at] = (logdrive_field){names[at], at ? length : 0, kinds[at]};
    }
    return logdrive_register(&(logdrive_descriptor){.struct_size = sizeof(logdrive_descriptor),
                                                    .dialect = LOGDRIVE_FORMAT_MESSAGE,
                                                    .arguments_count = 1,
                                                    .fields = fields,
                                                    .fields_count = VALUES});
}

static void log_shape(logdrive_logger *logger, const char *text, long number) {
    const union { double real; uint64_t bits; } ms = {number % 1000 / 8.0};
    const logdrive_raw values[VALUES] = {
        {MESSAGE_BYTES, text}, {14, "/api/v1/orders"}, {200}, {number}, {ms.bits}, {number % 2}};
    logdrive_log_registered(logger, INFO, sites[number % shapes], values);
}

static void log_record(long number) {
    logdrive_logger *logger = loggers[number % topics];
    const char *text = corpus[number % LINES];
    if (shapes) {
        log_shape(logger, text, number);
    } else if (keys) {
        const uint32_t key = number % keys;
        logdrive_log_keyed(logger, INFO, (const char *)&key, 4, text, BYTES, NULL, 0, NULL);
    } else {
        logdrive_log(logger, INFO, text, BYTES);
    }
}

static void require(int is_met, const char *problem) {
    if (is_met) return;
    fprintf(stderr, "load: %s\n", problem);
    exit(1);
}

/* Gives the records what a service's usually have. franz-go sends the same headers. */
static void add_context(void) {
    for (long topic = 0; topic < topics; topic++) {
        require(!logdrive_logger_named(loggers[topic], "shop.orders", &loggers[topic]),
                "cannot name a logger");
    }
    const logdrive_attribute request = {.struct_size = sizeof request,
                                        .kind = LOGDRIVE_KIND_TEXT,
                                        .name = "request_id",
                                        .name_length = 10,
                                        .text = "5f2c9a1e7b3d4c68",
                                        .text_length = 16};
    uint64_t scope;
    require(!logdrive_scope_enter(&request, 1, &scope), "cannot enter a scope");
}

int main(int argc, char **argv) {
    require(argc >= 8, "see the top of load.c for the arguments");
    FILE *file = fopen(argv[2], "r");
    require(file && fread(corpus, BYTES, LINES, file) == LINES, "cannot read the corpus");
    topics = atol(argv[4]);
    keys = atol(argv[5]);
    require(topics > 0 && topics <= TOPICS_MAX, "TOPICS must be 1 to 63");
    long count = atol(argv[6]);
    const long rate = atol(argv[7]), base_kib = sample_memory();
    const int is_numbered = argc > 8;
    const long first = is_numbered ? atol(argv[8]) : 0;

    shapes = getenv("SHAPES") ? atol(getenv("SHAPES")) : 0;
    require(shapes <= SHAPES_MAX, "SHAPES must be at most 1000");
    for (long shape = 0; shape < shapes; shape++) {
        sites[shape] = register_shape(shape);
        require(sites[shape] != 0, "cannot register a call site");
    }

    char text[512];
    logdrive_client *client;
    require(!logdrive_open_url(argv[1], &client, text, sizeof text), text);
    for (long topic = 0; topic < topics; topic++) {
        snprintf(text, sizeof text, "%s%ld", argv[3], topic);
        require(!logdrive_stream(client, text, &loggers[topic]), "cannot open a topic");
    }
    if (getenv("CONTEXT") && atoi(getenv("CONTEXT"))) add_context();
    if (!is_numbered) {
        for (long number = 0; number < WARM_UP; number++) log_record(number);
        require(!logdrive_flush(client, FLUSH_MS), "the warm-up was not delivered");
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    puts("started");

    const double start = seconds(CLOCK_MONOTONIC), cpu = seconds(CLOCK_PROCESS_CPUTIME_ID);
    const double duration = getenv("DURATION") ? atof(getenv("DURATION")) : 0;
    for (long number = first; number < first + count; number++) {
        if (duration && number % LINES == 0 && seconds(CLOCK_MONOTONIC) - start >= duration) {
            count = number - first;
            break;
        }
        while (rate && number - first > (seconds(CLOCK_MONOTONIC) - start) * rate) {
            nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
        }
        if (is_numbered) memcpy(corpus[number % LINES], text, sprintf(text, "%010ld", number));
        if (number % LINES == 0) sample_memory();
        log_record(number);
    }
    printf("logged %ld\n", count);
    if (argc > 9) raise(SIGKILL);
    const double logged = seconds(CLOCK_MONOTONIC);
    for (int waited_ms = 0; logdrive_flush(client, 50); waited_ms += 50) {
        require(waited_ms < FLUSH_MS, "the backlog was not delivered");
        sample_memory();
    }
    const double end = seconds(CLOCK_MONOTONIC);
    sample_memory();
    logdrive_stats stats = {.struct_size = sizeof stats};
    logdrive_get_stats(client, &stats);
    printf("{\"records/s\":%f,\"cpu_us\":%f,\"lag_s\":%f,\"lost\":%" PRIu64 ",\"memory_mib\":%f}\n",
           count / (end - start), (seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu) / count * 1e6,
           end - logged, stats.refused + stats.dropped, (peak_kib - base_kib) / 1024.0);
    return logdrive_close(client, FLUSH_MS) != 0;
}
