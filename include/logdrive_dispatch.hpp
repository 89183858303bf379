// Part of logdrive.hpp: takes a call from its site to a writer.
//
// The usual call matches the slot of its site. Any other looks its statement up in the table of sites,
// and failing that takes the slow path of logdrive_submit.hpp.
#ifndef LOGDRIVE_DISPATCH_HPP
#define LOGDRIVE_DISPATCH_HPP

#include "logdrive_leaf.h"
#include "logdrive_slots.hpp"
#include "logdrive_submit.hpp"

namespace logdrive {
inline namespace v1 {
namespace detail {
inline namespace v2 {

// Logs a call whose values are all in memory. Its strings may be LOGDRIVE_UNMEASURED_.
template <class Operands>
LOGDRIVE_PER_MODULE_ [[gnu::noinline]] std::int32_t submit_in_memory(logdrive_logger *logger,
                                                                     site_slot<Operands::compared> *own,
                                                                     const char *text, const char *file, place where,
                                                                     std::int32_t level, Operands &given) noexcept {
  const logdrive_field *const fields = Operands::has_fields ? given.fields : given.types->fields;
  for (std::size_t at = 1; at < Operands::count; ++at) {
    logdrive_raw &raw = given.values[at];
    if (fields[at].kind == LOGDRIVE_KIND_TEXT && raw.number == LOGDRIVE_UNMEASURED_) {
      raw.number = string_value(static_cast<const char *>(raw.data)).measured();
    }
  }
  const statement key{given.types, text, file, where, fields + 1, Operands::compared, statement::unmeasured};
  const site *const known = sites.find_constant(key);
  if (known == nullptr || !known->is_direct) {
    return detail::submit_slowly(logger, level, text, file, where, given);
  }
  if (own != nullptr) {
    own->offer(*known, level);
  }
  const logdrive_raw *const values = given.values + (where.kind() != form::message);
  if constexpr (Operands::has_key) {
    return logdrive_log_enveloped(logger, level, known->id, nullptr, values, &given.envelope);
  } else {
    return logdrive_write_array_(logger, level, known->id, values);
  }
}

#ifdef LOGDRIVE_HAS_CURSOR_

// The code for calls with only format arguments, which need no formatter. They stay in registers.
template <class Shape, class... Values>
class LOGDRIVE_PER_MODULE_ plain_call {
 public:
  LOGDRIVE_AT_CALL_ static std::int32_t submit(logdrive_logger *logger, std::int32_t level, const char *text,
                                               const char *file, place where, Values... values) noexcept {
    site_slot<0> *const own = site_slot<0>::reserve(&Shape::types, file, where, level);
    if (own != nullptr && LOGDRIVE_USUALLY_(own->matches(text, where, level, nullptr))) {
      return logdrive_write_leaf_(logger, own->filled(), values...);
    }
    return submit_by_table(logger, own, values..., text, file, where, level);
  }

 private:
  // The parameters start like those of the leaf writer, so that a site prepares them once.
  [[gnu::noinline]] static std::int32_t submit_by_table(logdrive_logger *logger, site_slot<0> *own, Values... values,
                                                        const char *text, const char *file, place where,
                                                        std::int32_t level) noexcept {
    const statement key{&Shape::types, text, file, where, nullptr, 0, statement::unmeasured};
    const site *const known = sites.find_constant(key);
    logdrive_slot_ filled;
    if (LOGDRIVE_RARELY_(known == nullptr || !known->is_direct || !logdrive_fill_slot_(&filled, known->id, level))) {
      typename Shape::operands given{&Shape::types, {{}, logdrive_raw_of_(values)...}, {}, {}};
      return detail::submit_in_memory(logger, own, text, file, where, level, given);
    }
    if (own != nullptr) {
      own->offer(*known, level);
    }
    return logdrive_write_leaf_(logger, &filled, values...);
  }
};

#endif  // LOGDRIVE_HAS_CURSOR_

LOGDRIVE_AT_CALL_ bool is_variable(std::uint32_t kind) noexcept {
  return kind == LOGDRIVE_KIND_TEXT || kind == LOGDRIVE_KIND_BYTES;
}

// The code for any other call. `At` has an index for each format argument and attribute.
template <class Shape, class = std::make_index_sequence<Shape::operands::count - 1>>
class general_call;
template <class Shape, std::size_t... At>
class LOGDRIVE_PER_MODULE_ general_call<Shape, std::index_sequence<At...>> {
 public:
  // `given` lacks its types and fields. Only a call that misses its slot needs them in memory.
  LOGDRIVE_AT_CALL_ static std::int32_t submit(logdrive_logger *logger, std::int32_t level, const char *text,
                                               const char *file, place where, typename Shape::operands &given,
                                               [[maybe_unused]] const logdrive_field *fields) noexcept {
    slot *own = nullptr;
#ifdef LOGDRIVE_HAS_SLOTS_
    if constexpr (Shape::may_be_direct) {
      own = slot::reserve(&Shape::types, file, where, level);
      if (own != nullptr && LOGDRIVE_USUALLY_(own->matches(text, where, level, fields + 1))) {
        return write(logger, level, own->filled(), where.kind() == form::message, given, fields);
      }
    }
#endif
    given.types = &Shape::types;
    if constexpr (operands::has_fields) {
      (copy_field(given.fields[1 + At], fields[1 + At]), ...);
    }
    return detail::submit_in_memory(logger, own, text, file, where, level, given);
  }

 private:
  using operands = typename Shape::operands;
  using slot = site_slot<operands::compared>;

#ifdef LOGDRIVE_HAS_SLOTS_
  LOGDRIVE_AT_CALL_ static std::int32_t write(logdrive_logger *logger, [[maybe_unused]] std::int32_t level,
                                              logdrive_slot_ *known, [[maybe_unused]] bool has_message,
                                              operands &given, [[maybe_unused]] const logdrive_field *fields) noexcept {
    if constexpr (operands::has_key) {
      return logdrive_log_enveloped(logger, level, known->id, nullptr, given.values + !has_message, &given.envelope);
    } else {
      if constexpr (Shape::types.arguments == 0) {
        if (has_message) {
          return logdrive_write_mixed_<0, 1 + At...>(logger, known, given.values);
        }
      }
      if ((is_variable(fields[1 + At].kind) || ...)) {
        return logdrive_write_mixed_<At...>(logger, known, given.values + 1);
      }
      return logdrive_write_leaf_(logger, known, given.values[1 + At].number...);
    }
  }
#endif

  // For an assignment of the whole, GCC builds `from` in memory before the first branch.
  LOGDRIVE_AT_CALL_ static void copy_field(logdrive_field &to, const logdrive_field &from) noexcept {
    to.name = from.name;
    to.name_length = from.name_length;
    to.kind = from.kind;
  }
};

}  // namespace v2
}  // namespace detail
}  // namespace v1
}  // namespace logdrive

#endif  // LOGDRIVE_DISPATCH_HPP
