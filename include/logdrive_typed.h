/* Part of logdrive_macros.h: LOGDRIVE_INFOF and its relatives in C11.
 *
 * The macro finds the types of its arguments with _Generic. If they are exactly those of the
 * format, it passes each as one word to a leaf writer. C has no templates, so there is a writer for
 * each list of up to six numbers and strings, and the compiler omits the unused ones. Any other
 * call is variadic. */
#ifndef LOGDRIVE_TYPED_H
#define LOGDRIVE_TYPED_H

/* These run `step` with the index of each argument, and the argument. */
#define LOGDRIVE_EACH_0_(step, format)
#define LOGDRIVE_EACH_1_(step, format, a) step(0, a)
#define LOGDRIVE_EACH_2_(step, format, a, b) step(0, a) step(1, b)
#define LOGDRIVE_EACH_3_(step, format, a, b, c) LOGDRIVE_EACH_2_(step, ~, a, b) step(2, c)
#define LOGDRIVE_EACH_4_(step, format, a, b, c, d) LOGDRIVE_EACH_3_(step, ~, a, b, c) step(3, d)
#define LOGDRIVE_EACH_5_(step, format, a, b, c, d, e)                                             \
  LOGDRIVE_EACH_4_(step, ~, a, b, c, d) step(4, e)
#define LOGDRIVE_EACH_6_(step, format, a, b, c, d, e, f)                                          \
  LOGDRIVE_EACH_5_(step, ~, a, b, c, d, e) step(5, f)

static inline const char *logdrive_string_in_(uint64_t word) {
  const char *text;
  memcpy(&text, &word, sizeof word);
  return text;
}

/* Stores a number, or the string at this address. Returns 0 if the general writer must. */
LOGDRIVE_INLINED_ int logdrive_put_typed_(logdrive_frame_ *frame, unsigned strings, size_t index,
                                          uint64_t word) {
  if ((strings >> index & 1) != 0) {
    return logdrive_put_string_(frame, index, logdrive_string_in_(word));
  }
  logdrive_put_word_(frame, index, word);
  return 1;
}

LOGDRIVE_SHARED_ void logdrive_finish_typed_(const logdrive_attempt_ *attempt,
                                             logdrive_raw *values) {
  const logdrive_slot_ *const slot = attempt->slot;
  uint64_t strings;
  if (logdrive_is_over_(attempt)) {
    return;
  }
  for (strings = slot->id >> LOGDRIVE_ID_VARIABLE_SHIFT_; strings != 0; strings &= strings - 1) {
    logdrive_raw *const value = values + logdrive_lowest_bit_(strings);
    logdrive_string_(logdrive_string_in_(value->number), value);
  }
  (void)logdrive_write_array_(attempt->logger, slot->severity, slot->id, values);
}

#define LOGDRIVE_NAMES_0_(step)
#define LOGDRIVE_NAMES_1_(step) step(0)
#define LOGDRIVE_NAMES_2_(step) step(0) step(1)
#define LOGDRIVE_NAMES_3_(step) step(0) step(1) step(2)
#define LOGDRIVE_NAMES_4_(step) step(0) step(1) step(2) step(3)
#define LOGDRIVE_NAMES_5_(step) step(0) step(1) step(2) step(3) step(4)
#define LOGDRIVE_NAMES_6_(step) step(0) step(1) step(2) step(3) step(4) step(5)

