// Part of logdrive.hpp: the static slot of a call site, which remembers the first statement that the
// site has logged.
#ifndef LOGDRIVE_SLOTS_HPP
#define LOGDRIVE_SLOTS_HPP

#include "logdrive_cursor.h"
#include "logdrive_sites.hpp"

// A slot is reserved in assembly, once for each copy of an inlined function.
#if defined(LOGDRIVE_HAS_CURSOR_) && defined(__OPTIMIZE__) && !defined(LOGDRIVE_NO_FORCE_INLINE) && \
    !defined(__code_model_large__) && !defined(__AARCH64_CMODEL_LARGE__)
#define LOGDRIVE_HAS_SLOTS_
#endif

namespace logdrive {
inline namespace v1 {
namespace detail {
inline namespace v2 {

// Packs the form, the length of the text and the level. The result is never 0.
LOGDRIVE_AT_CALL_ std::uint32_t variant_of(place where, std::int32_t level) noexcept {
  // No registered statement has such a length or level.
  constexpr std::uint64_t length_max = UINT16_MAX;
  constexpr std::uint32_t level_max = 7;
  const auto length = static_cast<std::uint32_t>(where.length() < length_max ? where.length() : length_max);
  const auto given_level = static_cast<std::uint32_t>(level);
  const std::uint32_t limited_level = given_level < level_max ? given_level : level_max;
  return length << 7 | static_cast<std::uint32_t>(where.kind()) << 4 | limited_level << 1 | 1;
}

// The names and kinds of a statement's fields, packed so that a call compares few words.
template <std::size_t Count, class = std::make_index_sequence<Count>>
class packed_fields;
template <std::size_t Count, std::size_t... At>
class packed_fields<Count, std::index_sequence<At...>> {
 public:
  // Returns false if a name is too long to be packed.
  bool store(const logdrive_field *fields) noexcept {
    ((names_[At] = fields[At].name), ...);
    ((shapes_[At / per_word] |= shape_of(fields[At]) << At % per_word * shape_bits), ...);
    return ((fields[At].name_length < length_max) && ...);
  }

  LOGDRIVE_AT_CALL_ bool matches(const logdrive_field *fields) const noexcept {
    std::uint64_t shapes[words] = {};
    ((shapes[At / per_word] |= shape_of(fields[At]) << At % per_word * shape_bits), ...);
    return (LOGDRIVE_USUALLY_(names_[At] == fields[At].name) && ...) &&
           (LOGDRIVE_USUALLY_(At % per_word != 0 || shapes_[At / per_word] == shapes[At / per_word]) && ...);
  }

 private:
  static constexpr std::uint32_t length_max = UINT8_MAX;
  static constexpr std::size_t shape_bits = 12;
  static constexpr std::size_t per_word = 64 / shape_bits;
  static constexpr std::size_t words = (Count + per_word - 1) / per_word;

  // Four bits tell the library's kinds from each other, and from kind_object and kind_compound.
  LOGDRIVE_AT_CALL_ static std::uint64_t shape_of(const logdrive_field &field) noexcept {
    const std::uint32_t length = field.name_length < length_max ? field.name_length : length_max;
    return length << 4 | (field.kind & 15);
  }

  std::uint64_t shapes_[words];
  const char *names_[Count];
};

template <>
class packed_fields<0> {
 public:
  bool store(const logdrive_field *) noexcept { return true; }
  LOGDRIVE_AT_CALL_ bool matches(const logdrive_field *) const noexcept { return true; }
};

// It starts as zeros. It holds all of a `statement` but the types and the location, which are the
// same for all calls of its site.
template <std::size_t Fields>
class LOGDRIVE_PER_MODULE_ site_slot {
 public:
  // Returns the slot of the call site into which this is inlined, or null if it can have none.
  LOGDRIVE_AT_CALL_ static site_slot *reserve([[maybe_unused]] const signature *types,
                                              [[maybe_unused]] const char *file, [[maybe_unused]] place where,
                                              [[maybe_unused]] std::int32_t level) noexcept {
#ifdef LOGDRIVE_HAS_SLOTS_
    const std::size_t file_length = file == nullptr ? 0 : __builtin_strlen(file);
    const std::uint32_t line = where.line();
    if (__builtin_constant_p(file_length) && __builtin_constant_p(line)) {
      site_slot *slot;
      // The section joins the function's COMDAT group, if that has one. The unused operands keep the
      // compiler from merging the copies of different statements.
      __asm__ __inline__ __volatile__(
          ".pushsection .bss.logdrive_slots,\"aw?\",%%nobits\n"
          ".balign 32\n"
          ".Llogdrive_slot%=: .zero %c1\n"
          ".popsection\n\t"
#ifdef __x86_64__
          "lea {.Llogdrive_slot%=(%%rip), %0|%0, [rip+.Llogdrive_slot%=]}"
#else
          "adrp %0, .Llogdrive_slot%=\n\t"
          "add %0, %0, :lo12:.Llogdrive_slot%="
#endif
          : "=r"(slot)
          : "i"(sizeof(site_slot)), "X"(types), "X"(file), "X"(line), "X"(variant_of(where, level)));
      if (slot == nullptr) {
        __builtin_unreachable();
      }
      return slot;
    }
#endif
    return nullptr;
  }

  LOGDRIVE_AT_CALL_ bool matches(const char *text, place where, std::int32_t level,
                                 const logdrive_field *fields) const noexcept {
    return LOGDRIVE_USUALLY_(__atomic_load_n(&variant_, __ATOMIC_ACQUIRE) == variant_of(where, level)) &&
           LOGDRIVE_USUALLY_(text_ == text) && fields_.matches(fields);
  }

  // Valid after a match.
  LOGDRIVE_AT_CALL_ logdrive_slot_ *filled() noexcept { return &slot_; }

  // Remembers a direct site whose strings are constant, unless the slot is taken.
  LOGDRIVE_AT_CALL_ void offer(const site &known, std::int32_t level) noexcept {
    if (LOGDRIVE_RARELY_(__atomic_load_n(&slot_.is_taken, __ATOMIC_RELAXED) == 0)) {
      take(known, level);
    }
  }

 private:
  [[gnu::noinline]] void take(const site &known, std::int32_t level) noexcept {
    if (__atomic_exchange_n(&slot_.is_taken, 1, __ATOMIC_RELAXED) != 0) {
      return;
    }
    text_ = known.key.text;
    if (logdrive_fill_slot_(&slot_, known.id, level) != 0 && fields_.store(known.key.fields)) {
      __atomic_store_n(&variant_, variant_of(known.key.where, level), __ATOMIC_RELEASE);
    }
  }

  logdrive_slot_ slot_;
  const char *text_;
  // Publishes the other members.
  std::uint32_t variant_;
  packed_fields<Fields> fields_;
};

}  // namespace v2
}  // namespace detail
}  // namespace v1
}  // namespace logdrive

#endif  // LOGDRIVE_SLOTS_HPP
