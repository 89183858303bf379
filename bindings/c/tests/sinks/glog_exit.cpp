// Usage: glog_exit URL return|thread|shutdown
// Ends at once, while a detached thread logs, or after glog's shutdown.
#include <thread>

#include "logdrive_glog.hpp"

int main(int, char **arguments) {
  const std::string_view end = arguments[2];
  google::InitGoogleLogging(arguments[0]);
  FLAGS_logtostderr = true;
  google::AddLogSink(new logdrive::glog_sink(arguments[1]));
  LOG(INFO) << "started";
  if (end == "thread") {
    static std::atomic<int> ticks{0};
    std::thread([] {
      for (;; ++ticks) {
        LOG(INFO) << "tick";
        usleep(1000);
      }
    }).detach();
    while (ticks < 10) {
      usleep(300);
    }
  } else if (end == "shutdown") {
    google::ShutdownGoogleLogging();
  }
}
