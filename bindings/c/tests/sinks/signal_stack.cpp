// Usage: signal_stack URL
// Logs through a C++ logger and through sinks on a small signal stack, from the first record on.
#include "../c/signal_stack.h"

// glog has a macro of this name.
#undef CHECK

#include <spdlog/logger.h>

#include "logdrive_glog.hpp"
#include "logdrive_spdlog.hpp"

static logdrive::logger direct;
static spdlog::logger *through_spdlog;
static logdrive::glog_sink *through_glog;

static void handler(int signal) {
  static const google::LogMessageTime time;
  through_spdlog->critical("signal {}", signal);
  through_glog->send(google::GLOG_FATAL, __FILE__, __FILE__, __LINE__, time, "signal", 6);
  direct.fatal("signal {}", signal, logdrive::kv("handler", true));
}

int main(int, char **arguments) {
  spdlog::logger log("shop", std::make_shared<logdrive::spdlog_sink>(arguments[1]));
  logdrive::glog_sink sink(arguments[1]);
  logdrive_logger *stream = nullptr;
  CHECK(logdrive_stream(sink.client_handle(), nullptr, &stream) == LOGDRIVE_OK);
  direct = logdrive::logger(stream);
  through_spdlog = &log;
  through_glog = &sink;
  run_on_signal_stack(handler);
  return logdrive_flush(sink.client_handle(), 50000);
}
