/* Part of logdrive_macros.h and logdrive.hpp: writes a record into the calling thread's ring.
 *
 * The library keeps a cursor for each of a thread's rings. It copies a binding for each logger into
 * this module's table, which lets the code below write through that cursor. A binding is valid while
 * its stamp equals the cursor's serial number plus the process's epoch, so one comparison stands for
 * a close, a fork, backpressure, a replaced arena, and a change of levels or context. Without a valid
 * binding, the library logs the record and renews the binding.
 *
 * A library that does not have LOGDRIVE_CURSOR_VERSION_ gives no binding, and logs every record. */
#ifndef LOGDRIVE_CURSOR_H
#define LOGDRIVE_CURSOR_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "logdrive.h"

#ifdef __cplusplus
#define LOGDRIVE_CAST_(type, value) static_cast<type>(value)
#define LOGDRIVE_ADDRESS_(pointer) reinterpret_cast<uintptr_t>(pointer)
#else
#define LOGDRIVE_CAST_(type, value) ((type)(value))
#define LOGDRIVE_ADDRESS_(pointer) ((uintptr_t)(pointer))
#endif

/* Handles, IDs and bindings are valid for one copy of the library, and each module may link its own. */
#ifdef __GNUC__
#define LOGDRIVE_HIDDEN_ __attribute__((__visibility__("hidden")))
#define LOGDRIVE_NOT_INLINED_ __attribute__((__noinline__, __unused__))
#else
#define LOGDRIVE_HIDDEN_
#define LOGDRIVE_NOT_INLINED_ inline
#endif

/* From this bit on, an ID has one for each value, which is set if it has a variable length. */
enum { LOGDRIVE_ID_VARIABLE_SHIFT_ = 24 };

/* In place of a result code: nothing is written, and the library must log the record. */
enum { LOGDRIVE_DECLINED_ = INT32_MIN };

/* The room that a variable-length value needs. It is too much if only the library can judge. */
static inline uint64_t logdrive_bytes_of_(logdrive_raw value) {
  return value.data == NULL || value.number > UINT16_MAX ? UINT16_MAX : value.number;
}

#if defined(__GNUC__) && defined(__linux__) && !defined(__ANDROID__) && defined(__LP64__) &&      \
    (defined(__x86_64__) || (defined(__aarch64__) && defined(__AARCH64EL__)))
#define LOGDRIVE_HAS_CURSOR_
#endif

#ifdef LOGDRIVE_HAS_CURSOR_

/* A test can set another version. */
#ifndef LOGDRIVE_CURSOR_VERSION_
#define LOGDRIVE_CURSOR_VERSION_ 1
#endif

#define LOGDRIVE_INLINED_ static inline __attribute__((__always_inline__, __unused__))
#define LOGDRIVE_RARELY_(condition) __builtin_expect((condition) != 0, 0)
#define LOGDRIVE_USUALLY_(condition) __builtin_expect((condition) != 0, 1)

#ifdef __cplusplus
extern "C" {
#endif

typedef struct logdrive_cursor_ {
  unsigned char *next;
  unsigned char *end;
  uint64_t *tail;  /* A store to it publishes. */
  uint64_t origin; /* The ring's position is this plus the address in `next`. */
  uint64_t serial;
  volatile uint8_t is_busy; /* A signal handler's call does not touch a busy cursor. */
} logdrive_cursor_;

/* It fills one cache line. */
typedef struct __attribute__((__aligned__(64))) logdrive_binding_ {
  uint64_t key; /* The logger's handle. */
  uint64_t stamp;
  logdrive_cursor_ *cursor;
  const uint64_t *epoch;
  uint32_t frame_kind; /* It also says where in the chunk the context is. */
  uint16_t stream;
  uint16_t sites; /* The arena has every descriptor whose index is below this. */
  uint16_t statement_bytes_max;
  uint16_t record_bytes_max;
  uint8_t severities;
  uint8_t reads_counter;
} logdrive_binding_;

/* It has the default TLS model, so a module with it can be loaded by dlopen under any C library. */
extern LOGDRIVE_HIDDEN_ __thread logdrive_binding_ logdrive_bindings_v1_[32];
__attribute__((__weak__, __aligned__(128))) __thread logdrive_binding_ logdrive_bindings_v1_[32];

/* <langinfo.h> would define hundreds of macros. glibc and musl have the same RADIXCHAR. */
char *logdrive_langinfo_(int item) __asm__("nl_langinfo");
enum { LOGDRIVE_RADIXCHAR_ = 0x10000 };

#ifdef __cplusplus
}
#endif

