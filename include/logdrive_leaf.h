/* Part of logdrive_macros.h and logdrive.hpp: the leaf writers, which log the usual statement.
 *
 * A leaf writer takes its values in registers, and calls nothing before its record is published, so
 * it need not save registers. One check for LOGDRIVE_LEAF_BYTES_ of room stands for the size limit
 * and the end of the chunk. It hands anything rare to the general writer of logdrive_cursor.h. */
#ifndef LOGDRIVE_LEAF_H
#define LOGDRIVE_LEAF_H

#include "logdrive_cursor.h"

/* In place of the length of a C string. */
#define LOGDRIVE_UNMEASURED_ UINT64_MAX

/* Sets the lengths of the C strings among a statement's values. NULL is an empty string. */
static inline void logdrive_measure_strings_(uint64_t id, logdrive_raw *values) {
  uint64_t variable;
  for (variable = id >> LOGDRIVE_ID_VARIABLE_SHIFT_; variable != 0; variable >>= 1, ++values) {
    if ((variable & 1) != 0 && values->number == LOGDRIVE_UNMEASURED_) {
      const char *const text = LOGDRIVE_CAST_(const char *, values->data);
      values->number = text == NULL ? 0 : strlen(text);
    }
  }
}

#ifdef LOGDRIVE_HAS_CURSOR_

/* A sanitizer must see the reads of a string. Under Memcheck, the library allows no leaf writer. */
#if defined(__x86_64__) && defined(__SSE2__) && !defined(LOGDRIVE_IS_SANITIZED_)
#define LOGDRIVE_COPIES_BLOCKS_
#endif

/* A leaf writer starts a cache line. It copies nothing to its stack, so that needs no protector. */
#if defined(__has_attribute)
#if __has_attribute(__no_stack_protector__)
#define LOGDRIVE_LEAF_ __attribute__((__aligned__(64), __no_stack_protector__))
#endif
#endif
#ifndef LOGDRIVE_LEAF_
#define LOGDRIVE_LEAF_ __attribute__((__aligned__(64)))
#endif

enum { LOGDRIVE_LEAF_BYTES_ = 512 };

/* What a leaf writer keeps on its stack. It sets the first three members only if it gives up. */
typedef struct logdrive_attempt_ {
  logdrive_logger *logger;
  logdrive_cursor_ *cursor; /* NULL if no binding serves the call. */
  int is_published;         /* Valid with a cursor, which is then still busy. */
  logdrive_slot_ *volatile slot; /* Storing it costs less than keeping it in a register. */
  volatile uint64_t witness;
} logdrive_attempt_;

/* Gives up an attempt whose cursor is busy. */
LOGDRIVE_INLINED_ void logdrive_give_up_(const logdrive_frame_ *frame, logdrive_attempt_ *attempt,
                                         int is_published) {
  /* The binding cannot change while its cursor is busy. Reading the logger from it frees a
   * register. */
  memcpy(&attempt->logger, &frame->binding->key, 8);
  attempt->cursor = frame->cursor;
  attempt->is_published = is_published;
  if (!is_published) {
    logdrive_leave_(frame);
  }
}

/* Writes the heads of a statement with `count` values. Returns 0 if it gives up. */
LOGDRIVE_INLINED_ int logdrive_begin_leaf_(logdrive_frame_ *frame, logdrive_attempt_ *attempt,
                                           logdrive_logger *logger, logdrive_slot_ *slot,
                                           size_t count) {
  const uint64_t ticks = logdrive_ticks_();
  attempt->slot = slot;
  if (LOGDRIVE_RARELY_(!logdrive_enter_(frame, &attempt->witness, logger, &slot->severity_bit))) {
    attempt->logger = logger;
    attempt->cursor = NULL;
    return 0;
  }
  if (LOGDRIVE_RARELY_(LOGDRIVE_CAST_(uint16_t, slot->site_head) >= frame->binding->leaf_sites) ||
      LOGDRIVE_RARELY_(!logdrive_has_room_(frame->cursor, LOGDRIVE_LEAF_BYTES_))) {
    logdrive_give_up_(frame, attempt, 0);
    return 0;
  }
  logdrive_put_heads_(frame, slot, ticks, count);
  return 1;
}

