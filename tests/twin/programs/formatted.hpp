// An argument that {fmt} converts with the application's code.
#ifndef TWIN_FORMATTED_HPP
#define TWIN_FORMATTED_HPP

#include <fmt/format.h>

#include <string>

#include "adapter.h"

inline std::string masked(std::string text) {
  const std::string secret = "hunter2";
  const auto at = text.find(secret);
  return at == std::string::npos ? text : text.replace(at, secret.size(), "[REDACTED]");
}

struct formatted {
  std::string text;
  bool is_masked;
};

template <>
struct fmt::formatter<formatted> : fmt::formatter<std::string> {
  auto format(const formatted &value, format_context &context) const {
    if (plan_has("ARGUMENT", "object")) {
      count_call("argument", value.text.c_str());
    }
    return fmt::formatter<std::string>::format(value.is_masked ? masked(value.text) : value.text, context);
  }
};

#endif