enum {
  LOGDRIVE_FRAME_HEAD_BYTES_ = 8,
  /* What a statement has before its words: the record's head, and the descriptor's index. */
  LOGDRIVE_STATEMENT_HEAD_BYTES_ = 20,
  LOGDRIVE_STATEMENT_FLAG_ = 4,
  /* The bit of an ID that says that the message has the locale's decimal point. */
  LOGDRIVE_ID_LOCALIZED_ = 1 << 22,
  /* How far ahead a call prefetches: within its chunk, or else what the next chunk takes. */
  LOGDRIVE_PREFETCH_BYTES_ = 512
};

/* A record between logdrive_begin_ and logdrive_publish_. */
typedef struct logdrive_frame_ {
  logdrive_cursor_ *cursor;
  const uint64_t *epoch_word;
  uint64_t epoch;
  unsigned char *words;
  unsigned char *end;
} logdrive_frame_;

/* A call reads the time first: the processor fetches the call's code during this slow instruction. */
LOGDRIVE_INLINED_ uint64_t logdrive_ticks_(void) {
#ifdef __x86_64__
  uint64_t low, high;
  __asm__ __volatile__("rdtsc" : "=a"(low), "=d"(high));
  return high << 32 | low;
#else
  uint64_t ticks;
  __asm__ __volatile__("mrs %0, cntvct_el0" : "=r"(ticks));
  return ticks;
#endif
}

LOGDRIVE_INLINED_ void logdrive_prefetch_(const unsigned char *next) {
#ifdef __x86_64__
  /* The builtin needs an option to ask for ownership. Processors without it ignore it. */
  __asm__("prefetchw {%c1(%0)|[%0+%c1]}" : : "r"(next), "i"(LOGDRIVE_PREFETCH_BYTES_));
#else
  __builtin_prefetch(next + LOGDRIVE_PREFETCH_BYTES_, 1);
#endif
}

/* Writes the heads of a record with `count` values. Returns 0 if the library must log it. */
LOGDRIVE_INLINED_ int logdrive_begin_(logdrive_frame_ *frame, const logdrive_logger *logger,
                                      int32_t level, uint64_t ticks, uint64_t id, uint32_t count,
                                      uint64_t variable_bytes) {
  const uint64_t key = LOGDRIVE_ADDRESS_(logger);
  const uint32_t severity = LOGDRIVE_CAST_(uint32_t, level);
  const uint64_t bytes = LOGDRIVE_STATEMENT_HEAD_BYTES_ + 8 * count + variable_bytes;
  const uint64_t frame_bytes = (LOGDRIVE_FRAME_HEAD_BYTES_ + bytes + 7) & ~UINT64_C(7);
  const logdrive_binding_ *binding =
      &logdrive_bindings_v1_[(key * UINT64_C(0x9e3779b97f4a7c15) >> 60) * 2];
  logdrive_cursor_ *cursor;
  unsigned char *at;
  uint64_t word;
  uint32_t site;
  if (LOGDRIVE_RARELY_(severity > LOGDRIVE_SEVERITY_FATAL)) {
    return 0;
  }
  /* A logger's binding is in either entry of an aligned pair. */
  for (;; ++binding) {
    cursor = binding->cursor;
    if (LOGDRIVE_USUALLY_(cursor != NULL) && LOGDRIVE_USUALLY_(!cursor->is_busy)) {
      cursor->is_busy = 1;
      /* A signal handler may have changed the binding so far. From here on, it cannot. */
      __atomic_signal_fence(__ATOMIC_SEQ_CST);
      frame->epoch_word = binding->epoch;
      frame->epoch = __atomic_load_n(frame->epoch_word, __ATOMIC_RELAXED);
      if (LOGDRIVE_USUALLY_(binding->key == key) &&
          LOGDRIVE_USUALLY_(binding->stamp == cursor->serial + frame->epoch) &&
          LOGDRIVE_USUALLY_(binding->severities >> severity & 1) &&
          LOGDRIVE_USUALLY_((id & (UINT16_MAX | LOGDRIVE_ID_LOCALIZED_)) < binding->sites) &&
          LOGDRIVE_USUALLY_(bytes <= binding->statement_bytes_max) &&
          (LOGDRIVE_USUALLY_(frame_bytes <= LOGDRIVE_CAST_(uint64_t, cursor->end - cursor->next)) ||
           logdrive_make_room(cursor, frame_bytes))) {
        break;
      }
      cursor->is_busy = 0;
    }
    if ((LOGDRIVE_ADDRESS_(binding) & sizeof *binding) != 0) {
      return 0;
    }
  }
  at = cursor->next;
  word = LOGDRIVE_CAST_(uint64_t, binding->frame_kind) << 32 | bytes;
  memcpy(at, &word, 8);
  word = severity | LOGDRIVE_STATEMENT_FLAG_ << 8 | LOGDRIVE_CAST_(uint64_t, binding->stream) << 16;
  memcpy(at + 8, &word, 8);
  memcpy(at + 16, &ticks, 8);
  site = LOGDRIVE_CAST_(uint32_t, id & UINT16_MAX) | UINT32_C(255) << 16 | count << 24;
  memcpy(at + 24, &site, 4);
  frame->cursor = cursor;
  frame->words = at + LOGDRIVE_FRAME_HEAD_BYTES_ + LOGDRIVE_STATEMENT_HEAD_BYTES_;
  frame->end = at + frame_bytes;
  return 1;
}