/* Publishes a frame if it `is_whole`. Returns 0 if it gives up. */
LOGDRIVE_INLINED_ int logdrive_end_leaf_(const logdrive_frame_ *frame, logdrive_attempt_ *attempt,
                                         int is_whole) {
  if (LOGDRIVE_RARELY_(!is_whole)) {
    logdrive_give_up_(frame, attempt, 0);
    return 0;
  }
  if (LOGDRIVE_RARELY_(!logdrive_publish_(frame))) {
    logdrive_give_up_(frame, attempt, 1);
    return 0;
  }
  logdrive_leave_(frame);
  return 1;
}

LOGDRIVE_INLINED_ int logdrive_was_suppressed_(const logdrive_slot_ *slot) {
  return LOGDRIVE_PEEK_(uint8_t, slot->is_suppressed) != 0;
}

/* In place of an attempt, for a site that exceeds its rate. Returns whether the call is counted as
 * suppressed, and otherwise gives up. */
LOGDRIVE_INLINED_ int logdrive_suppress_again_(logdrive_attempt_ *attempt, logdrive_logger *logger,
                                               logdrive_slot_ *slot) {
  attempt->logger = logger;
  attempt->cursor = NULL;
  attempt->slot = slot;
  attempt->witness = 0;
  return logdrive_suppress(logger, slot->severity, slot->id);
}

/* Returns whether a call needs no further write although its leaf writer has given up. */
LOGDRIVE_INLINED_ int logdrive_is_over_(const logdrive_attempt_ *attempt) {
  logdrive_slot_ *const slot = attempt->slot;
  uint8_t is_suppressed;
  if (attempt->cursor != NULL) {
    return attempt->is_published && logdrive_settle_(attempt->cursor);
  }
  /* With a rate limit, no binding serves any call. */
  is_suppressed = logdrive_suppress(attempt->logger, slot->severity, slot->id) != 0;
  /* A store in each call would move the slot between the caches of the site's threads. */
  if (logdrive_was_suppressed_(slot) != is_suppressed) {
    __atomic_store_n(&slot->is_suppressed, is_suppressed, __ATOMIC_RELAXED);
  }
  return is_suppressed;
}

/* Stores a string as the value with this index. Returns 0 if the general writer must. */
LOGDRIVE_INLINED_ int logdrive_put_bytes_(logdrive_frame_ *frame, size_t index, logdrive_raw text) {
  if (LOGDRIVE_RARELY_(text.data == NULL) ||
      LOGDRIVE_RARELY_(text.number > LOGDRIVE_LEAF_BYTES_ - frame->used)) {
    return 0;
  }
  logdrive_put_word_(frame, index, text.number);
  logdrive_copy_(frame->at + frame->used, text.data, text.number);
  frame->used += text.number;
  return 1;
}

#ifdef LOGDRIVE_COPIES_BLOCKS_

/* A C string is measured while it is copied, a block at a time, so that no branch depends on the
 * length of a short one. As in the C library, a read may pass the terminator, but never its
 * page. */
enum { LOGDRIVE_BLOCK_BYTES_ = 32, LOGDRIVE_PAGE_BYTES_ = 4096 };

typedef char logdrive_half_block_ __attribute__((__vector_size__(16)));

/* Returns a bit for each NUL. */
LOGDRIVE_INLINED_ uint32_t logdrive_find_nuls_(logdrive_half_block_ half) {
  const logdrive_half_block_ zeros = {0};
  return LOGDRIVE_CAST_(uint32_t, __builtin_ia32_pmovmskb128(half == zeros));
}

/* Returns whether the block at `from` is in one page, and whether it and a block of zeros fit after
 * `used` bytes. The first byte of a page counts as outside, which rules out NULL. */
LOGDRIVE_INLINED_ int logdrive_may_copy_block_(size_t used, uintptr_t from) {
  const uintptr_t last = from + LOGDRIVE_BLOCK_BYTES_ - 1;
  return LOGDRIVE_USUALLY_(last & (LOGDRIVE_PAGE_BYTES_ - LOGDRIVE_BLOCK_BYTES_)) &&
         LOGDRIVE_USUALLY_(used <= LOGDRIVE_LEAF_BYTES_ - 2 * LOGDRIVE_BLOCK_BYTES_);
}

#ifdef __AVX__
#define LOGDRIVE_LOAD_HALF_ "vmovups"
#else
#define LOGDRIVE_LOAD_HALF_ "movups"
#endif

