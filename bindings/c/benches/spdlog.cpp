// Times a call of a logger with logdrive's sink, and of spdlog's asynchronous file logger, in turns.
// Usage: PROGRAM URL FILE. A burst fits into either queue, and both are drained before the next.
#include <spdlog/async.h>
#include <spdlog/sinks/basic_file_sink.h>
#include <spdlog/spdlog.h>

#include <algorithm>

#include "../tests/c/check.h"
#include "logdrive_spdlog.hpp"

namespace {

constexpr int burst = 2000;
constexpr int rounds = 101;

double nanoseconds_per_call(spdlog::logger *log) {
  const auto start = std::chrono::steady_clock::now();
  for (int number = 0; number < burst; ++number) {
    SPDLOG_LOGGER_INFO(log, "order {} of customer {} took {} us", number + 1000000, number * 3, number);
  }
  return std::chrono::duration<double, std::nano>(std::chrono::steady_clock::now() - start).count() / burst;
}

double median(std::vector<double> times) {
  std::sort(times.begin(), times.end());
  return times[times.size() / 2];
}

}  // namespace

int main(int count, char **arguments) {
  CHECK(count == 3);
  const auto sink = std::make_shared<logdrive::spdlog_sink>(arguments[1]);
  spdlog::logger shipped("shop", sink);
  const auto file = spdlog::basic_logger_mt<spdlog::async_factory>("file", arguments[2]);
  std::vector<double> ours, theirs;
  for (int round = 0; round < rounds; ++round) {
    ours.push_back(nanoseconds_per_call(&shipped));
    std::uint64_t lost = 0;
    CHECK(logdrive_flush_checked(sink->client_handle(), 60000, &lost) == LOGDRIVE_OK && lost == 0);
    theirs.push_back(nanoseconds_per_call(file.get()));
    while (spdlog::thread_pool()->queue_size() > 0) {
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
  }
  std::printf("logdrive's sink: %.1f ns\nspdlog's asynchronous file logger: %.1f ns\nratio %.3f\n",
              median(ours), median(theirs), median(ours) / median(theirs));
}