/* Like memcpy, without a call for the short strings of a typical record. */
LOGDRIVE_INLINED_ unsigned char *logdrive_copy_(unsigned char *to, logdrive_raw value) {
  const unsigned char *const from = LOGDRIVE_CAST_(const unsigned char *, value.data);
  const size_t length = value.number;
  if (length < 4) {
    if (length > 0) {
      to[0] = from[0];
      to[length / 2] = from[length / 2];
      to[length - 1] = from[length - 1];
    }
  } else if (length <= 16) {
    /* Four words that overlap as needed cover these lengths without a further branch. */
    const size_t step = (length & 24) >> (length >> 3);
    memcpy(to, from, 4);
    memcpy(to + step, from + step, 4);
    memcpy(to + length - 4 - step, from + length - 4 - step, 4);
    memcpy(to + length - 4, from + length - 4, 4);
  } else if (length <= 32) {
    memcpy(to, from, 16);
    memcpy(to + length - 16, from + length - 16, 16);
  } else {
    memcpy(to, from, length);
  }
  return to + length;
}

LOGDRIVE_INLINED_ int32_t logdrive_publish_(const logdrive_frame_ *frame) {
  logdrive_cursor_ *const cursor = frame->cursor;
  int32_t code = LOGDRIVE_OK;
  cursor->next = frame->end;
  __atomic_store_n(cursor->tail, cursor->origin + LOGDRIVE_ADDRESS_(frame->end), __ATOMIC_RELEASE);
  logdrive_prefetch_(frame->end);
  __atomic_signal_fence(__ATOMIC_SEQ_CST);
  if (LOGDRIVE_RARELY_(__atomic_load_n(frame->epoch_word, __ATOMIC_RELAXED) != frame->epoch)) {
    code = logdrive_confirm(cursor);
  } else if (LOGDRIVE_RARELY_(cursor->end - frame->end < LOGDRIVE_PREFETCH_BYTES_)) {
    (void)logdrive_make_room(cursor, 0);
  }
  cursor->is_busy = 0;
  return code;
}

LOGDRIVE_INLINED_ int32_t logdrive_leave_to_library_(logdrive_logger *logger, int32_t severity,
                                                     uint64_t id, const logdrive_raw *values) {
  return logdrive_log_and_bind(logger, severity, id, values, logdrive_bindings_v1_,
                               LOGDRIVE_CURSOR_VERSION_);
}

/*
 * Like logdrive_log_registered, for the `count` values of `id`. `variable_bytes` is the sum of
 * logdrive_bytes_of_ for those with a variable length. The caller must not be inlined, or a fiber
 * that has moved to another thread could keep the address of the earlier thread's table.
 */
LOGDRIVE_INLINED_ int32_t logdrive_write_measured_(logdrive_logger *logger, int32_t severity,
                                                   uint64_t ticks, uint64_t id,
                                                   const logdrive_raw *values, size_t count,
                                                   uint64_t variable_bytes) {
  logdrive_frame_ frame;
  uint64_t variable = id >> LOGDRIVE_ID_VARIABLE_SHIFT_, deferred_id = id;
  const logdrive_raw *value;
  unsigned char *to;
  if ((id & LOGDRIVE_ID_LOCALIZED_) != 0 && *logdrive_langinfo_(LOGDRIVE_RADIXCHAR_) == '.') {
    deferred_id ^= LOGDRIVE_ID_LOCALIZED_;
  }
  if (!logdrive_begin_(&frame, logger, severity, ticks, deferred_id, LOGDRIVE_CAST_(uint32_t, count),
                       variable_bytes)) {
    return logdrive_leave_to_library_(logger, severity, id, values);
  }
  to = frame.words;
  for (value = values; value < values + count; ++value, to += 8) {
    memcpy(to, &value->number, 8);
  }
  for (; variable != 0; variable &= variable - 1) {
    to = logdrive_copy_(to, values[LOGDRIVE_CAST_(unsigned, __builtin_ctzll(variable))]);
  }
  return logdrive_publish_(&frame);
}

