// Part of logdrive.hpp: lets a kv or a key outlive the temporaries that it was made from.
//
// Both borrow their arguments, which costs nothing inside a log call. If one still exists when a
// temporary argument is about to be destroyed, it copies that argument then.
#ifndef LOGDRIVE_BORROWED_HPP
#define LOGDRIVE_BORROWED_HPP

#include <new>

#include "logdrive_values.hpp"

namespace logdrive {
inline namespace v1 {
namespace detail {
inline namespace v2 {

// Whether a forwarding reference that deduces T holds data which ends with the expression.
template <class T>
inline constexpr bool is_temporary =
    !std::is_reference_v<T> && !(std::is_arithmetic_v<T> && sizeof(T) <= 8) &&
    !(std::is_pointer_v<T> && is_string<T>) && !std::is_same_v<std::remove_cv_t<T>, std::string_view> &&
    !std::is_same_v<std::remove_cv_t<T>, bytes>;

inline value copy_members(const logdrive_attribute &container, storage &kept);

// The inverse of attribute_of.
inline value value_in(const logdrive_attribute &attribute) noexcept {
  if (attribute.kind == LOGDRIVE_KIND_ARRAY || attribute.kind == LOGDRIVE_KIND_MAP) {
    return object_value<logdrive_attribute, copy_members>(attribute, kind_compound);
  }
  return {attribute.kind, static_cast<std::uint64_t>(attribute.integer), attribute.text};
}

inline value copy_members(const logdrive_attribute &container, storage &kept) {
  const auto *const first = static_cast<const logdrive_attribute *>(static_cast<const void *>(container.text));
  storage::members &members = kept.open();
  for (const logdrive_attribute *member = first; member < first + container.text_length; ++member) {
    if (!kept.add(members, {member->name, member->name_length}, value_in(*member))) {
      break;
    }
  }
  return {container.kind, members.size(), members.data()};
}

struct tie;

// A name and a value.
struct parts {
  value name;
  value held;
  // Null unless one of them comes from a temporary.
  const tie *tied = nullptr;
  bool is_name_temporary = false;
  bool is_value_temporary = false;
};

class copies;

// What parts with temporaries are tied to: first the end of their expression, and then their copies.
struct tie {
  // Null unless this is a `copies`.
  copies *owned = nullptr;
  // Null once the borrower is gone.
  mutable parts *borrower = nullptr;
  // The other end of the same expression, if there is one.
  mutable const tie *partner = nullptr;
};

// Owns a deep copy of the temporaries among some parts.
class copies : public tie {
 public:
  // Returns the same parts, tied to new copies.
  [[gnu::noinline]] static parts of(parts given) noexcept {
    copies *made = nullptr;
    LOGDRIVE_TRY_ {
      made = new copies;
      made->owned = made;
      given.name = given.is_name_temporary ? made->kept_.keep(given.name.view()) : given.name;
      given.held = given.is_value_temporary ? made->keep(given.held) : given.held;
      given.tied = made;
    } LOGDRIVE_CATCH_(...) {
      delete made;
      given = {string_value(format_error_text), string_value(format_error_text)};
    }
    return given;
  }

  [[gnu::noinline]] static void destroy(copies *made) noexcept { delete made; }

 private:
  value keep(const value &given) {
    value converted = needs_conversion(given.kind) ? kept_.convert(given) : given;
    if (converted.kind == LOGDRIVE_KIND_TEXT || converted.kind == LOGDRIVE_KIND_BYTES) {
      const value text = kept_.keep(converted.view());
      converted = {converted.kind, text.number, text.data};
    }
    root_ = attribute_of({}, converted);
    return value_in(root_);
  }

  storage kept_;
  logdrive_attribute root_;
};

LOGDRIVE_ENTRY_ void untie(const tie *tied) noexcept {
  if (tied == nullptr) {
    return;
  }
  tied->borrower = nullptr;
  if (tied->partner != nullptr) {
    tied->partner->borrower = nullptr;
  }
  if (tied->owned != nullptr) {
    copies::destroy(tied->owned);
  }
}

[[gnu::noinline]] inline void outlive_expression(parts &borrower) noexcept {
  untie(borrower.tied);
  borrower = copies::of(borrower);
}

LOGDRIVE_ENTRY_ void end_expression(parts *borrower) noexcept {
  if (borrower != nullptr) {
    outlive_expression(*borrower);
  }
}

// A temporary that tells its borrower when the expression ends. It is in time only for temporaries that
// were made before it, and compilers evaluate arguments in either direction. So a constructor has one
// in its first argument, and one as its last.
struct expression_end : tie {
  expression_end() = default;
  expression_end(const expression_end &) = delete;
  expression_end &operator=(const expression_end &) = delete;
  LOGDRIVE_ENTRY_ ~expression_end() { end_expression(borrower); }
};

// A string that outlives the expression. Unlike the next two, it has no destructor.
struct lasting_string {
  template <class T, class = std::enable_if_t<!is_temporary<T> && is_text<std::remove_reference_t<T>>>>
  LOGDRIVE_ENTRY_ lasting_string(T &&given) noexcept : string(string_value(std::as_const(given))) {}

  value string;
};

struct temporary_string {
  template <class T, class = std::enable_if_t<is_temporary<T> && is_text<std::remove_reference_t<T>>>>
  LOGDRIVE_ENTRY_ temporary_string(T &&given) noexcept : string(string_value(std::as_const(given))) {}

  value string;
  expression_end end;
};

// A name can also be written as the arguments of a std::string_view.
struct lasting_name : lasting_string {
  using lasting_string::lasting_string;
  lasting_name(const char *data, std::size_t size) noexcept : lasting_string(std::string_view(data, size)) {}
  template <class Iterator>
  lasting_name(Iterator first, Iterator last) noexcept : lasting_string(std::string_view(first, last)) {}
};

// The name of a value that is a temporary.
struct any_name {
  template <class T, class = std::enable_if_t<is_text<std::remove_reference_t<T>>>>
  LOGDRIVE_ENTRY_ any_name(T &&given) noexcept
      : string(string_value(std::as_const(given))), is_temporary(detail::is_temporary<T>) {}
  any_name(const char *data, std::size_t size) noexcept : any_name(std::string_view(data, size)) {}
  template <class Iterator>
  any_name(Iterator first, Iterator last) noexcept : any_name(std::string_view(first, last)) {}

  value string;
  bool is_temporary;
  expression_end end;
};

// Parts that stay valid after their temporaries are gone.
class borrowed {
 public:
  LOGDRIVE_ENTRY_ borrowed(const value &name, const value &given) noexcept : parts_{name, given} {}

  LOGDRIVE_ENTRY_ borrowed(const temporary_string &name, const value &given) noexcept
      : parts_{name.string, given, &name.end, true, false} {
    name.end.borrower = &parts_;
  }

  LOGDRIVE_ENTRY_ borrowed(const any_name &name, const value &given, const expression_end &last) noexcept
      : parts_{name.string, given, &name.end, name.is_temporary, true} {
    name.end.borrower = &parts_;
    name.end.partner = &last;
    last.borrower = &parts_;
  }

  borrowed(const borrowed &other) noexcept
      : parts_(other.parts_.tied == nullptr ? other.parts_ : copies::of(other.parts_)) {}

  borrowed &operator=(const borrowed &other) noexcept {
    borrowed copy(other);
    untie(parts_.tied);
    parts_ = copy.parts_;
    copy.parts_.tied = nullptr;
    return *this;
  }

  // GCC inlines this even on the path of an exception. A call would keep the object in memory.
  LOGDRIVE_ENTRY_ ~borrowed() { untie(parts_.tied); }

  LOGDRIVE_AT_CALL_ const value &name() const noexcept { return parts_.name; }
  LOGDRIVE_AT_CALL_ const value &held() const noexcept { return parts_.held; }

 private:
  parts parts_;
};

}  // namespace v2
}  // namespace detail
}  // namespace v1
}  // namespace logdrive

#endif  // LOGDRIVE_BORROWED_HPP
