// Compares log calls with the formatting library in use: {fmt} or <format>.
#include <cmath>
#include <random>

#include "expect.h"

#if defined(LOGDRIVE_USE_FMT)
#include <fmt/ranges.h>
#endif

namespace library = LOGDRIVE_LIBRARY_;
using logdrive::kv;

enum class side { buy, sell };
struct throwing {};
static int formatter_calls = 0;

template <>
struct library::formatter<side> : library::formatter<std::string_view> {
  template <class Context>
  auto format(side value, Context &context) const {
    ++formatter_calls;
    return formatter<std::string_view>::format(value == side::buy ? "buy" : "sell", context);
  }
};

template <>
struct library::formatter<throwing> : library::formatter<int> {
  template <class Context>
  auto format(throwing, Context &context) const -> decltype(context.out()) {
    throw 1;
  }
};

#define SAME(...) EXPECT(library::format(__VA_ARGS__), __VA_ARGS__)

static void literal_calls() {
  const std::string user = "ada";
  SAME("{{\"id\":{}}} {:#x} {:.2f}", 7, 255, 2.345);
  SAME("{1} before {0}, {1}", 1, 2);
  SAME("user {} took {:.1f} ms", user, 2.345);
  SAME("{{{1}}} {0:.2}", user, 'c');
  SAME("{} {} {}", 100000.0, 0.0001, 0.1F);
  SAME("{:>6} {:{}.{}f}", side::sell, 2.345, 8, 1);
  SAME("{:é^6}", 1);
  for (const float number : {9999999.0F, 1e7F, -3e9F, 1e16F, 1e-5F}) {
    SAME("{} {:>9} {:.1f}", number, number, number);
  }
  SAME("{1} {0} {2:.1f}", side::sell, side::buy, 2.345);
  SAME("{:>20} {:p}", static_cast<const void *>(&user), nullptr);
  SAME("{} {} {}", __uint128_t{1} << 64, 0.1L, static_cast<const void *>(&user));
  EXPECT("2.3 ms|user=ada|n=1", "{:.1f} ms", 2.345, kv("user", user), kv("n", 1));
  EXPECT("buy|odd=[format error]|n=1", "{}", side::buy, kv("odd", throwing()), kv("n", 1));
  EXPECT("ada failed|unused_argument=timeout", "{} failed", user, "timeout");
  EXPECT("ad|unused_argument=1|n=2", "{:.2}", user, 1, kv("n", 2));
  EXPECT("{}|unused_argument=buy", "{{}}", side::buy);
  EXPECT("regex a{3}|user=7", "regex a{3}", "user", 7);
  enum class flag : bool { on = true };
  EXPECT(std::string("\0 1|f=0.10000000149011612", 25), "\0 {}", flag::on, kv("f", 0.1F));
#if defined(LOGDRIVE_USE_FMT)
  const int list[] = {1, 2};
  SAME("{a} {b:>3}", fmt::arg("a", 1), fmt::arg("b", user));
  SAME("{:02}", fmt::join(list, "-"));
  SAME("{} {}", fmt::join(list, "-"), fmt::arg("a", 1));
  SAME(fmt::runtime(std::string("{} of {}")), "ada", 1);
  SAME(FMT_STRING("{} of {}"), "ada", 1);
  SAME(FMT_STRING("{{{:>3}}}"), 1);
  SAME(fmt::runtime("{{}}"));
  EXPECT("ada 1", fmt::string_view("{} {}"), user, 1);
#endif
  const auto forward = [&](library::format_string<const char(&)[4], int> format) {
    EXPECT("ada of 1", format, "ada", 1);
  };
  forward("{} of {}");
#if !defined(__cpp_consteval)
  EXPECT("{:d} [invalid format; arguments: buy]", "{:d}", side::buy);
#endif
}

