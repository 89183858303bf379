// Types with their own formatter, beside the library's generic formatters for containers.
#include <array>
#include <filesystem>
#include <map>
#include <set>

#if defined(WITH_STD)
#include <format>
namespace library = std;
#else
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <fmt/std.h>
namespace library = fmt;
#endif

#include "expect.h"

using logdrive::kv;

struct password : std::string {};
struct token {
  operator std::string_view() const { return "hunter2"; }
};
struct address : std::array<unsigned char, 4> {};
struct card {
  const char *begin() const { return digits; }
  const char *end() const { return digits + 4; }
  char digits[5] = "4111";
};
enum class side { buy, sell };
using pin = std::array<short, 2>;
using login = std::pair<std::string, long>;

struct without_formatter : std::string {};
struct tree : std::vector<std::pair<int, tree>> {};
struct numbers : std::vector<int> {};

#define PRINTS(type, text)                                                         \
  template <>                                                                      \
  struct library::formatter<type> : library::formatter<library::string_view> {     \
    template <class Context>                                                       \
    auto format(const type &, Context &context) const {                            \
      return library::formatter<library::string_view>::format(text, context);      \
    }                                                                              \
  }

PRINTS(password, "***");
PRINTS(token, "***");
PRINTS(address, "***");
PRINTS(card, "***");
PRINTS(side, "***");
PRINTS(pin, "***");
PRINTS(login, "***");

#if !defined(WITH_STD)
enum class level { low = 7 };
static int format_as(level) { return 70; }
#endif

template <class T>
static void is_masked(const T &secret) {
  EXPECT("***|value=***", "{}", secret, kv("value", secret));
  EXPECT("  ***", "{:>5}", secret);
  EXPECT("nested|list=[\"***\"]|maybe=***", "nested", kv("list", std::vector<T>(1, secret)),
         kv("maybe", std::optional(secret)));
  out.with(kv("bound", secret)).info("child");
  expect("a child logger", "child|bound=***");
}

#if defined(LOGDRIVE_LIBRARY_)
struct talkative {};

template <>
struct library::formatter<talkative> : library::formatter<int> {
  template <class Context>
  auto format(talkative, Context &context) const {
    out.info("inner;");
    return library::formatter<int>::format(7, context);
  }
};

static void a_formatter_may_log() {
  EXPECT("inner;outer 7", "outer {}", talkative());
  out.format(logdrive::severity::info, "outer {}", talkative());
  expect("format", "inner;outer 7");
}
#endif

int main() {
  client = logdrive::client::open("memory://");
  out = client.logger();
  is_masked(password{{"hunter2"}});
  is_masked(token());
  is_masked(address{{10, 0, 0, 1}});
  is_masked(card());
  is_masked(side::sell);
  is_masked(pin{1, 2});
  is_masked(login("ada", 1));
  EXPECT("***", token());
  EXPECT("***|n=1", token(), "n", 1);
  EXPECT("pair|a=***|b=***", "pair", "a", token(), "b", side::buy);
  EXPECT("map|keys={\"***\":1}", "map", kv("keys", std::map<side, int>{{side::buy, 1}}));

  // The generic formatters would print a space after each comma.
  EXPECT("a|v=[1,2]", "a", kv("v", numbers{{1, 2}}));
  EXPECT("b|v=[\"x\",\"y\"]", "b", kv("v", std::set<std::string>{"x", "y"}));
  EXPECT("c|v={\"x\":[1,2]}", "c", kv("v", std::map<std::string, std::vector<int>>{{"x", {1, 2}}}));
  EXPECT("d|v=[1,\"x\"]|w=[1,2]", "d", kv("v", std::tuple(1, "x")), kv("w", std::pair(1, 2)));
  EXPECT("e|v=1|w=2", "e", kv("v", std::optional(1)), kv("w", std::variant<int, double>(2)));
  EXPECT("f|v=[]", "f", kv("v", tree()));
  EXPECT("hi /a|v=hi|w=/a", "{} {}", without_formatter{{"hi"}}, std::filesystem::path("/a"),
         kv("v", library::string_view("hi")), kv("w", std::filesystem::path("/a")));
#if !defined(WITH_STD)
  EXPECT("70|v=70", "{}", level::low, kv("v", level::low));
#endif
#if defined(LOGDRIVE_USE_FMT)
  EXPECT("ada has 3", "{user} has {count}", fmt::arg("user", "ada"), fmt::arg("count", 3));
#endif
#if defined(LOGDRIVE_LIBRARY_)
  a_formatter_may_log();
#endif
  return failures;
}
