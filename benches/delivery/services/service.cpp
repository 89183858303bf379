// A service that logs with spdlog. ../driver.py describes its protocol.
//
//   service logdrive URL | kafka TOPIC [NAME=VALUE ...] | otel UNUSED
//           | flushed-file PATH | buffered-file PATH | null UNUSED
#include <fcntl.h>
#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/sinks/null_sink.h>
#include <spdlog/spdlog.h>
#include <sys/mman.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <iostream>
#include <logdrive_spdlog.hpp>
#include <string>
#include <thread>
#include <vector>

#include "sinks.hpp"

namespace {

struct call {
  std::int64_t due;
  std::int64_t began;
  std::int64_t returned;
};

std::int64_t monotonic_nanos() {
  return std::chrono::nanoseconds(std::chrono::steady_clock::now().time_since_epoch()).count();
}

// An spdlog call has no fields, so only the texts are kept.
std::vector<std::string> read_corpus(const char *path) {
  std::vector<std::string> texts;
  std::ifstream file(path);
  for (std::string request_id, user, text; std::getline(file >> request_id >> user, text);) {
    texts.push_back(text.substr(1));
  }
  return texts;
}

call *map_calls(const char *path) {
  const auto size = std::filesystem::file_size(path);
  void *calls = mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_SHARED, open(path, O_RDWR), 0);
  if (calls == MAP_FAILED) {
    throw std::system_error(errno, std::generic_category(), path);
  }
  return static_cast<call *>(calls);
}

std::shared_ptr<spdlog::logger> open_logger(const std::string &output, const char *target,
                                            const std::vector<std::string> &properties) {
  const std::string name = "shop.orders";
  if (output == "logdrive") {
    return spdlog::create<logdrive::spdlog_sink>(name, target);
  }
  if (output == "kafka") {
    return spdlog::create<kafka_sink>(name, target, properties);
  }
  if (output == "otel") {
    return spdlog::create<otel_sink>(name, name);
  }
  if (output == "null") {
    return spdlog::create<spdlog::sinks::null_sink_mt>(name);
  }

  auto logger = spdlog::basic_logger_mt(name, target);
  if (output == "flushed-file") {
    logger->flush_on(spdlog::level::info);
  }
  return logger;
}

}  // namespace

int main(int argument_count, char **arguments) {
  const std::vector<std::string> texts = read_corpus(std::getenv("CORPUS"));
  call *calls = map_calls(std::getenv("CALLS"));
  const std::string output = arguments[1];
  const std::vector<std::string> properties(arguments + 3, arguments + argument_count);
  const auto logger = open_logger(output, arguments[2], properties);

  logger->info("started");
  std::cout << "ready" << std::endl;
  for (std::int64_t first, count, deadline; std::cin >> first >> count >> deadline;) {
    std::int64_t now = monotonic_nanos();
    for (std::int64_t index = 0; index < count && now <= deadline; ++index) {
      if (calls[index].due > now) {
        std::this_thread::sleep_for(std::chrono::nanoseconds(calls[index].due - now));
        now = monotonic_nanos();
      }

      calls[index].began = now;
      logger->info("record #{}: {}", first + index, texts[index % texts.size()]);
      now = monotonic_nanos();
      calls[index].returned = now;
    }

    // Every other output sends its last records by itself.
    if (output == "buffered-file") {
      logger->flush();
    }
    std::cout << "ready" << std::endl;
  }
}
