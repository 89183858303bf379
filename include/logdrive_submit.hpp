// Part of logdrive.hpp: passes a statement's values to the library, and registers its descriptor.
#ifndef LOGDRIVE_SUBMIT_HPP
#define LOGDRIVE_SUBMIT_HPP

#include <cerrno>

#include "logdrive_cursor.h"
#include "logdrive_sites.hpp"

namespace logdrive {
inline namespace v1 {
namespace detail {
inline namespace v2 {

// The table of logdrive_levels, or one that filters nothing until a slow path has fetched it.
LOGDRIVE_PER_MODULE_ inline constexpr std::uint8_t unknown_levels[LOGDRIVE_LEVELS_COUNT] = {};
LOGDRIVE_PER_MODULE_ inline const std::uint8_t *levels = unknown_levels;

LOGDRIVE_PER_MODULE_ inline void fetch_levels() noexcept {
  if (__atomic_load_n(&levels, __ATOMIC_RELAXED) == unknown_levels) {
    __atomic_store_n(&levels, logdrive_levels(), __ATOMIC_RELAXED);
  }
}

// Like logdrive_is_filtered, but with one branch and no call, so that the optimizer can move the
// computation of arguments behind it. FATAL is enabled for every open logger.
LOGDRIVE_PER_MODULE_ LOGDRIVE_AT_CALL_ bool is_filtered(const logdrive_logger *logger,
                                                        std::int32_t level) noexcept {
  constexpr int open = 1 << LOGDRIVE_SEVERITY_FATAL;
  const auto at = (reinterpret_cast<std::uintptr_t>(logger) >> LOGDRIVE_LEVELS_SHIFT) % LOGDRIVE_LEVELS_COUNT;
  const int bits = __atomic_load_n(__atomic_load_n(&levels, __ATOMIC_RELAXED) + at, __ATOMIC_RELAXED);
  return level >= 0 && level < LOGDRIVE_SEVERITY_FATAL && (bits & (open | 1 << level)) == open;
}

// Counts a record whose formatter threw as refused.
LOGDRIVE_PER_MODULE_ inline std::int32_t refuse(logdrive_logger *logger, std::int32_t level) noexcept {
  return logdrive_log_described(logger, level, nullptr, nullptr);
}

// One log call. The arrays have `count` elements: the message, which only some forms use, then the
// format arguments and the attributes.
struct LOGDRIVE_PER_MODULE_ call {
  std::int32_t log() noexcept {
    fetch_levels();
    if (is_filtered(logger, level)) {
      return LOGDRIVE_OK;
    }
    const site *const known = sites.find(key);
    if (known == nullptr || !known->is_direct) {
      return log_indirectly(known);
    }
    if (key.where.kind() != form::event) {
      first_sites.offer(*known);
    }
    return send(known->id, nullptr, first_value(*known));
  }

  logdrive_logger *logger;
  std::int32_t level;
  std::uint32_t count;
  statement key;
  const logdrive_field *fields;
  logdrive_raw *values;
  // Uninitialized room for the fields of the descriptor.
  logdrive_field *described;
  // Null without a key or an event time.
  const logdrive_envelope *envelope;

 private:
  [[gnu::noinline]] std::int32_t log_indirectly(const site *known) noexcept {
    const int saved = errno;
    std::int32_t code;
    LOGDRIVE_TRY_ {
      code = convert_and_send(known != nullptr ? *known : learn());
    } LOGDRIVE_CATCH_(...) {
      code = refuse(logger, level);
    }
    errno = saved;
    return code;
  }

  // Checks the format. Registers the descriptor only if the table can remember its ID.
  [[gnu::noinline]] site learn() {
    site plan{key, 0, 0, false, false, false};
    if (has_format()) {
      const signature &types = *key.types;
      const format_check check = format_check::of(key.text_view(), types.fields + 1, types.arguments);
      const bool is_portable = check.is_portable && key.where.kind() != form::rendered;
      plan.is_rendered = check.is_valid && !is_portable && types.render != nullptr;
      plan.surplus = static_cast<std::uint32_t>(check.surplus);
    }
    const site_table::vacancy vacancy = sites.reserve(plan);
    if (vacancy.room == nullptr) {
      return plan;
    }
    bool has_object = false;
    bool has_compound = false;
    for (std::uint32_t at = first_value(plan); at < count; ++at) {
      has_object |= fields[at].kind == kind_object;
      has_compound |= fields[at].kind == kind_compound;
    }
    logdrive_callsite location;
    describe_fields(plan);
    const logdrive_descriptor descriptor = describe(plan, location);
    vacancy.room->id = has_compound ? 0 : logdrive_register(&descriptor);
    vacancy.room->is_direct = vacancy.room->id != 0 && !has_object && !plan.is_rendered;
    sites.publish(vacancy);
    return *vacancy.room;
  }

  std::int32_t convert_and_send(site plan) {
    storage kept;
    std::optional<value> message;
    if (plan.is_rendered) {
      message = key.types->render(key.text_view(), values + 1, kept);
      plan.is_rendered = message.has_value();
      plan.id = message ? plan.id : 0;
    }
    if (plan.id == 0) {
      describe_fields(plan);
    }
    const std::uint32_t first = first_value(plan);
    if (message) {
      values[first] = {message->number, message->data};
    }
    for (std::uint32_t at = message ? first + 1 : first; at < count; ++at) {
      if (needs_conversion(fields[at].kind)) {
        const value object{fields[at].kind, values[at].number, values[at].data};
        const bool is_in_message = at <= used_arguments(plan);
        const value converted = is_in_message ? kept.convert_or_throw(object) : kept.convert(object);
        values[at] = {converted.measured(), converted.data};
        described[at].kind = converted.kind;
      }
    }
    if (plan.id != 0) {
      return send(plan.id, nullptr, first);
    }
    logdrive_callsite location;
    const logdrive_descriptor descriptor = describe(plan, location);
    return send(0, &descriptor, first);
  }

  std::int32_t send(std::uint64_t id, const logdrive_descriptor *descriptor,
                    std::uint32_t first) const noexcept {
    if (id != 0 && envelope == nullptr) {
      return logdrive_write_array_(logger, level, id, values + first, count - first);
    }
    return logdrive_log_enveloped(logger, level, id, descriptor, values + first, envelope);
  }

  bool has_format() const noexcept { return key.where.kind() <= form::rendered; }
  bool has_message() const noexcept { return key.where.kind() >= form::message; }
  std::uint32_t used_arguments(const site &plan) const noexcept {
    return std::uint32_t{key.types->arguments} - plan.surplus;
  }

  // A rendered message takes the place of the last argument that it has used.
  std::uint32_t first_value(const site &plan) const noexcept {
    return plan.is_rendered ? used_arguments(plan) : has_message() ? 0 : 1;
  }

  void describe_fields(const site &plan) noexcept {
    // {fmt} ignores surplus arguments. They are kept as attributes.
    constexpr std::string_view unused = "unused_argument";
    for (std::uint32_t at = first_value(plan); at < count; ++at) {
      described[at] = fields[at];
      if (fields[at].kind == kind_object || (plan.is_rendered && at == used_arguments(plan))) {
        described[at].kind = LOGDRIVE_KIND_TEXT;
      }
      if (at > used_arguments(plan) && at <= key.types->arguments) {
        described[at] = {unused.data(), unused.size(), described[at].kind};
      }
    }
  }

  // The result refers to `location`, and to what describe_fields has written.
  logdrive_descriptor describe(const site &plan, logdrive_callsite &location) const noexcept {
    const bool is_event = key.where.kind() == form::event;
    const std::string_view file = key.file_view();
    const std::string_view function = is_event ? key.text_view() : "";
    const std::string_view format = is_event ? "" : key.text_view();
    location = {sizeof location, key.where.line(), file.data(), file.size(), function.data(), function.size()};
    const std::int32_t dialect = plan.is_rendered || has_message() ? LOGDRIVE_FORMAT_MESSAGE
                                 : has_format()                    ? key.types->dialect
                                                                   : LOGDRIVE_FORMAT_LITERAL;
    const std::uint32_t flags = is_event ? 0 : LOGDRIVE_TYPED_LOCATION;
    const std::uint32_t first = first_value(plan);
    return {sizeof(logdrive_descriptor), dialect, flags, used_arguments(plan) + 1 - first, format.data(),
            format.size(), described + first, count - first, &location};
  }
};

// The values of a call, laid out as in `call`, and their fields unless the types determine them.
template <std::uint32_t Count, bool HasFields, bool HasKey>
struct operands {
  static constexpr std::uint32_t count = Count;
  static constexpr bool has_fields = HasFields;
  static constexpr bool has_key = HasKey;

  const signature *types;
  logdrive_raw values[Count];
  logdrive_field fields[HasFields ? Count : 1];
  std::conditional_t<HasKey, logdrive_envelope, char> envelope;
};

template <class Operands>
LOGDRIVE_PER_MODULE_ [[gnu::noinline]] std::int32_t submit_slowly(logdrive_logger *logger, std::int32_t level,
                                                                  const char *text, const char *file,
                                                                  place where, Operands &given) noexcept {
  if (where.kind() == form::literal && !is_constant(text)) {
    // An array with changing contents must not fill the tables.
    given.values[0] = {where.length(), std::exchange(text, nullptr)};
    where = place::of(where.line(), form::message, 0);
  }
  const signature &types = *given.types;
  const logdrive_field *fields = types.fields;
  if (Operands::has_fields || where.kind() == form::object) {
    given.fields[0] = {nullptr, 0, where.kind() == form::object ? kind_object : LOGDRIVE_KIND_TEXT};
    fields = given.fields;
  }
  logdrive_field described[Operands::count];
  const statement key{&types, text, file, where, fields + 1, types.compared, statement::unmeasured};
  call made{logger, level, Operands::count, key, fields, given.values, described, nullptr};
  if constexpr (Operands::has_key) {
    made.envelope = &given.envelope;
  }
  return made.log();
}

// The code that all calls share whose arguments are passed on in the same way.
template <class Operands, class Indexes, class... Passed>
struct layout;
template <class Operands, std::size_t... At, class... Passed>
struct LOGDRIVE_PER_MODULE_ layout<Operands, std::index_sequence<At...>, Passed...> {
  [[gnu::noinline]] static std::int32_t submit(logdrive_logger *logger, std::int32_t level, const char *text,
                                               const char *file, place where, Operands &given) noexcept {
    constexpr bool is_written_here = !Operands::has_key && !Operands::has_fields;
    [[maybe_unused]] const std::uint64_t ticks = is_written_here ? logdrive_ticks_() : 0;
    if (((std::is_same_v<Passed, float> &&
          __builtin_fabs(real_of(given.values[1 + At].number)) > portable_float_max) || ...)) {
      where = place::of(where.line(), form::rendered, where.length());
    }
    const first_site *const first = first_sites.find(given.types, text, file, where);
    const bool is_known = first != nullptr &&
                          (!Operands::has_fields ||
                           are_identical(first->fields(), given.fields + 1, Operands::count - 1));
    if (__builtin_expect(!is_known, 0)) {
      return detail::submit_slowly(logger, level, text, file, where, given);
    }
    // A message without attributes does not come here.
    const bool has_message = !is_written_here && sizeof...(Passed) == 0 && where.kind() == form::message;
    const logdrive_raw *const values = given.values + !has_message;
    if constexpr (Operands::has_key) {
      return logdrive_log_enveloped(logger, level, first->id(), nullptr, values, &given.envelope);
    } else if constexpr (Operands::has_fields) {
      return logdrive_write_array_(logger, level, first->id(), values, Operands::count - !has_message);
    } else {
      const std::int32_t code =
          logdrive_try_write_(logger, level, ticks, first->id(), passed<Passed>(given.values[1 + At])...);
      return code != LOGDRIVE_DECLINED_ ? code : logdrive_leave_to_library_(logger, level, first->id(), values);
    }
  }

  template <class As>
  LOGDRIVE_AT_CALL_ static const auto &passed(const logdrive_raw &raw) noexcept {
    if constexpr (std::is_same_v<As, logdrive_raw>) {
      return raw;
    } else {
      return raw.number;
    }
  }
};

// What follows from the canonical arguments of a call and the number of its attributes.
template <int Library, std::size_t Attributes, bool HasKey, class... Arguments>
struct LOGDRIVE_PER_MODULE_ shape {
  static_assert(Attributes <= LOGDRIVE_ATTRIBUTES_MAX, "too many attributes");

  using operands = detail::operands<1 + sizeof...(Arguments) + Attributes,
                                    (Attributes > 0) || (has_varying_kind<Arguments> || ...), HasKey>;
  using layout = detail::layout<operands, std::index_sequence_for<Arguments...>, passed_as<Arguments>...>;

  static constexpr logdrive_field fields[1 + sizeof...(Arguments)] = {
      {nullptr, 0, LOGDRIVE_KIND_TEXT}, {nullptr, 0, kind_of<Arguments>()}...};
  static constexpr signature types{Library > 1 ? LOGDRIVE_FORMAT_FMT : LOGDRIVE_FORMAT_STD, sizeof...(Arguments),
                                   operands::has_fields ? operands::count - 1 : 0, fields,
                                   renderer_of<Library, Arguments...>};
};

}  // namespace v2
}  // namespace detail
}  // namespace v1
}  // namespace logdrive

#endif  // LOGDRIVE_SUBMIT_HPP