/* Copies a block, and returns a bit for each NUL in it. C forbids a read beyond an object. */
LOGDRIVE_INLINED_ uint32_t logdrive_copy_block_(unsigned char *to, uintptr_t from) {
  logdrive_half_block_ low, high;
  __asm__ __volatile__(LOGDRIVE_LOAD_HALF_ " {(%2), %0|%0, [%2]}\n\t"
                       LOGDRIVE_LOAD_HALF_ " {16(%2), %1|%1, [%2+16]}"
                       : "=x"(low), "=x"(high)
                       : "r"(from)
                       : "memory");
  memcpy(to, &low, 16);
  memcpy(to + 16, &high, 16);
  return logdrive_find_nuls_(low) | logdrive_find_nuls_(high) << 16;
}

/* Like logdrive_put_bytes_, for a C string. */
LOGDRIVE_INLINED_ int logdrive_put_string_(logdrive_frame_ *frame, size_t index, const char *text) {
  const logdrive_half_block_ zeros = {0};
  const uintptr_t from = LOGDRIVE_ADDRESS_(text);
  uint64_t nuls, length;
  if (LOGDRIVE_RARELY_(!logdrive_may_copy_block_(frame->used, from))) {
    return 0;
  }
  nuls = logdrive_copy_block_(frame->at + frame->used, from);
  if (LOGDRIVE_USUALLY_(nuls != 0)) {
    length = logdrive_lowest_bit_(nuls);
  } else {
    length = 0;
    do {
      length += LOGDRIVE_BLOCK_BYTES_;
      /* Keeps the loop from taking more registers. */
      __asm__("" : "+r"(length));
      if (!logdrive_may_copy_block_(frame->used + length, from + length)) {
        return 0;
      }
      nuls = logdrive_copy_block_(frame->at + frame->used + length, from + length);
    } while (nuls == 0);
    length += logdrive_lowest_bit_(nuls);
  }
  logdrive_put_word_(frame, index, length);
  frame->used += length;
  /* What follows the string may be a secret. */
  memcpy(frame->at + frame->used, &zeros, 16);
  memcpy(frame->at + frame->used + 16, &zeros, 16);
  return 1;
}

#else /* LOGDRIVE_COPIES_BLOCKS_ */

LOGDRIVE_INLINED_ int logdrive_put_string_(logdrive_frame_ *frame, size_t index, const char *text) {
  const logdrive_raw measured = {text == NULL ? 0 : strlen(text), text};
  return logdrive_put_bytes_(frame, index, measured);
}

#endif /* LOGDRIVE_COPIES_BLOCKS_ */

#else /* LOGDRIVE_HAS_CURSOR_ */

#define LOGDRIVE_LEAF_

#endif /* LOGDRIVE_HAS_CURSOR_ */

