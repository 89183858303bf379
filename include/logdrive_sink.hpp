// What the sinks for spdlog, glog, Abseil and Quill share. Include one of their headers instead.
#ifndef LOGDRIVE_SINK_HPP
#define LOGDRIVE_SINK_HPP

#include <cstdlib>
#include <map>
#include <mutex>

#include "logdrive.hpp"

namespace logdrive {
inline namespace v1 {
namespace detail {

inline constexpr std::uint64_t last_flush_ms = 2000;

// The sinks' clients, by URL. They are never closed, so replacing a sink does not wait for the
// network, and destructors can log.
class shared_clients {
 public:
  // A null URL stands for LOGDRIVE_URL.
  static logdrive_client *open(const char *url) {
    shared_clients &self = instance();
    const std::lock_guard<std::mutex> lock(self.mutex_);
    client &found = self.clients_[url == nullptr ? "" : url];
    if (!found) {
      found = url == nullptr ? client::from_environment() : client::open(url);
      if (found) {
        // Registered after the library's flush at exit, so it runs before it.
        std::atexit([] { is_exiting_ = true; });
      } else {
        std::fprintf(stderr, "logdrive: the sink is disabled: %s\n", found.error());
      }
    }
    return found.handle();
  }

  static void note_record() noexcept {
    if (is_exiting_) {
      has_late_records_ = true;
    }
  }

  // A framework that was initialized before the client drains its queue after the library's flush.
  static void flush_late_records() {
    if (has_late_records_.exchange(false)) {
      shared_clients &self = instance();
      const std::lock_guard<std::mutex> lock(self.mutex_);
      const auto end = std::chrono::steady_clock::now() + std::chrono::milliseconds(last_flush_ms);
      for (const auto &entry : self.clients_) {
        (void)entry.second.flush(end - std::chrono::steady_clock::now());
      }
    }
  }

 private:
  static shared_clients &instance() {
    static shared_clients *const never_destroyed = new shared_clients;
    return *never_destroyed;
  }

  static inline std::atomic<bool> is_exiting_{false};
  static inline std::atomic<bool> has_late_records_{false};
  std::mutex mutex_;
  std::map<std::string, client> clients_;
};

// Runs after the exit handlers and static destructors of the program.
[[gnu::destructor]] static void after_static_destructors() { shared_clients::flush_late_records(); }

// An event of a logging framework. It borrows its strings.
class sink_event {
 public:
  sink_event(severity level, std::int64_t time_ns, std::string_view message) noexcept
      : level_(level), time_ns_(time_ns), message_(message) {
    site_.struct_size = sizeof site_;
  }

  template <class File>
  void locate(const File &file, int line, const char *function = nullptr) noexcept {
    const std::string_view path = string_value(file).view();
    site_.line = line > 0 ? static_cast<std::uint32_t>(line) : 0;
    site_.file = path.data();
    site_.file_length = path.size();
    site_.function = function;
    site_.function_length = string_value(function).measured();
  }

  // Adds one of the framework's own fields, unless it is an empty string.
  template <class Value>
  void add(std::string_view name, const Value &given) noexcept {
    const value converted = value_of(given);
    if (converted.kind != LOGDRIVE_KIND_TEXT || converted.measured() > 0) {
      attributes_[count_++] = attribute_of(name, converted);
    }
  }

  // Adds a pair of the application, after all calls of add. Pairs beyond the limit, and those with
  // a name that could get the record refused, become members of the attribute `context`.
  void add_context(std::string_view name, std::string_view text) {
    const logdrive_attribute pair = attribute_of(name, string_value(text));
    if (count_ + 1 < LOGDRIVE_ATTRIBUTES_MAX && is_plain_name(name)) {
      attributes_[count_++] = pair;
    } else {
      surplus_.push_back(pair);
    }
  }

  severity level() const noexcept { return level_; }

  // The library counts a refusal and warns of it.
  void log(logdrive_logger *logger) noexcept {
    if (!surplus_.empty()) {
      attributes_[count_++] = attribute_of("context", {LOGDRIVE_KIND_MAP, surplus_.size(), surplus_.data()});
    }
    const auto time = static_cast<std::uint64_t>(time_ns_ < 0 ? 0 : time_ns_);
    (void)logdrive_log_at(logger, static_cast<std::int32_t>(level_), time, message_.data(),
                          message_.size(), attributes_, count_, &site_);
  }

 private:
  static bool is_plain_name(std::string_view name) noexcept {
    for (const char character : name) {
      if (character < ' ' || character > '~') {
        return false;
      }
    }
    return !name.empty() && name.size() <= UINT16_MAX && name.substr(0, 9) != "logdrive.";
  }

  severity level_;
  std::int64_t time_ns_;
  std::string_view message_;
  logdrive_callsite site_{};
  std::size_t count_ = 0;
  logdrive_attribute attributes_[LOGDRIVE_ATTRIBUTES_MAX];
  std::vector<logdrive_attribute> surplus_;
};

template <class TimePoint>
std::int64_t nanoseconds_of(TimePoint time) noexcept {
  return std::chrono::duration_cast<std::chrono::nanoseconds>(time.time_since_epoch()).count();
}

}  // namespace detail

// The constructors and settings of every sink. Thread-safe.
class sink_base {
 public:
  // Logs to the URL, by default LOGDRIVE_URL. Sinks with the same URL share one client, which is
  // flushed at exit. An invalid URL or stream is reported on standard error, and disables the sink.
  explicit sink_base(detail::c_string url = nullptr, detail::c_string stream = nullptr)
      : sink_base(detail::shared_clients::open(url.text), stream.text) {}

  // Logs to a client of the application. Records are refused after it is closed.
  explicit sink_base(const client &open, detail::c_string stream = nullptr) noexcept
      : sink_base(open.handle(), stream.text) {
    if (!open) {
      std::fprintf(stderr, "logdrive: the sink is disabled: its client is not open\n");
    }
  }
  explicit sink_base(const client &&, detail::c_string = nullptr) = delete;

  [[nodiscard]] bool is_open() const noexcept { return logger_ != nullptr; }

  // For logdrive_flush_checked, logdrive_get_stats and logdrive_set_level.
  [[nodiscard]] logdrive_client *client_handle() const noexcept { return client_; }

  // Sets how long a FATAL record waits for delivery; the default is two seconds. Undelivered
  // records stay stored for the next process with the same name.
  void set_fatal_timeout(detail::timeout timeout) noexcept { fatal_timeout_ms_ = timeout.ms; }

 protected:
  ~sink_base() = default;

  void submit(detail::sink_event &entry, bool may_wait = true) noexcept {
    entry.log(logger_);
    detail::shared_clients::note_record();
    if (may_wait && entry.level() == severity::fatal && is_open()) {
      flush_before_abort();
    }
  }

 private:
  sink_base(logdrive_client *handle, const char *stream) noexcept : client_(handle) {
    const std::int32_t code = logdrive_stream(client_, stream, &logger_);
    if (client_ != nullptr && code != LOGDRIVE_OK) {
      std::fprintf(stderr, "logdrive: the sink is disabled: stream '%s': %s\n",
                   stream == nullptr ? "" : stream, message(code));
    }
  }

  // A program can continue after a critical record, so an outage delays only one per minute.
  void flush_before_abort() noexcept {
    constexpr std::int64_t pause_ns = 60'000'000'000;
    const std::int64_t now_ns = detail::nanoseconds_of(std::chrono::steady_clock::now());
    const std::uint64_t timeout_ms = fatal_timeout_ms_;
    if (timeout_ms > 0 && now_ns >= next_flush_ns_ && logdrive_flush(client_, timeout_ms) != LOGDRIVE_OK) {
      next_flush_ns_ = now_ns + pause_ns;
    }
  }

  logdrive_client *client_;
  logdrive_logger *logger_ = nullptr;
  std::atomic<std::uint64_t> fatal_timeout_ms_{detail::last_flush_ms};
  std::atomic<std::int64_t> next_flush_ns_{0};
};

}  // namespace v1
}  // namespace logdrive

#endif  // LOGDRIVE_SINK_HPP