#define LOGDRIVE_PARAMETER_(index) , uint64_t word##index
#define LOGDRIVE_PASS_(index) , word##index
#define LOGDRIVE_KEEP_(index) stack.values[index].number = word##index;
#define LOGDRIVE_AND_PUT_(index)                                                                  \
  &&LOGDRIVE_USUALLY_(logdrive_put_typed_(&frame, strings, index, word##index))

/* Defines the code of all writers for `count` arguments. `strings` has a bit for each string. */
#define LOGDRIVE_DEFINE_BODY_(count)                                                              \
  LOGDRIVE_INLINED_ void logdrive_write_##count##_(                                               \
      unsigned strings, logdrive_logger *logger,                                                  \
      const logdrive_slot_ *slot LOGDRIVE_NAMES_##count##_(LOGDRIVE_PARAMETER_)) {                \
    const uint64_t ticks = logdrive_ticks_();                                                     \
    logdrive_frame_ frame;                                                                        \
    struct {                                                                                      \
      logdrive_raw values[count + 1];                                                             \
      logdrive_attempt_ attempt;                                                                  \
    } stack;                                                                                      \
    (void)strings;                                                                                \
    if (logdrive_begin_leaf_(&frame, &stack.attempt, logger, slot, ticks, count)) {               \
      const int is_whole = 1 LOGDRIVE_NAMES_##count##_(LOGDRIVE_AND_PUT_);                        \
      if (logdrive_end_leaf_(&frame, &stack.attempt, is_whole)) {                                 \
        return;                                                                                   \
      }                                                                                           \
    }                                                                                             \
    LOGDRIVE_NAMES_##count##_(LOGDRIVE_KEEP_)                                                     \
    logdrive_finish_typed_(&stack.attempt, stack.values);                                         \
  }

/* These define the writers whose names end in each sequence of `n` for a number and `s` for a
 * string, starting with the last argument. */
#define LOGDRIVE_WRITERS_0_(count, name, strings)                                                 \
  LOGDRIVE_SHARED_ LOGDRIVE_LEAF_ void name##_(                                                   \
      logdrive_logger *logger,                                                                    \
      const logdrive_slot_ *slot LOGDRIVE_NAMES_##count##_(LOGDRIVE_PARAMETER_)) {                \
    logdrive_write_##count##_(strings, logger, slot LOGDRIVE_NAMES_##count##_(LOGDRIVE_PASS_));   \
  }
