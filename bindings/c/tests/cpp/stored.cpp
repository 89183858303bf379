// A kv or a key that outlives its temporaries has copies of them. Run it with a memory checker.
#include <map>

#include "expect.h"

using logdrive::kv;

static const std::string long_text = "a text that is too long for a small string";

static std::string made() { return long_text; }
static kv returned() { return kv("returned", made()); }

static void variables() {
  const auto text = kv("text", made());
  const kv braced{"braced", made()};
  const kv name(made(), 1);
  const kv both(made(), made());
  const kv list("list", std::vector<std::string>{"a", made()});
  const kv maybe("maybe", std::optional(made()));
  const kv address("address", reinterpret_cast<void *>(0xab0));
  const logdrive::key user(made());
  for (int pass = 0; pass < 3; ++pass) {
    EXPECT("x|text=" + long_text + "|braced=" + long_text, "x", text, braced);
    EXPECT("x|" + long_text + "=1", "x", name);
    EXPECT("x|" + long_text + '=' + long_text, "x", both);
    EXPECT("x|list=[\"a\",\"" + long_text + "\"]", "x", list);
    EXPECT("x|maybe=" + long_text + "|address=0xab0", "x", maybe, address);
    EXPECT(long_text + ":x", "x", user);
    EXPECT("x|returned=" + long_text, "x", returned());
  }
}

static void containers() {
  std::vector<kv> fields;
  fields.push_back(kv("a", made()));
  fields.emplace_back("b", std::map<std::string, std::vector<double>>{{"c", {0.5}}});
  fields.push_back(kv("d", {kv("e", -1), kv("f", std::string("g"))}));
  fields.front() = kv("a", std::string("assigned"));
  const kv outer("outer", std::vector<kv>(fields));
  fields.clear();
  EXPECT(R"(x|outer={"a":"assigned","b":{"c":[0.5]},"d":{"e":-1,"f":"g"}})", "x", outer);
}

// Nothing is moved from, and a variable is not copied.
static void borrowing() {
  std::string text = long_text;
  EXPECT("x|moved=" + long_text, "x", kv("moved", std::move(text)));
  const kv follower("text", text);
  text[0] = 'A';
  EXPECT("x|text=A" + long_text.substr(1), "x", follower);
}

int main() {
  client = logdrive::client::open("memory://");
  out = client.logger();
  variables();
  containers();
  borrowing();
  return failures;
}
