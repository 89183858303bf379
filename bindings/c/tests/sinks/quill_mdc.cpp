// The texts are those that Quill 12 makes of its MDC. The installed version has none.
#include "../c/check.h"
#include "logdrive_quill.hpp"

static std::string split(std::string_view text) {
  struct {
    void add_context(std::string_view name, std::string_view value) {
      pairs.append(name).append("=").append(value).append("|");
    }
    std::string pairs;
  } entry;
  logdrive::detail::add_quill_mdc(entry, text);
  return entry.pairs;
}

int main() {
  CHECK(split("") == "");
  CHECK(split(" [request_id: 42, user: alice]") == "request_id=42|user=alice|");
  CHECK(split(" [a: , b: ]") == "a=|b=|");
  CHECK(split(" [list: [1, 2], user: x, admin: true, ]") == "list=[1, 2]|user=x, admin: true, |");
  CHECK(split(" {a=1;b=2}") == "mdc= {a=1;b=2}|");
  CHECK(split(" [") == "mdc= [|");
}
