#ifndef TWIN_MASKED_HPP
#define TWIN_MASKED_HPP

#include <string>

inline std::string masked(std::string text) {
  const std::string secret = "hunter2";
  const auto at = text.find(secret);
  return at == std::string::npos ? text : text.replace(at, secret.size(), "[REDACTED]");
}

#endif
