// Part of logdrive_spdlog.hpp: learns which of spdlog's loggers have our sink, and follows for them.
//
// The application may edit a logger's sinks without a lock, except while that logger is calling them.
// So the callback never reads them: the thread that delivers an event does.
#ifndef LOGDRIVE_SPDLOG_LEVELS_HPP
#define LOGDRIVE_SPDLOG_LEVELS_HPP

#include <spdlog/details/os.h>
#include <spdlog/sinks/sink.h>
#include <spdlog/spdlog.h>

#include <string>

#include "logdrive_loggers.hpp"

namespace logdrive {
inline namespace v1 {
namespace detail {
inline namespace v3 {

// The objects of a final class all start with the same pointer to a virtual table. This needs no RTTI.
template <class Base>
bool have_same_class(const Base &left, const Base &right) noexcept {
  return std::memcmp(static_cast<const void *>(&left), static_cast<const void *>(&right), sizeof(void *)) == 0;
}

// An event has only its logger's name, and spdlog::get deadlocks inside spdlog::apply_all. So this
// tries the registry's private lock, in the versions that are known to have it. In others it finds
// nothing, and the recorder waits for an event that comes after the callback has seen the logger.
#if SPDLOG_VERSION < 11800
struct registry_mutex {
  friend constexpr auto member_of(registry_mutex);
};
struct registry_loggers {
  friend constexpr auto member_of(registry_loggers);
};
template <class Name, auto Member>
struct registry_member {
  friend constexpr auto member_of(Name) { return Member; }
};
template struct registry_member<registry_mutex, &::spdlog::details::registry::logger_map_mutex_>;
template struct registry_member<registry_loggers, &::spdlog::details::registry::loggers_>;

// Visits the registered logger of this name, if any. Returns false if the registry is busy. The
// registry's lock also guards `key`, which has room for the name.
template <class Visit>
bool try_visit_logger(std::string_view name, std::string &key, const Visit &visit) {
  auto &registry = ::spdlog::details::registry::instance();
  const blocked_signals blocked;
  const std::unique_lock<std::mutex> lock(registry.*member_of(registry_mutex()), std::try_to_lock);
  if (!lock) {
    return false;
  }
  key = name;
  const auto &loggers = registry.*member_of(registry_loggers());
  const auto found = loggers.find(key);
  if (found != loggers.end()) {
    visit(*found->second);
  }
  return true;
}
#else
template <class Visit>
bool try_visit_logger(std::string_view, std::string &, const Visit &) {
  return true;
}
#endif

// The names in recent events. It takes no lock, and a new name may replace an old one.
class recent_names {
 public:
  static constexpr std::size_t shown_bytes = 40;

  struct slot {
    std::atomic<std::uint64_t> hash{0};
    // The text of the name in the event that was last looked up. Another logger has another copy.
    std::atomic<const char *> looked_up{nullptr};
    // The logger that was found, and the lowest level of its other sinks.
    std::atomic<const void *> logger{nullptr};
    std::atomic<int> lowest_other{no_level};
    std::atomic<int> lowest_seen{INT_MAX};
    // The last run of the callback that has found the name in the registry, or 0.
    std::atomic<std::uint32_t> registered_at{0};
    // Whether a run has missed the name there, and whether an event has come since.
    std::atomic<bool> is_missed{false};
    std::atomic<bool> is_in_use{false};
    std::atomic<char> name[shown_bytes] = {};
  };

  slot *find(std::uint64_t hash) noexcept {
    for (std::size_t way = 0; way < ways; ++way) {
      if (at(hash + way).hash.load(std::memory_order_relaxed) == hash) {
        return &at(hash + way);
      }
    }
    return nullptr;
  }

  slot &note(std::uint64_t hash, std::string_view name, int level) noexcept {
    slot *const known = find(hash);
    slot &noted = known != nullptr ? *known : add(hash, name);
    if (level < noted.lowest_seen.load(std::memory_order_relaxed)) {
      noted.lowest_seen = level;
    }
    if (noted.is_missed.load(std::memory_order_relaxed) && !noted.is_in_use.load(std::memory_order_relaxed)) {
      noted.is_in_use = true;
    }
    return noted;
  }

  template <class Visit>
  void for_each(const Visit &visit) {
    for (slot &each : slots_) {
      if (each.hash != 0) {
        visit(each);
      }
    }
  }

 private:
  static constexpr std::size_t capacity = 1024;
  static constexpr std::size_t ways = 8;

  slot &at(std::uint64_t index) noexcept { return slots_[index % capacity]; }

  [[gnu::noinline]] slot &add(std::uint64_t hash, std::string_view name) noexcept {
    slot *const empty = find_empty(hash);
    slot &added = empty != nullptr ? *empty : at(hash + replaced_++ % ways);
    added.looked_up = nullptr;
    added.logger = nullptr;
    added.lowest_seen = INT_MAX;
    added.registered_at = 0;
    added.is_missed = false;
    added.is_in_use = false;
    for (std::size_t index = 0; index + 1 < shown_bytes; ++index) {
      added.name[index].store(index < name.size() ? name[index] : '\0', std::memory_order_relaxed);
    }
    added.hash = hash;
    return added;
  }

  slot *find_empty(std::uint64_t hash) noexcept {
    for (std::size_t way = 0; way < ways; ++way) {
      if (at(hash + way).hash == 0) {
        return &at(hash + way);
      }
    }
    return nullptr;
  }

  std::atomic<std::size_t> replaced_{0};
  slot slots_[capacity];
};

// spdlog's levels have the numbers of our severities.
class spdlog_follower final : public logger_follower {
 public:
  spdlog_follower() : logger_follower("spdlog", "the level of its spdlog sink hides it; set the level on the logger instead") {
    key_.reserve(name_bytes_max);
  }

  static void construct_statics() { (void)::spdlog::default_logger_raw(); }

  // Learns from an event that has reached `sink`. Returns whether the application's own level would
  // have discarded it.
  bool receive(const ::spdlog::details::log_msg &event, const ::spdlog::sinks::sink &sink) noexcept {
    const std::string_view name(event.logger_name.data(), event.logger_name.size());
    const std::uint64_t hash = hash_name(name);
    recent_names::slot &recent = recent_.note(hash, name, event.level);
    return (feeds_recorder() || !table_.is_empty()) && watch(event, sink, hash, recent);
  }

  // A program's first call may be one for the recorder, and most add the sink to the default logger.
  void inspect_default_logger(const ::spdlog::sinks::sink &sink) noexcept {
    const ::spdlog::logger *const logger = feeds_recorder() ? ::spdlog::default_logger_raw() : nullptr;
    if (logger != nullptr) {
      presumed_lowest_other_ = lowest_other(*logger, sink);
      presumed_ = logger;
    }
  }

 private:
  // The first event of a logger with a longer name is not looked up.
  static constexpr std::size_t name_bytes_max = 256;

  static int lowest_other(const ::spdlog::logger &logger, const ::spdlog::sinks::sink &ours) noexcept {
    int lowest = INT_MAX;
    for (const ::spdlog::sink_ptr &each : logger.sinks()) {
      if (!have_same_class(*each, ours)) {
        lowest = (std::min)(lowest, static_cast<int>(each->level()));
      }
    }
    return lowest;
  }

  // An unregistered logger may have the same name. The thread pool has only a copy of the name.
  static bool is_sender(const ::spdlog::logger &logger, const ::spdlog::details::log_msg &event) noexcept {
    return logger.name().data() == event.logger_name.data() || event.thread_id != ::spdlog::details::os::thread_id();
  }

  [[gnu::noinline]] bool watch(const ::spdlog::details::log_msg &event, const ::spdlog::sinks::sink &sink,
                               std::uint64_t hash, recent_names::slot &recent) noexcept {
    logger_entry *const known = table_.find(hash);
    const bool is_hidden = known != nullptr && known->level.hides(event.level);
    if (!feeds_recorder() || (known != nullptr && inspect(*known, hash, event, sink))) {
      return is_hidden;
    }
    if (recent.looked_up != event.logger_name.data() && !are_statics_ending) {
      look_up(recent, event, sink);
    }
    return is_hidden;
  }

  // Reads the sinks of the entry's logger. Returns false if the event is from another one.
  static bool inspect(logger_entry &entry, std::uint64_t hash, const ::spdlog::details::log_msg &event,
                      const ::spdlog::sinks::sink &sink) noexcept {
    if (entry.is_busy.exchange(true, std::memory_order_acquire)) {
      return true;
    }
    const std::shared_ptr<void> shared = entry.hash == hash ? entry.logger.lock() : nullptr;
    auto *const logger = static_cast<::spdlog::logger *>(shared.get());
    const bool is_same = logger != nullptr && is_sender(*logger, event);
    if (is_same) {
      const int lowest = lowest_other(*logger, sink);
      entry.lowest_other.store(lowest, std::memory_order_relaxed);
      const int own = entry.level.own(logger->level());
      // A sink was added, and must not get more calls until the callback runs.
      if (entry.level.is_for_recorder() && lowest < own && own != logger->level()) {
        logger->set_level(static_cast<::spdlog::level::level_enum>(own));
      }
    }
    entry.is_busy.store(false, std::memory_order_release);
    return is_same;
  }

  [[gnu::noinline]] void look_up(recent_names::slot &recent, const ::spdlog::details::log_msg &event,
                                 const ::spdlog::sinks::sink &sink) noexcept {
    const auto note = [&](const ::spdlog::logger &logger) {
      if (is_sender(logger, event)) {
        recent.lowest_other = lowest_other(logger, sink);
        recent.logger = &logger;
      }
    };
    const std::string_view name(event.logger_name.data(), event.logger_name.size());
    if (name.size() > name_bytes_max || try_visit_logger(name, key_, note)) {
      recent.looked_up = name.data();
    }
  }

  bool apply(const logdrive_wanted &wanted) override {
    ++run_;
    senders_ = 0;
    ::spdlog::apply_all([this](const std::shared_ptr<::spdlog::logger> &each) { count_sender(*each); });
    spare_owners_ = count_owners() - senders_;
    const bool is_engaged = logger_follower::apply(wanted);
    report_unregistered(wanted);
    return is_engaged;
  }

  void count_sender(const ::spdlog::logger &logger) noexcept {
    if (recent_names::slot *const recent = recent_.find(hash_name(logger.name()))) {
      recent->registered_at = run_;
      ++senders_;
    }
  }

  void for_each_logger(const std::function<void(const logger_view &)> &visit) override {
    ::spdlog::apply_all([&](const std::shared_ptr<::spdlog::logger> &each) { visit(view_of(each)); });
  }

  // A logger without an event may have our sink, unless the others account for all pointers to it.
  logger_view view_of(const std::shared_ptr<::spdlog::logger> &logger) noexcept {
    const bool is_default = logger.get() == ::spdlog::default_logger_raw();
    logger_view view{logger->name(), logger.get(), logger, logger->level(), is_default, reach::yes, no_level};
    const std::uint64_t hash = hash_name(view.name);
    const logger_entry *const known = entry_of(hash, view.address);
    const recent_names::slot *const recent = recent_.find(hash);
    if (known != nullptr && known->lowest_other != no_level) {
      view.lowest_other = known->lowest_other;
    } else if (recent != nullptr) {
      view.lowest_other = recent->logger == view.address ? recent->lowest_other.load() : no_level;
    } else {
      view.reaches = spare_owners_ > 0 ? reach::perhaps : reach::no;
      view.lowest_other = senders_ == 0 && presumed_ == view.address ? presumed_lowest_other_.load() : no_level;
    }
    return view;
  }

  // A name that is not in the registry may belong to a logger that has come and gone. That is ruled
  // out if it is still in use, and unlikely if each such name could own a pointer to our sink.
  void report_unregistered(const logdrive_wanted &wanted) noexcept {
    long missing = 0;
    recent_.for_each([&](recent_names::slot &each) {
      if (each.registered_at == 0) {
        ++missing;
      } else if (each.registered_at != run_) {
        each.hash = 0;
      }
    });
    recent_.for_each([&](recent_names::slot &each) {
      if (each.registered_at != 0) {
        return;
      }
      each.is_missed = true;
      if (each.is_in_use || missing <= spare_owners_) {
        report_if_wanted(wanted, each);
      }
    });
  }

  void report_if_wanted(const logdrive_wanted &wanted, const recent_names::slot &unregistered) noexcept {
    char text[recent_names::shown_bytes];
    std::copy(std::begin(unregistered.name), std::end(unregistered.name), text);
    const std::string_view name = text;
    const int passing = (std::min)(unregistered.lowest_seen.load(), SPDLOG_LEVEL_INFO);
    if (logdrive_wanted_for(&wanted, name.data(), name.size()) < passing) {
      report("spdlog does not know the logger '", name, "', whose level stays; call spdlog::register_logger");
    }
  }

  void set_level(void *logger, int level) override {
    static_cast<::spdlog::logger *>(logger)->set_level(static_cast<::spdlog::level::level_enum>(level));
  }

  void restore_dropped(void *logger, setting &level) override {
    const int current = static_cast<::spdlog::logger *>(logger)->level();
    level.lower(current, unwanted, unwanted, [&](int next) { set_level(logger, next); });
  }

  int level_of(int severity) const noexcept override {
    static_assert(SPDLOG_LEVEL_OFF == LOGDRIVE_WANTED_NONE);
    return severity;
  }

  recent_names recent_;
  std::string key_;
  // The default logger when the latest sink was made, and the lowest level of its other sinks.
  std::atomic<const void *> presumed_{nullptr};
  std::atomic<int> presumed_lowest_other_{no_level};
  // Only the callback uses the members below.
  std::uint32_t run_ = 0;
  // The number of registered loggers that have sent an event.
  long senders_ = 0;
  // The number of pointers to our sinks that those do not account for.
  long spare_owners_ = 0;
};

// A sink's last member, which stands in for the body of an inherited constructor.
struct default_logger_probe {
  default_logger_probe(spdlog_follower *state, const ::spdlog::sinks::sink &sink) noexcept {
    if (state != nullptr) {
      state->inspect_default_logger(sink);
    }
  }
};

}  // namespace v3
}  // namespace detail
}  // namespace v1
}  // namespace logdrive

#endif  // LOGDRIVE_SPDLOG_LEVELS_HPP
