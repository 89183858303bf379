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

static std::optional<std::string_view> after(std::string_view line) {
  return logdrive::detail::after_default_line(line, "71", "shop.cpp:7", "INFO", "root", "paid");
}

int main() {
  CHECK(after("16:54:15.373000111 [71] shop.cpp:7                   LOG_INFO      root         paid") == "");
  CHECK(!after("16:54:15.373000111 [71] shop.cpp:7                   LOG_INFO      root         paid in main"));
  CHECK(!after("16:54:15.373 [71] shop.cpp:7                   LOG_INFO      root         paid"));
  CHECK(!after("16:54:15.373000111 [71] shop.cpp:7"));
  CHECK(!after("paid"));
  CHECK(split("") == "");
  CHECK(split(" [request_id: 42, user: alice]") == "request_id=42|user=alice|");
  CHECK(split(" [a: , b: ]") == "a=|b=|");
  CHECK(split(" [list: [1, 2], user: x, admin: true, ]") == "list=[1, 2]|user=x, admin: true, |");
  CHECK(split(" {a=1;b=2}") == "mdc= {a=1;b=2}|");
  CHECK(split(" [") == "mdc= [|");
}
