// A sink for spdlog 1.10 and later, beside the existing ones:
//
//   spdlog::default_logger()->sinks().push_back(std::make_shared<logdrive::spdlog_sink>(url));
//
// It takes no lock and does no I/O, so it needs no asynchronous logger. See sink_base for the
// constructors.
#ifndef LOGDRIVE_SPDLOG_HPP
#define LOGDRIVE_SPDLOG_HPP

#include <spdlog/sinks/sink.h>
#include <spdlog/version.h>

#if SPDLOG_VERSION < 11000
#error "logdrive_spdlog.hpp needs spdlog 1.10 or later"
#elif __has_include(<spdlog/mdc.h>) && !defined(SPDLOG_NO_TLS)
#include <spdlog/mdc.h>
#define LOGDRIVE_SPDLOG_MDC_
#endif

#include "logdrive_sink.hpp"

namespace logdrive {
inline namespace v1 {

class spdlog_sink final : public ::spdlog::sinks::sink, public sink_base {
 public:
  using sink_base::sink_base;

  void log(const ::spdlog::details::log_msg &given) override {
    detail::sink_event entry(severity_of(given.level), detail::nanoseconds_of(given.time),
                             {given.payload.data(), given.payload.size()});
    if (!given.source.empty()) {
      entry.locate(given.source.filename, given.source.line, given.source.funcname);
    }
    entry.add("logger", std::string_view(given.logger_name.data(), given.logger_name.size()));
    entry.add("thread.id", given.thread_id);
    add_mdc(entry);
    submit(entry);
  }

  // An accepted record already survives a crash, and flush_on must not wait for the network.
  void flush() override {}

  // A record has fields instead of a layout.
  void set_pattern(const std::string &) override {}
  void set_formatter(std::unique_ptr<::spdlog::formatter>) override {}

 private:
  static void add_mdc([[maybe_unused]] detail::sink_event &entry) {
#if defined(LOGDRIVE_SPDLOG_MDC_)
    // Static destructors can log after the thread's context is destroyed. The sentinel is
    // constructed after the context, and therefore destroyed before it.
    static thread_local bool is_destroyed = false;
    struct sentinel {
      ~sentinel() { is_destroyed = true; }
    };
    if (!is_destroyed) {
      const auto &context = ::spdlog::mdc::get_context();
      static thread_local sentinel watcher;
      for (const auto &[name, text] : context) {
        entry.add_context(name, text);
      }
    }
#endif
  }

  static severity severity_of(::spdlog::level::level_enum level) noexcept {
    static_assert(SPDLOG_LEVEL_TRACE == LOGDRIVE_SEVERITY_TRACE &&
                  SPDLOG_LEVEL_CRITICAL == LOGDRIVE_SEVERITY_FATAL);
    // spdlog also writes an event of the level `off`.
    return level <= ::spdlog::level::critical ? static_cast<severity>(level) : severity::info;
  }
};

}  // namespace v1
}  // namespace logdrive

#endif  // LOGDRIVE_SPDLOG_HPP
