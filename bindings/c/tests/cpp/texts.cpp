// What a text with arguments behind it becomes: texts.cpp URL. tests/programs.rs knows the lines.
#include "logdrive.hpp"

#include <filesystem>
#include <string>

#include "../c/check.h"

namespace {

enum class color : char { red = 3 };

struct message {
  char text[32];
};

struct entry {
  int id;
  char name[1];
};

}  // namespace

int main(int count, char **arguments) {
  CHECK(count == 2);
  auto client = logdrive::client::open(arguments[1]);
  CHECK(client);
  const logdrive::logger log = client.logger();
  const std::string user = "ada";
  const std::string given = "{} of {}";
  char buffer[] = "{} in {}";
  const message kept = {"{} at {}"};

  CHECK(log.info("user {} bought {}", user, "a hat") == LOGDRIVE_OK);
  CHECK(log.info("{} {} {} {} {}", 1, -2.5, true, 'c', color::red) == LOGDRIVE_OK);
  CHECK(log.info("{\"json\": {}}", 7) == LOGDRIVE_OK);
  const std::filesystem::path path = "/srv/cart";
  CHECK(log.info("read {}", path) == LOGDRIVE_OK);
  CHECK(log.info("read", "path", path) == LOGDRIVE_OK);
  CHECK(log.warn("{}", std::string(2000, 'x')) == LOGDRIVE_OK);
  static constexpr char padded[64] = "padded {} end";
  CHECK(log.info(padded, 1) == LOGDRIVE_OK);
  // Messages: a variable string before a literal name, and a literal without a replacement field.
  CHECK(log.info(given, "user", user) == LOGDRIVE_OK);
  CHECK(log.info(given.c_str(), "user", user) == LOGDRIVE_OK);
  CHECK(log.info(buffer, "user", user) == LOGDRIVE_OK);
  CHECK(log.info(kept.text, "user", user) == LOGDRIVE_OK);
  CHECK(log.info({buffer, 2}, "user", user) == LOGDRIVE_OK);
  CHECK(log.info("GET /{id}", "user", user) == LOGDRIVE_OK);
  CHECK(log.info("{} and {}", logdrive::kv("user", user), logdrive::kv("grade", 'c')) == LOGDRIVE_OK);
  CHECK(log.info("{} took {:.1f}", user, 2.345, logdrive::kv("ratio", 1.0)) == LOGDRIVE_OK);
  CHECK(log.info("{1:*>{2}} {0:#x} {3:?}", 255, user, 5, "\n") == LOGDRIVE_OK);
  CHECK(log.info("{} {} {}", -(__int128_t{1} << 64), 0.1F, 100000.0) == LOGDRIVE_OK);
  // One call site and one address, but different strings and types.
  for (int round = 0; round < 2 * count; ++round) {
    const char name[] = {static_cast<char>('a' + round % 2), '\0'};
    CHECK(log.info(name, logdrive::kv(name, 1)) == LOGDRIVE_OK);
    CHECK(log.info("maybe", logdrive::kv("n", round % 2 ? std::optional(1) : std::nullopt)) == LOGDRIVE_OK);
  }
  entry *const allocated = static_cast<entry *>(std::malloc(sizeof(entry) + user.size()));
  std::memcpy(reinterpret_cast<char *>(allocated) + offsetof(entry, name), user.c_str(), user.size() + 1);
  const entry &trailing = *allocated;
  CHECK(log.info(trailing.name, trailing.name, trailing.name) == LOGDRIVE_OK);
  CHECK(log.info("{}", allocated->name, logdrive::kv("ada", allocated->name)) == LOGDRIVE_OK);
  std::free(allocated);
  CHECK(log.info("{} {:s}", user, 1) == LOGDRIVE_OK);
#if defined(WRONG_TYPE)
  (void)log.info("{:.2f}", 1);
#elif defined(WRONG_COUNT)
  (void)log.info("{} of", 1, 2, 3);
#endif
  return client.close(30000);
}