// Formats that the library rejects are skipped. The others must have its text.
template <class Value>
static void compare(const std::string &format, const Value &value) {
  namespace detail = logdrive::detail;
  if (!detail::arguments_of<Value>::check(format).is_valid) {
    return;
  }
  try {
    const std::string expected = library::vformat(format, library::make_format_args(value));
    out.info(logdrive::runtime(format), value);
    expect(format, expected);
#if !defined(LOGDRIVE_USE_FMT)
    // What a program without a formatting library gets. There, `a` prints a float as a double, and
    // `#g` has the digits of printf, of which libc++ omits some.
    const auto has = [&](const char *any) { return format.find_first_of(any) != format.npos; };
    if (!(std::is_same_v<Value, float> && has("a")) && !(has("#") && has("gG"))) {
      const detail::value held = detail::value_of(value);
      const logdrive_field field{nullptr, 0, held.kind};
      const logdrive_raw raw{held.number, held.data};
      const logdrive_descriptor descriptor{
          sizeof descriptor, LOGDRIVE_FORMAT_STD, 0, 1, format.data(), format.size(), &field, 1, nullptr};
      logdrive_log_described(out.handle(), LOGDRIVE_SEVERITY_INFO, &descriptor, &raw);
      expect(format + " in liblogdrive", expected);
    }
#endif
  } catch (const library::format_error &) {
  }
}

static void random_specifiers() {
  std::mt19937_64 random(1);
  const auto maybe = [&](std::initializer_list<const char *> options) {
    return std::string(random() % 2 ? "" : options.begin()[random() % options.size()]);
  };
  const double special[] = {0.0, -0.0, HUGE_VAL, -HUGE_VAL, NAN, 5e-324, 0.5, 2.5, 9.9999995, 1e23};
  for (int round = 0; round < 3000; ++round) {
    const std::string align = "{:" + maybe({"<", ">", "^", "*<", "0>"});
    const std::string width = maybe({"1", "7", "30"}), precision = maybe({".0", ".1", ".3", ".17"});
    const std::string numeric = align + maybe({"+", "-", " "}) + maybe({"#"}) + maybe({"0"}) + width;
    const std::string integer = numeric + maybe({"d", "b", "B", "o", "x", "X"}) + "}";
    const std::string real = numeric + precision + maybe({"a", "e", "E", "f", "F", "g", "G"}) + "}";
    const auto number = static_cast<std::int64_t>(random()) >> round % 64;
    const double scale = std::pow(10, static_cast<int>(random() % 30) - 12);
    for (const double value : {special[round % 10], static_cast<double>(number % 1000) * scale,
                               static_cast<double>(number), logdrive::detail::real_of(random())}) {
      compare(round % 3 ? real : "{}", value);
      compare(round % 3 ? real : "{}", static_cast<float>(value));
    }
    compare(integer, number);
    compare(integer, static_cast<std::uint64_t>(number));
    compare(integer, number < 0);
    compare(integer, 'x');
    compare(align + width + precision + maybe({"s"}) + "}", maybe({"ada", "größe", "日本語"}));
  }
}

int main(int, char **arguments) {
  client = logdrive::client::open("memory://");
  out = client.logger();
  literal_calls();
  literal_calls();
  random_specifiers();
  CHECK(failures == 0 && comparisons > 30000);

  client = logdrive::client::open(arguments[1]);
  out = client.logger();
  client.set_level(logdrive::severity::info);
  formatter_calls = 0;
  CHECK(out.debug("{}", side::buy) == LOGDRIVE_OK && formatter_calls == 0);
  CHECK_CODE(out.info("{}", throwing()), LOGDRIVE_INVALID_ARGUMENT);
  CHECK_CODE(out.format(logdrive::severity::info, "{}", throwing()), LOGDRIVE_INVALID_ARGUMENT);
  std::uint64_t lost = 0;
  CHECK(client.flush_checked(50000, lost) == LOGDRIVE_OK && lost == 2);
}