#else /* LOGDRIVE_HAS_CURSOR_ */

static inline uint64_t logdrive_ticks_(void) { return 0; }

static inline int32_t logdrive_leave_to_library_(logdrive_logger *logger, int32_t severity,
                                                 uint64_t id, const logdrive_raw *values) {
  return logdrive_log_registered(logger, severity, id, values);
}

static inline int32_t logdrive_write_measured_(logdrive_logger *logger, int32_t severity,
                                               uint64_t ticks, uint64_t id,
                                               const logdrive_raw *values, size_t count,
                                               uint64_t variable_bytes) {
  (void)ticks;
  (void)count;
  (void)variable_bytes;
  return logdrive_leave_to_library_(logger, severity, id, values);
}

#endif /* LOGDRIVE_HAS_CURSOR_ */

/* Like logdrive_log_registered, for the `count` values of `id`. */
static LOGDRIVE_NOT_INLINED_ int32_t logdrive_write_array_(logdrive_logger *logger, int32_t severity,
                                                           uint64_t id, const logdrive_raw *values,
                                                           size_t count) {
  const uint64_t ticks = logdrive_ticks_();
  uint64_t variable_bytes = 0;
#ifdef LOGDRIVE_HAS_CURSOR_
  uint64_t variable;
  for (variable = id >> LOGDRIVE_ID_VARIABLE_SHIFT_; variable != 0; variable &= variable - 1) {
    variable_bytes += logdrive_bytes_of_(values[LOGDRIVE_CAST_(unsigned, __builtin_ctzll(variable))]);
  }
#endif
  return logdrive_write_measured_(logger, severity, ticks, id, values, count, variable_bytes);
}

#ifdef __cplusplus
extern "C++" {
#ifdef LOGDRIVE_HAS_CURSOR_

LOGDRIVE_INLINED_ uint64_t logdrive_bytes_of_(uint64_t) { return 0; }

LOGDRIVE_INLINED_ void logdrive_put_(unsigned char *&words, unsigned char *&, uint64_t word) {
  memcpy(words, &word, 8);
  words += 8;
}

LOGDRIVE_INLINED_ void logdrive_put_(unsigned char *&words, unsigned char *&to, logdrive_raw value) {
  logdrive_put_(words, to, value.number);
  to = logdrive_copy_(to, value);
}

/*
 * Like logdrive_log_registered, but may return LOGDRIVE_DECLINED_. Each value is a uint64_t, or a
 * logdrive_raw if it has a variable length. The caller must not be inlined, as for
 * logdrive_write_measured_.
 */
template <class... Values>
LOGDRIVE_INLINED_ int32_t logdrive_try_write_(logdrive_logger *logger, int32_t severity,
                                              uint64_t ticks, uint64_t id,
                                              const Values &...values) noexcept {
  logdrive_frame_ frame;
  uint64_t variable_bytes = 0;
  const bool measured[] = {(variable_bytes += logdrive_bytes_of_(values), true)..., true};
  if (!logdrive_begin_(&frame, logger, severity, ticks, id, sizeof...(Values), variable_bytes)) {
    return LOGDRIVE_DECLINED_;
  }
  unsigned char *to = frame.words + 8 * sizeof...(Values);
  const bool written[] = {(logdrive_put_(frame.words, to, values), true)..., true};
  (void)measured, (void)written, (void)to;
  return logdrive_publish_(&frame);
}

#else /* LOGDRIVE_HAS_CURSOR_ */

template <class... Values>
static inline int32_t logdrive_try_write_(logdrive_logger *, int32_t, uint64_t, uint64_t,
                                          const Values &...) noexcept {
  return LOGDRIVE_DECLINED_;
}

#endif /* LOGDRIVE_HAS_CURSOR_ */

static inline logdrive_raw logdrive_raw_of_(uint64_t word) { return {word, nullptr}; }
static inline logdrive_raw logdrive_raw_of_(logdrive_raw value) { return value; }

/* Like logdrive_log_registered. All call sites with the same list of types share this code. */
template <class... Values>
LOGDRIVE_HIDDEN_ LOGDRIVE_NOT_INLINED_ int32_t logdrive_write_(logdrive_logger *logger,
                                                               int32_t severity, uint64_t id,
                                                               Values... values) noexcept {
  const int32_t code = logdrive_try_write_(logger, severity, logdrive_ticks_(), id, values...);
  if (code != LOGDRIVE_DECLINED_) {
    return code;
  }
  const logdrive_raw array[] = {logdrive_raw_of_(values)..., {0, nullptr}};
  return logdrive_leave_to_library_(logger, severity, id, array);
}
}
#endif /* __cplusplus */

#endif /* LOGDRIVE_CURSOR_H */
