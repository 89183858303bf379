// Checks what the text of a call means, and that the table of statements selects the right one.
// Link it with --wrap=logdrive_register.
#include "expect.h"

using logdrive::kv;

static int registrations = 0;

extern "C" std::uint64_t __real_logdrive_register(const logdrive_descriptor *);
extern "C" std::uint64_t __wrap_logdrive_register(const logdrive_descriptor *descriptor) {
  ++registrations;
  return __real_logdrive_register(descriptor);
}

// All formats share its file and line.
template <class... Rest>
static void forward(const char *expected, const char *format, const Rest &...rest) {
  EXPECT(expected, format, rest...);
}

static void formats_that_are_not_literals() {
  static constexpr const char *pointer = "user {} took {} ms";
  static constexpr std::string_view view = "user {1} took {0} ms";
  const std::string translated = pointer, user = "ada", empty;
  const char *const state = "idle";
  EXPECT("user ada took 5 ms", pointer, user, 5);
  EXPECT("user ada took 5 ms", pointer, "ada", 5);
  EXPECT("user  took 5 ms", pointer, empty, 5);
  EXPECT("user 5 took ada ms", view, user, 5);
  EXPECT("user ada took 5 ms|n=1", translated, user, 5, kv("n", 1));
  EXPECT("user idle took 5 ms", translated.c_str(), state, 5);
  EXPECT("user 1 took 2 ms", translated, 1, 2);
  EXPECT("user ada took 5 ms", logdrive::runtime(translated), "ada", 5);
  EXPECT("{}", logdrive::runtime("{{}}"));
  forward("a 1", "a {}", 1);
  forward("b 1", "b {}", 1);
  forward("ada failed|unused_argument=1", "{} failed", user, 1);
}

static void names_and_values() {
  const std::string name = "user", json = R"({"a":{},"b":{}})", braces = "{} of {}";
  const char *const constant = "user";
  EXPECT("served|user=1", std::string("served"), name, 1);
  EXPECT(json + "|user=1", json, name, 1);
  EXPECT("{} of {}|user=1", braces, "user", 1);
  EXPECT("got {}|user=1", std::string("got {}"), name, 1);
  forward("got {}|user=1", "got {}", constant, 1);
}

static void addresses() {
  void *const pointer = reinterpret_cast<void *>(0xab0);
  const void *const null = nullptr;
  EXPECT("0xab0 0x0 0x0 0xab0|at=0xab0", "{} {} {} {:p}", pointer, null, nullptr, pointer, kv("at", pointer));
  EXPECT("wide|a=größe|b=😀|c=hi", "wide", kv("a", L"größe"), kv("b", std::u16string(u"😀")), kv("c", u8"hi"));
}

static void keys() {
  const std::string user = "ada";
  EXPECT("ada:paid 5", "paid {}", 5, logdrive::key(user));
  EXPECT("ada:paid|a=1|b=2", "paid", kv("a", 1), logdrive::key(user), kv("b", 2));
  EXPECT("ken:ada", user, logdrive::key("ken"));
  EXPECT("ke:paid|a=1", "paid", "a", 1, logdrive::key(logdrive::bytes{"ken", 2}));
  EXPECT("ada:paid|v=[1]", "paid", logdrive::key(user), kv("v", std::vector{1}));
}

static void one_place_with_other_strings(int round) {
  const char letter = static_cast<char>('a' + round);
  const char format[] = {letter, '{', '}', '\0'}, name[] = {letter, '\0'};
  EXPECT(letter + std::string("1"), format, 1);
  EXPECT(std::string(name) + '|' + letter + "=1", name, kv(name, 1));
  for (const char *literal : {"x", "y"}) {
    EXPECT(std::string("names|") + literal + "=1", "names", kv(literal, 1));
  }
  for (std::size_t length = 3; length < 5; ++length) {
    EXPECT(std::string("a1b", length - 1), std::string_view("a{}b", length), 1);
  }
  const std::variant<int, double, const char *> kinds[] = {1, 1.0, "one"};
  const char *const texts[] = {"kinds|n=1", "kinds|n=1.0", "kinds|n=one"};
  EXPECT(texts[round], "kinds", kv("n", kinds[round]));
}

// One copy of each call, whose slot remembers the first of its variants.
[[gnu::noinline]] static void one_site_with_variants(bool is_first) {
  EXPECT(is_first ? "names|sent=1" : "names|lost=1", "names", kv(is_first ? "sent" : "lost", 1));
  EXPECT(is_first ? "kinds|n=1" : "kinds|n=one", "kinds", is_first ? kv("n", 1) : kv("n", "one"));
  EXPECT(is_first ? "views|na=1" : "views|nam=1", "views", kv(std::string_view("name", is_first ? 2 : 3), 1));
  EXPECT(is_first ? "a 1" : "b 1", logdrive::runtime(is_first ? "a {}" : "b {}"), 1);
  EXPECT(is_first ? "a1" : "a1b", logdrive::runtime(std::string_view("a{}b", is_first ? 3 : 4)), 1);
  EXPECT(is_first ? "six|a=1|b=2|c=3|d=4|e=5|f=6" : "six|a=1|b=2|c=3|d=4|e=5|f=", "six", kv("a", 1), kv("b", 2),
         kv("c", 3), kv("d", 4), kv("e", 5), is_first ? kv("f", 6) : kv("f", ""));

  const logdrive::severity level = is_first ? logdrive::severity::info : logdrive::severity::warn;
  out.log(level, "plain {}", 1);
  out.log(level, "attributes", kv("n", 1));
  out.log(level, "keyed", logdrive::key("ada"));
  int matching = 0;
  client.take_records([&](const logdrive::record &record) { matching += record.severity == static_cast<int>(level); });
  CHECK(matching == 3);
}

extern const char version[];

static void arrays_of_unknown_bound() {
  EXPECT("1.0:is 1.0|1.0=1.0", "is {}", version, kv(version, version), logdrive::key(version));
  EXPECT("is 1.0", "is {}", version);
}

const char version[] = "1.0";

static void null_strings() {
  const char *const null = nullptr;
  EXPECT("[] []|a=|b=", "[{}] [{}]", null, std::string_view(), kv("a", null), kv("b", std::string_view()));
  EXPECT("[] []", "[{}] [{}]", std::string_view(), null);
}

static void all_statements() {
  formats_that_are_not_literals();
  names_and_values();
  addresses();
  keys();
  for (int round = 0; round < 3; ++round) {
    one_place_with_other_strings(round);
  }
  for (const volatile bool is_first : {true, true, true, false, false, true}) {
    one_site_with_variants(is_first);
  }
  null_strings();
  arrays_of_unknown_bound();
}

int main() {
  client = logdrive::client::open("memory://");
  out = client.logger();
  all_statements();
  const int first = registrations;
  all_statements();
  all_statements();
  CHECK(first >= 30 && registrations == first);

  // Formats that are made at run time leave room for a literal.
  constexpr int formats = 3000;
  for (int at = 0; at < formats; ++at) {
    EXPECT(std::to_string(at) + " 1", std::to_string(at) + " {}", 1);
  }
  const int flooded = registrations;
  EXPECT("last 1", "last {}", 1);
  CHECK(flooded < formats && registrations == flooded + 1);
  return failures;
}
