// Compares what a call logs to a "memory://" client with a text such as "key:message|name=value".
#include "../c/check.h"
#include "logdrive.hpp"

static logdrive::client client;
static logdrive::logger out;
static int failures = 0, comparisons = 0;

static void expect(const std::string &call, const std::string &expected) {
  std::string found;
  client.take_records([&](const logdrive::record &record) {
    if (record.key != nullptr) {
      found = found + record.key + ':';
    }
    found.append(record.text, record.text_length);
    for (std::size_t at = 0; at < record.attributes_count; ++at) {
      found = found + '|' + record.attributes[at].name + '=' + record.attributes[at].text;
    }
  });
  ++comparisons;
  if (found != expected && ++failures < 40) {
    std::fprintf(stderr, "%s: [%s], expected [%s]\n", call.c_str(), found.c_str(), expected.c_str());
  }
}

#define EXPECT(expected, ...) (out.info(__VA_ARGS__), expect(#__VA_ARGS__, expected))
