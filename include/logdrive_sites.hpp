// Part of logdrive.hpp: remembers the descriptor ID of each log statement.
//
// Unlike a macro, a function has no static variable per call site, so a call looks itself up in a
// table. Strings in the module's read-only memory are identified by their addresses. Any other string
// may change, and is compared with a copy. A hash only selects a slot: it never decides a match.
#ifndef LOGDRIVE_SITES_HPP
#define LOGDRIVE_SITES_HPP

#include <atomic>
#include <new>

#include "logdrive_format.hpp"

// IDs are valid for one copy of the library, and each shared object may link its own.
#define LOGDRIVE_PER_MODULE_ [[gnu::visibility("hidden")]]

namespace logdrive {
inline namespace v1 {
namespace detail {
inline namespace v2 {

#if defined(__ELF__)
// The parts of <elf.h> that are needed here. Its macros would clash with those of other libraries.
struct elf_header {
  unsigned char before[32];
  std::uint64_t segments_offset;
  unsigned char between[16];
  std::uint16_t segments_count;
};
struct elf_segment {
  std::uint32_t type, flags;
  std::uint64_t offset, address, physical_address, file_size, size, alignment;
};

// The linker defines it, unless a script leaves the header unmapped.
extern const unsigned char module_start[] __asm__("__ehdr_start") __attribute__((weak, visibility("hidden")));
#endif

// Whether a string is in this module's read-only memory, where it outlives the tables unchanged.
LOGDRIVE_PER_MODULE_ inline bool is_constant([[maybe_unused]] const void *text) noexcept {
#if defined(__ELF__)
  constexpr std::uint32_t loaded = 1, writable = 2;
  const void *const start = module_start;
  if (start == nullptr) {
    return false;
  }
  const auto *const header = static_cast<const elf_header *>(start);
  const void *const segments = module_start + header->segments_offset;
  const auto *const first = static_cast<const elf_segment *>(segments);
  std::uint64_t address = reinterpret_cast<std::uintptr_t>(text) - reinterpret_cast<std::uintptr_t>(start);
  for (const elf_segment *segment = first; segment < first + header->segments_count; ++segment) {
    if (segment->type != loaded) {
      continue;
    }
    // The first segment holds the header.
    address += segment->offset == 0 ? segment->address : 0;
    if (address - segment->address < segment->size) {
      return (segment->flags & writable) == 0;
    }
  }
#endif
  return false;
}

// What the text of a statement is.
enum class form : std::uint8_t {
  format,
  // A format that the calling thread applies, because of the values of this call.
  rendered,
  // The message.
  literal,
  // Nothing: the first value is the message.
  message,
  // Nothing: the first value is an object whose formatter writes the message.
  object,
  // The name of a function. The first value is the message of another framework's event.
  event,
};

// The line of a statement, its form and the length of its text, in one word.
struct place {
  // Far above the largest record.
  static constexpr std::uint64_t length_max = (1U << 29) - 1;

  LOGDRIVE_AT_CALL_ static place of(std::uint32_t line, form kind, std::uint64_t length) noexcept {
    const std::uint64_t limited = length < length_max ? length : length_max;
    return {limited << 35 | static_cast<std::uint64_t>(kind) << 32 | line};
  }

  std::uint32_t line() const noexcept { return static_cast<std::uint32_t>(bits); }
  LOGDRIVE_AT_CALL_ form kind() const noexcept { return static_cast<form>(bits >> 32 & 7); }
  std::size_t length() const noexcept { return bits >> 35; }

  std::uint64_t bits;
};

// What follows from the types of a call's operands.
struct signature {
  std::int32_t dialect;
  std::uint16_t arguments;
  // The number of fields in a statement. A linker may merge signatures, so they must differ in it.
  std::uint16_t compared;
  // The message and the arguments.
  const logdrive_field *fields;
  // Null without a formatting library.
  renderer render;
};

// Everything that a descriptor depends on.
struct statement {
  // The `file_length` of a C string.
  static constexpr std::uint32_t unmeasured = UINT32_MAX;

  std::string_view text_view() const noexcept { return {text, where.length()}; }
  std::string_view file_view() const noexcept {
    return file_length == unmeasured ? string_value(file).view() : std::string_view(file, file_length);
  }

  const signature *types;
  const char *text;
  const char *file;
  place where;
  // The names and kinds of the operands, or none if `types` determines them.
  const logdrive_field *fields;
  std::uint32_t count;
  std::uint32_t file_length;
};

// A statement, and how to log it.
struct site {
  statement key;
  // 0 if the descriptor cannot be registered.
  std::uint64_t id;
  // The number of trailing arguments that have no replacement field.
  std::uint32_t surplus;
  // Whether the calling thread formats the whole message.
  bool is_rendered;
  // Whether the values go to the library as they are.
  bool is_direct;
  // Whether the strings of `key` are the originals.
  bool is_constant;
};

LOGDRIVE_AT_CALL_ std::uint64_t mix(std::uint64_t hash, std::uint64_t word) noexcept {
  return (hash + word) * 0x9e3779b97f4a7c15U;
}

LOGDRIVE_AT_CALL_ std::uint64_t mix_address(std::uint64_t hash, const void *address) noexcept {
  return mix(hash, reinterpret_cast<std::uintptr_t>(address));
}

// Compares the addresses of the names.
LOGDRIVE_AT_CALL_ bool are_identical(const logdrive_field *left, const logdrive_field *right,
                                     std::size_t count) noexcept {
  static_assert(sizeof(logdrive_field) == sizeof(char *) + 2 * sizeof(std::uint32_t), "padding");
  return count == 0 || __builtin_memcmp(left, right, count * sizeof(logdrive_field)) == 0;
}

// An insert-only hash table with linear probing. It takes no lock and does not allocate.
class LOGDRIVE_PER_MODULE_ site_table {
 public:
  const site *find(const statement &key) const noexcept {
    const site *const found = find(hash_addresses(key), key, has_same_addresses);
    return found != nullptr ? found : find(hash_contents(key), key, has_same_contents);
  }

  // The position and the memory of a site that is not published yet.
  struct vacancy {
    std::size_t first_slot;
    site *room;
  };

  // Copies `draft`. The room is null if the table is full.
  vacancy reserve(const site &draft) noexcept {
    const statement &key = draft.key;
    std::size_t text_bytes = key.where.length() + key.file_view().size();
    bool is_original = is_constant_or_null(key.text) && is_constant_or_null(key.file);
    for (std::size_t at = 0; at < key.count; ++at) {
      text_bytes += key.fields[at].name_length;
      is_original = is_original && is_constant_or_null(key.fields[at].name);
    }
    const std::size_t first_slot = slot_of(is_original ? hash_addresses(key) : hash_contents(key));
    const std::size_t bytes = sizeof(site) + key.count * sizeof(logdrive_field) + (is_original ? 0 : text_bytes);
    if (!has_empty_slot(first_slot) || (!is_original && !take(copied_bytes_, bytes, copied_bytes_max))) {
      return {first_slot, nullptr};
    }
    const std::optional<std::size_t> offset = take(used_bytes_, bytes, sizeof memory_);
    return {first_slot, offset ? copy(draft, is_original, memory_ + *offset) : nullptr};
  }

  void publish(const vacancy &filled) noexcept {
    for (std::size_t at = filled.first_slot; at < filled.first_slot + probes_max; ++at) {
      const site *empty = nullptr;
      if (slots_[at].compare_exchange_strong(empty, filled.room)) {
        return;
      }
    }
  }

 private:
  static constexpr std::size_t slot_bits = 13;
  static constexpr std::size_t probes_max = 16;
  static constexpr std::size_t bytes_max = 512 * 1024;
  // Strings that are made at run time can be endless, and must leave room for the others.
  static constexpr std::size_t copied_bytes_max = 128 * 1024;

  static std::size_t slot_of(std::uint64_t hash) noexcept { return hash >> (64 - slot_bits); }
  static bool is_constant_or_null(const char *text) noexcept { return text == nullptr || is_constant(text); }
  static std::string_view name_of(const logdrive_field &field) noexcept {
    return {field.name, field.name_length};
  }

  static std::uint64_t hash_addresses(const statement &key) noexcept {
    std::uint64_t hash = mix_address(mix_address(mix_address(key.where.bits, key.text), key.file), key.types);
    for (std::size_t at = 0; at < key.count; ++at) {
      hash = mix_address(hash + key.fields[at].kind, key.fields[at].name);
    }
    return hash;
  }

  static std::uint64_t hash_contents(const statement &key) noexcept {
    const std::hash<std::string_view> hash_of;
    std::uint64_t hash = mix_address(key.where.bits + hash_of(key.text_view()), key.types);
    for (std::size_t at = 0; at < key.count; ++at) {
      hash = mix(hash + key.fields[at].kind, hash_of(name_of(key.fields[at])));
    }
    return hash;
  }

  static bool has_same_addresses(const statement &known, const statement &key) noexcept {
    return known.text == key.text && known.file == key.file && known.file_length == key.file_length &&
           are_identical(known.fields, key.fields, key.count);
  }

  static bool has_same_contents(const statement &known, const statement &key) noexcept {
    for (std::size_t at = 0; at < key.count; ++at) {
      if (known.fields[at].kind != key.fields[at].kind || name_of(known.fields[at]) != name_of(key.fields[at])) {
        return false;
      }
    }
    return known.text_view() == key.text_view() && known.file_view() == key.file_view();
  }

  template <class Matches>
  const site *find(std::uint64_t hash, const statement &key, Matches &matches) const noexcept {
    for (std::size_t at = slot_of(hash); at < slot_of(hash) + probes_max; ++at) {
      const site *const known = slots_[at].load(std::memory_order_acquire);
      if (known == nullptr || (known->key.types == key.types && known->key.where.bits == key.where.bits &&
                               known->key.count == key.count && matches(known->key, key))) {
        return known;
      }
    }
    return nullptr;
  }

  bool has_empty_slot(std::size_t first) const noexcept {
    for (std::size_t at = first; at < first + probes_max; ++at) {
      if (slots_[at].load(std::memory_order_relaxed) == nullptr) {
        return true;
      }
    }
    return false;
  }

  // Adds aligned `bytes` to a counter, and returns its previous value unless it would pass `limit`.
  static std::optional<std::size_t> take(std::atomic<std::size_t> &used, std::size_t bytes,
                                         std::size_t limit) noexcept {
    const std::size_t aligned = (bytes + alignof(site) - 1) / alignof(site) * alignof(site);
    std::size_t before = used.load(std::memory_order_relaxed);
    do {
      if (aligned > limit - before) {
        return std::nullopt;
      }
    } while (!used.compare_exchange_weak(before, before + aligned, std::memory_order_relaxed));
    return before;
  }

  static site *copy(const site &draft, bool is_original, char *room) noexcept {
    site *const copied = new (room) site(draft);
    statement &key = copied->key;
    auto *const fields = static_cast<logdrive_field *>(static_cast<void *>(copied + 1));
    char *end = room + sizeof(site) + key.count * sizeof(logdrive_field);
    const auto append = [&end](std::string_view text) {
      return std::exchange(end, end + text.copy(end, text.size()));
    };
    for (std::size_t at = 0; at < key.count; ++at) {
      fields[at] = key.fields[at];
      fields[at].name = is_original ? fields[at].name : append(name_of(fields[at]));
    }
    key.fields = fields;
    copied->is_constant = is_original;
    if (!is_original) {
      const std::string_view file = key.file_view();
      key.text = append(key.text_view());
      key.file = append(file);
      key.file_length = static_cast<std::uint32_t>(file.size());
    }
    return copied;
  }

  std::atomic<const site *> slots_[(std::size_t{1} << slot_bits) + probes_max];
  std::atomic<std::size_t> used_bytes_;
  std::atomic<std::size_t> copied_bytes_;
  alignas(site) char memory_[bytes_max];
};

// Checked before the table: all that a call compares is in one cache line. It keeps the first direct
// site with constant strings that hashes to it.
class LOGDRIVE_PER_MODULE_ alignas(64) first_site {
 public:
  LOGDRIVE_AT_CALL_ bool matches(const signature *types, const char *text, const char *file,
                                 place where) const noexcept {
    return __atomic_load_n(&types_, __ATOMIC_ACQUIRE) == types && text_ == text && file_ == file &&
           where_.bits == where.bits;
  }

  // These two are valid after a match.
  LOGDRIVE_AT_CALL_ std::uint64_t id() const noexcept { return id_; }
  LOGDRIVE_AT_CALL_ const logdrive_field *fields() const noexcept { return fields_; }

  void offer(const site &known) noexcept {
    if (__atomic_load_n(&is_taken_, __ATOMIC_RELAXED) || !known.is_direct || !known.is_constant ||
        __atomic_exchange_n(&is_taken_, true, __ATOMIC_RELAXED)) {
      return;
    }
    text_ = known.key.text;
    file_ = known.key.file;
    where_ = known.key.where;
    fields_ = known.key.fields;
    id_ = known.id;
    __atomic_store_n(&types_, known.key.types, __ATOMIC_RELEASE);
  }

 private:
  const signature *types_;
  const char *text_;
  const char *file_;
  place where_;
  const logdrive_field *fields_;
  std::uint64_t id_;
  bool is_taken_;
};

inline constexpr std::size_t first_site_bits = 9;

// Both are zero before any constructor runs.
LOGDRIVE_PER_MODULE_ inline site_table sites{};
LOGDRIVE_PER_MODULE_ inline first_site first_sites[std::size_t{1} << first_site_bits];

LOGDRIVE_PER_MODULE_ LOGDRIVE_AT_CALL_ first_site &first_site_of(const char *text, place where) noexcept {
  return first_sites[mix_address(where.bits, text) >> (64 - first_site_bits)];
}

}  // namespace v2
}  // namespace detail
}  // namespace v1
}  // namespace logdrive

#endif  // LOGDRIVE_SITES_HPP