#ifdef __cplusplus
extern "C++" {

static inline logdrive_raw logdrive_raw_of_(uint64_t word) { return {word, nullptr}; }
static inline logdrive_raw logdrive_raw_of_(const char *text) {
  return {LOGDRIVE_UNMEASURED_, text};
}
static inline logdrive_raw logdrive_raw_of_(logdrive_raw text) { return text; }

#ifdef LOGDRIVE_HAS_CURSOR_

LOGDRIVE_INLINED_ int logdrive_put_(logdrive_frame_ *frame, size_t index, uint64_t word) {
  logdrive_put_word_(frame, index, word);
  return 1;
}

LOGDRIVE_INLINED_ int logdrive_put_(logdrive_frame_ *frame, size_t index, const char *text) {
  return logdrive_put_string_(frame, index, text);
}

LOGDRIVE_INLINED_ int logdrive_put_(logdrive_frame_ *frame, size_t index, logdrive_raw text) {
  return logdrive_put_bytes_(frame, index, text);
}

LOGDRIVE_INLINED_ int logdrive_put_each_(logdrive_frame_ *, size_t) { return 1; }

template <class First, class... Rest>
LOGDRIVE_INLINED_ int logdrive_put_each_(logdrive_frame_ *frame, size_t index, First first,
                                         Rest... rest) {
  return LOGDRIVE_USUALLY_(logdrive_put_(frame, index, first)) &&
         logdrive_put_each_(frame, index + 1, rest...);
}

LOGDRIVE_INLINED_ void logdrive_keep_each_(logdrive_raw *) {}

template <class First, class... Rest>
LOGDRIVE_INLINED_ void logdrive_keep_each_(logdrive_raw *kept, First first, Rest... rest) {
  *kept = logdrive_raw_of_(first);
  logdrive_keep_each_(kept + 1, rest...);
}

LOGDRIVE_SHARED_ int32_t logdrive_finish_(const logdrive_attempt_ *attempt,
                                          logdrive_raw *values) noexcept {
  logdrive_slot_ *const slot = attempt->slot;
  if (logdrive_is_over_(attempt)) {
    return LOGDRIVE_OK;
  }
  logdrive_measure_strings_(slot->id, values);
  return logdrive_write_array_(attempt->logger, slot->severity, slot->id, values);
}

/*
 * Like logdrive_log_registered. Each value is a uint64_t, a C string, or a logdrive_raw with a
 * string. All call sites with the same list of types share this code.
 */
template <class... Values>
LOGDRIVE_HIDDEN_ LOGDRIVE_LEAF_ __attribute__((__noinline__)) int32_t logdrive_write_leaf_(
    logdrive_logger *logger, logdrive_slot_ *slot, Values... values) noexcept {
  logdrive_frame_ frame;
  /* This order keeps the attempt near the cache line of the return address. */
  struct {
    logdrive_raw values[sizeof...(Values) + 1];
    logdrive_attempt_ attempt;
  } stack;
  if (LOGDRIVE_RARELY_(logdrive_was_suppressed_(slot))) {
    logdrive_keep_each_(stack.values, values...);
    const int is_counted = logdrive_suppress_again_(&stack.attempt, logger, slot);
    return is_counted ? LOGDRIVE_OK : logdrive_finish_(&stack.attempt, stack.values);
  }
  if (logdrive_begin_leaf_(&frame, &stack.attempt, logger, slot, sizeof...(Values))) {
    const int is_whole = logdrive_put_each_(&frame, 0, values...);
    if (logdrive_end_leaf_(&frame, &stack.attempt, is_whole)) {
      return LOGDRIVE_OK;
    }
  }
  logdrive_keep_each_(stack.values, values...);
  return logdrive_finish_(&stack.attempt, stack.values);
}

/* Stores the strings among `values`. Returns 0 if the general writer must. */
LOGDRIVE_INLINED_ int logdrive_put_strings_(logdrive_frame_ *frame, uint64_t id,
                                            const logdrive_raw *values) {
  for (uint64_t rest = id >> LOGDRIVE_ID_VARIABLE_SHIFT_; rest != 0; rest &= rest - 1) {
    const size_t index = logdrive_lowest_bit_(rest);
    const logdrive_raw text = values[index];
    const char *const start = static_cast<const char *>(text.data);
    const int is_stored = text.number == LOGDRIVE_UNMEASURED_
                              ? logdrive_put_string_(frame, index, start)
                              : logdrive_put_bytes_(frame, index, text);
    if (LOGDRIVE_RARELY_(!is_stored)) {
      return 0;
    }
  }
  return 1;
}

/*
 * Like logdrive_write_leaf_, for values whose types only the ID knows. `Index` lists their indexes.
 * A string may be LOGDRIVE_UNMEASURED_.
 */
template <size_t... Index>
LOGDRIVE_HIDDEN_ LOGDRIVE_LEAF_ __attribute__((__noinline__)) int32_t logdrive_write_mixed_(
    logdrive_logger *logger, logdrive_slot_ *slot, logdrive_raw *values) noexcept {
  logdrive_attempt_ attempt;
  logdrive_frame_ frame;
  if (LOGDRIVE_RARELY_(logdrive_was_suppressed_(slot))) {
    const int is_counted = logdrive_suppress_again_(&attempt, logger, slot);
    return is_counted ? LOGDRIVE_OK : logdrive_finish_(&attempt, values);
  }
  if (logdrive_begin_leaf_(&frame, &attempt, logger, slot, sizeof...(Index))) {
    const int is_whole = logdrive_put_each_(&frame, 0, values[Index].number...) &&
                         logdrive_put_strings_(&frame, slot->id, values);
    if (logdrive_end_leaf_(&frame, &attempt, is_whole)) {
      return LOGDRIVE_OK;
    }
  }
  return logdrive_finish_(&attempt, values);
}

#endif /* LOGDRIVE_HAS_CURSOR_ */
}
#endif /* __cplusplus */

#endif /* LOGDRIVE_LEAF_H */