#define LOGDRIVE_WRITERS_1_(count, name, strings)                                                 \
  LOGDRIVE_WRITERS_0_(count, name##n, strings) LOGDRIVE_WRITERS_0_(count, name##s, strings | 1)
#define LOGDRIVE_WRITERS_2_(count, name, strings)                                                 \
  LOGDRIVE_WRITERS_1_(count, name##n, strings) LOGDRIVE_WRITERS_1_(count, name##s, strings | 2)
#define LOGDRIVE_WRITERS_3_(count, name, strings)                                                 \
  LOGDRIVE_WRITERS_2_(count, name##n, strings) LOGDRIVE_WRITERS_2_(count, name##s, strings | 4)
#define LOGDRIVE_WRITERS_4_(count, name, strings)                                                 \
  LOGDRIVE_WRITERS_3_(count, name##n, strings) LOGDRIVE_WRITERS_3_(count, name##s, strings | 8)
#define LOGDRIVE_WRITERS_5_(count, name, strings)                                                 \
  LOGDRIVE_WRITERS_4_(count, name##n, strings) LOGDRIVE_WRITERS_4_(count, name##s, strings | 16)
#define LOGDRIVE_WRITERS_6_(count, name, strings)                                                 \
  LOGDRIVE_WRITERS_5_(count, name##n, strings) LOGDRIVE_WRITERS_5_(count, name##s, strings | 32)

#define LOGDRIVE_DEFINE_WRITERS_(count)                                                           \
  LOGDRIVE_DEFINE_BODY_(count) LOGDRIVE_WRITERS_##count##_(count, logdrive_leaf_for_, 0)

LOGDRIVE_DEFINE_WRITERS_(0)
LOGDRIVE_DEFINE_WRITERS_(1)
LOGDRIVE_DEFINE_WRITERS_(2)
LOGDRIVE_DEFINE_WRITERS_(3)
LOGDRIVE_DEFINE_WRITERS_(4)
LOGDRIVE_DEFINE_WRITERS_(5)
LOGDRIVE_DEFINE_WRITERS_(6)

/* These name the writer for the plan in logdrive_types_. */
#define LOGDRIVE_BY_TYPE_(index, for_string, for_number)                                          \
  __builtin_choose_expr((logdrive_types_ >> 2 * index & 3) == LOGDRIVE_STRING_, for_string,       \
                        for_number)
#define LOGDRIVE_WRITER_0_(name) name##_
#define LOGDRIVE_WRITER_1_(name)                                                                  \
  LOGDRIVE_BY_TYPE_(0, LOGDRIVE_WRITER_0_(name##s), LOGDRIVE_WRITER_0_(name##n))
#define LOGDRIVE_WRITER_2_(name)                                                                  \
  LOGDRIVE_BY_TYPE_(1, LOGDRIVE_WRITER_1_(name##s), LOGDRIVE_WRITER_1_(name##n))
#define LOGDRIVE_WRITER_3_(name)                                                                  \
  LOGDRIVE_BY_TYPE_(2, LOGDRIVE_WRITER_2_(name##s), LOGDRIVE_WRITER_2_(name##n))
#define LOGDRIVE_WRITER_4_(name)                                                                  \
  LOGDRIVE_BY_TYPE_(3, LOGDRIVE_WRITER_3_(name##s), LOGDRIVE_WRITER_3_(name##n))
#define LOGDRIVE_WRITER_5_(name)                                                                  \
  LOGDRIVE_BY_TYPE_(4, LOGDRIVE_WRITER_4_(name##s), LOGDRIVE_WRITER_4_(name##n))
#define LOGDRIVE_WRITER_6_(name)                                                                  \
  LOGDRIVE_BY_TYPE_(5, LOGDRIVE_WRITER_5_(name##s), LOGDRIVE_WRITER_5_(name##n))

/* The conversions to a word. Only the dummy parameter lets the last one accept any type. */
static inline uint64_t logdrive_int_word_(int dummy, int from) {
  (void)dummy;
  return (unsigned)from;
}
static inline uint64_t logdrive_long_word_(int dummy, long long from) {
  (void)dummy;
  return (uint64_t)from;
}
static inline uint64_t logdrive_unsigned_word_(int dummy, unsigned long long from) {
  (void)dummy;
  return from;
}
static inline uint64_t logdrive_double_word_(int dummy, double from) {
  (void)dummy;
  return logdrive_bits_of_(from);
}
static inline uint64_t logdrive_string_word_(int dummy, const char *from) {
  (void)dummy;
  return (uintptr_t)from;
}
static inline uint64_t logdrive_no_word_(int dummy, ...) { return (uint64_t)dummy; }

/* The conditional promotes small integers and bit-fields, and turns an array into a pointer. */
#define LOGDRIVE_SELECT_(value, of_int, of_unsigned, of_long, of_unsigned_long, of_double,        \
                         of_string, of_other)                                                     \
  _Generic(1 ? (value) : 0,                                                                       \
      int: of_int,                                                                                \
      unsigned: of_unsigned,                                                                      \
      long: of_long,                                                                              \
      long long: of_long,                                                                         \
      unsigned long: of_unsigned_long,                                                            \
      unsigned long long: of_unsigned_long,                                                       \
      float: of_double,                                                                           \
      double: of_double,                                                                          \
      char *: of_string,                                                                          \
      const char *: of_string,                                                                    \
      default: of_other)

/* It puts a bit beyond the end of a call's plan. */
enum { LOGDRIVE_OTHER_TYPE_ = 1 << 16 };

#define LOGDRIVE_OR_TYPE_(index, value)                                                           \
  | LOGDRIVE_SELECT_(value, LOGDRIVE_INT_, LOGDRIVE_INT_, LOGDRIVE_LONG_, LOGDRIVE_LONG_,         \
                     LOGDRIVE_DOUBLE_, LOGDRIVE_STRING_, LOGDRIVE_OTHER_TYPE_) << 2 * index
#define LOGDRIVE_WORD_(index, value)                                                              \
  , LOGDRIVE_SELECT_(value, logdrive_int_word_, logdrive_unsigned_word_, logdrive_long_word_,     \
                     logdrive_unsigned_word_, logdrive_double_word_, logdrive_string_word_,       \
                     logdrive_no_word_)(0, (value))

/* Returns whether the slot of a site serves arguments that have this plan. */
static inline int logdrive_is_ready_(const logdrive_site_state_ *state, uint64_t plan,
                                     int32_t severity) {
  /* The upper bit of each pair that is LOGDRIVE_DOUBLE_. The 1 that ends the plan is a lower
   * bit. */
  const uint64_t doubles = plan & ~(plan << 1) & UINT64_C(0xaaaaaaaaaaaaaaaa);
  return LOGDRIVE_USUALLY_(LOGDRIVE_LOAD_(state->key) == LOGDRIVE_KEY_(plan, severity)) &&
         (doubles == 0 || LOGDRIVE_USUALLY_(logdrive_has_default_point_()));
}

/* Either branch evaluates each argument once, in the expression that logs it. */
#define LOGDRIVE_LOGF_COUNTED_(count, logger, severity, ...)                                      \
  do {                                                                                            \
    logdrive_logger *const logdrive_to_ = (logger);                                               \
    if (logdrive_is_due_(logdrive_to_, severity)) {                                               \
      static logdrive_site_state_ logdrive_cache_;                                                \
      LOGDRIVE_SITE_DECLARE_;                                                                     \
      enum {                                                                                      \
        logdrive_types_ = 1 << 2 * count LOGDRIVE_EACH_##count##_(LOGDRIVE_OR_TYPE_, __VA_ARGS__) \
      };                                                                                          \
      if (LOGDRIVE_USUALLY_(logdrive_is_ready_(&logdrive_cache_, logdrive_types_, severity))) {   \
        LOGDRIVE_WRITER_##count##_(logdrive_leaf_for_)(                                           \
            logdrive_to_,                                                                         \
            &logdrive_cache_.slot LOGDRIVE_EACH_##count##_(LOGDRIVE_WORD_, __VA_ARGS__));         \
      } else {                                                                                    \
        LOGDRIVE_LOGF_SITE_(logdrive_to_, severity, "" __VA_ARGS__);                              \
      }                                                                                           \
    }                                                                                             \
  } while (0)
#define LOGDRIVE_LOGF_UNCOUNTED_(count, ...) LOGDRIVE_LOGF(__VA_ARGS__)

/*
 * Selects one of those two, and the count. With up to six arguments, the eighth token is one of
 * these macros, which shifts the list of LOGDRIVE_CHOOSE_. With more, it is an argument, which does
 * not.
 */
#define LOGDRIVE_HAS_0_() ~, LOGDRIVE_LOGF_COUNTED_, 0
#define LOGDRIVE_HAS_1_() ~, LOGDRIVE_LOGF_COUNTED_, 1
#define LOGDRIVE_HAS_2_() ~, LOGDRIVE_LOGF_COUNTED_, 2
#define LOGDRIVE_HAS_3_() ~, LOGDRIVE_LOGF_COUNTED_, 3
#define LOGDRIVE_HAS_4_() ~, LOGDRIVE_LOGF_COUNTED_, 4
#define LOGDRIVE_HAS_5_() ~, LOGDRIVE_LOGF_COUNTED_, 5
#define LOGDRIVE_HAS_6_() ~, LOGDRIVE_LOGF_COUNTED_, 6
#define LOGDRIVE_EIGHTH_(format, a, b, c, d, e, f, eighth, ...) eighth()
#define LOGDRIVE_PROBE_(...)                                                                      \
  LOGDRIVE_EIGHTH_(__VA_ARGS__, LOGDRIVE_HAS_6_, LOGDRIVE_HAS_5_, LOGDRIVE_HAS_4_,                \
                   LOGDRIVE_HAS_3_, LOGDRIVE_HAS_2_, LOGDRIVE_HAS_1_, LOGDRIVE_HAS_0_, ~)
#define LOGDRIVE_SECOND_AND_THIRD_(first, second, third, ...) second, third
#define LOGDRIVE_CHOOSE_(...)                                                                     \
  LOGDRIVE_SECOND_AND_THIRD_(__VA_ARGS__, LOGDRIVE_LOGF_UNCOUNTED_, ~, ~)
#define LOGDRIVE_INVOKE_(macro, ...) macro(__VA_ARGS__)
#define LOGDRIVE_APPLY_(...) LOGDRIVE_INVOKE_(__VA_ARGS__)

#define LOGDRIVE_TYPED_(logger, severity, ...)                                                    \
  LOGDRIVE_APPLY_(LOGDRIVE_CHOOSE_(LOGDRIVE_PROBE_(__VA_ARGS__)), (logger), severity, __VA_ARGS__)

#endif /* LOGDRIVE_TYPED_H */
