// A sink for Quill 7, to pass to create_or_get_logger beside the existing ones:
//
//   auto shipped = quill::Frontend::create_or_get_sink<logdrive::quill_sink>("logdrive", url);
//
// Quill's backend thread calls it, so a record survives a crash only after it has left Quill's
// queue. See sink_base for the constructors.
#ifndef LOGDRIVE_QUILL_HPP
#define LOGDRIVE_QUILL_HPP

#include <quill/core/MacroMetadata.h>
#include <quill/sinks/Sink.h>

#include <cstdlib>

#include "logdrive_sink.hpp"

namespace logdrive {
inline namespace v1 {

class quill_sink final : public ::quill::Sink, public sink_base {
 public:
  using sink_base::sink_base;

  // An error here means that this version of Quill is not supported.
  void write_log(const ::quill::MacroMetadata *site, std::uint64_t time_ns, std::string_view thread_id,
                 std::string_view thread_name, const std::string &, std::string_view logger_name,
                 ::quill::LogLevel level, std::string_view, std::string_view,
                 const std::vector<std::pair<std::string, std::string>> *named_arguments,
                 std::string_view text, std::string_view) override {
    detail::sink_event entry(severity_of(level), static_cast<std::int64_t>(time_ns), text);
    entry.locate(site->full_path(), std::atoi(site->line()), site->caller_function());
    entry.add("logger", logger_name);
    entry.add("thread.id", thread_id);
    entry.add("thread", thread_name);
    if (named_arguments != nullptr) {
      for (const auto &[name, argument] : *named_arguments) {
        entry.add_context(name, argument);
      }
    }
    submit(entry);
  }

  // An accepted record already survives a crash, and the backend must not wait for the network.
  void flush_sink() override {}

 private:
  static severity severity_of(::quill::LogLevel level) noexcept {
    using quill_level = ::quill::LogLevel;
    return level < quill_level::Debug       ? severity::trace
           : level == quill_level::Debug    ? severity::debug
           : level == quill_level::Warning  ? severity::warn
           : level == quill_level::Error    ? severity::error
           : level == quill_level::Critical ? severity::fatal
                                            : severity::info;
  }
};

}  // namespace v1
}  // namespace logdrive

#endif  // LOGDRIVE_QUILL_HPP
