// Follows for a framework whose loggers each have a name, a level and sinks. Include the header of a
// sink instead.
#ifndef LOGDRIVE_LOGGERS_HPP
#define LOGDRIVE_LOGGERS_HPP

#include <sys/mman.h>
#include <unistd.h>

#include <array>
#include <functional>
#include <new>

#include "logdrive_follower.hpp"

namespace logdrive {
inline namespace v1 {
namespace detail {
inline namespace v3 {

// Never 0.
inline std::uint64_t hash_name(std::string_view name) noexcept {
  std::uint64_t hash = 0xcbf29ce484222325;
  for (const char character : name) {
    hash = (hash ^ static_cast<unsigned char>(character)) * 0x100000001b3;
  }
  return (hash ^ hash >> 32) | std::uint64_t{1} << 63;
}

// A weak pointer that may outlive the plugin that has made its logger.
class weak_logger {
 public:
  weak_logger() = default;
  ~weak_logger() { reset(); }
  weak_logger(const weak_logger &) = delete;
  weak_logger &operator=(const weak_logger &) = delete;

  bool is_set() const noexcept { return is_set_; }
  bool is_gone() const noexcept { return is_set_ && pointer_.expired(); }
  std::shared_ptr<void> lock() const noexcept { return pointer_.lock(); }

  void set(const std::shared_ptr<void> &logger) noexcept {
    reset();
    pointer_ = logger;
    is_set_ = true;
  }

  // The last weak pointer calls a virtual function of the control block, or else leaks that.
  void reset() noexcept {
    if (is_gone() && !is_code_loaded()) {
      new (&pointer_) std::weak_ptr<void>;
    }
    pointer_.reset();
    is_set_ = false;
  }

 private:
  // In libstdc++ and libc++, the second word points to the control block.
  bool is_code_loaded() const noexcept {
#if defined(__GLIBCXX__) || defined(_LIBCPP_VERSION)
    const void *words[2];
    static_assert(sizeof words == sizeof pointer_);
    std::memcpy(words, static_cast<const void *>(&pointer_), sizeof words);
    std::uintptr_t virtual_table = 0;
    std::memcpy(&virtual_table, words[1], sizeof virtual_table);
    const auto page_bytes = static_cast<std::uintptr_t>(sysconf(_SC_PAGESIZE));
    return msync(reinterpret_cast<void *>(virtual_table - virtual_table % page_bytes), 1, MS_ASYNC) == 0;
#else
    return true;
#endif
  }

  std::weak_ptr<void> pointer_;
  bool is_set_ = false;
};

// What is kept of a registered logger, while a level or the recorder is wanted.
struct logger_entry {
  // The hash of its name, or 0 if the entry is free.
  std::atomic<std::uint64_t> hash{0};
  setting level;
  // The lowest level of its other sinks, once it is known to have one of ours.
  std::atomic<int> lowest_other{no_level};
  // The last run of the callback that has found the logger.
  std::uint32_t pass = 0;
  const void *address = nullptr;
  // Held to change `logger`, and by events to read it. Nothing waits for it.
  std::atomic<bool> is_busy{false};
  // Set only if the framework shares its loggers, and this one is lowered or has our sink.
  weak_logger logger;
};

// A hash table that only the callback changes, and that events read without a lock.
class logger_table {
 public:
  static constexpr std::size_t loggers_max = 4096;

  logger_table() = default;
  ~logger_table() { delete[] entries_.load(); }
  logger_table(const logger_table &) = delete;
  logger_table &operator=(const logger_table &) = delete;

  bool is_empty() const noexcept { return count_.load(std::memory_order_acquire) == 0; }

  logger_entry *find(std::uint64_t hash) const noexcept {
    const std::size_t probes = probes_;
    for (std::size_t probe = 0; probe < probes; ++probe) {
      logger_entry &each = at(hash + probe);
      if (each.hash == hash) {
        return &each;
      }
    }
    return nullptr;
  }

  // Returns null if the table is full.
  logger_entry *add(std::uint64_t hash, const void *address) {
    if (entries_ == nullptr) {
      entries_ = new logger_entry[capacity];
    }
    for (std::size_t probe = 0; probe < capacity && count_ < loggers_max; ++probe) {
      logger_entry &each = at(hash + probe);
      if (each.hash != 0 || each.is_busy.exchange(true)) {
        continue;
      }
      each.level.reset();
      each.lowest_other = no_level;
      each.address = address;
      each.logger.reset();
      each.hash = hash;
      each.is_busy = false;
      probes_ = (std::max)(probes_.load(), probe + 1);
      ++count_;
      return &each;
    }
    return nullptr;
  }

  void remove(logger_entry &entry) noexcept {
    entry.hash = 0;
    --count_;
    if (!entry.is_busy.exchange(true)) {
      entry.logger.reset();
      entry.is_busy = false;
    }
  }

  template <class Visit>
  void for_each(const Visit &visit) {
    for (std::size_t index = 0; index < capacity && !is_empty(); ++index) {
      if (at(index).hash != 0) {
        visit(at(index));
      }
    }
  }

 private:
  static constexpr std::size_t capacity = 2 * loggers_max;

  logger_entry &at(std::uint64_t index) const noexcept { return entries_.load()[index % capacity]; }

  std::atomic<logger_entry *> entries_{nullptr};
  std::atomic<std::size_t> count_{0};
  // The longest search that an addition has needed.
  std::atomic<std::size_t> probes_{0};
};

// Whether a logger has one of our sinks.
enum class reach { no, perhaps, yes };

// A registered logger, as the callback finds it.
struct logger_view {
  std::string_view name;
  void *address;
  // Empty if the framework does not share its loggers.
  std::shared_ptr<void> shared;
  int level;
  // Whether programs copy its level as the framework's own.
  bool is_default;
  reach reaches;
  // The lowest level of its other sinks, or `no_level` if that is unknown.
  int lowest_other;
};

class logger_follower : public follower {
 protected:
  logger_follower(const char *framework, const char *filter_advice) noexcept
      : follower(filter_advice), framework_(framework) {}

  // Visits the registered loggers, while the framework's lock keeps them alive.
  virtual void for_each_logger(const std::function<void(const logger_view &)> &visit) = 0;
  virtual void set_level(void *logger, int level) = 0;
  // Returns the level that passes a severity, or the level `off` for LOGDRIVE_WANTED_NONE.
  virtual int level_of(int severity) const noexcept = 0;

  bool apply(const logdrive_wanted &wanted) override {
    pass current{wanted, unwanted};
    if (wanted.recorder_severity != LOGDRIVE_WANTED_NONE && decide_form(wanted)) {
      current.recorder = wanted_level(wanted.recorder_severity);
    }
    ++pass_;
    for_each_logger([&](const logger_view &each) { follow_logger(current, each); });
    sources_ = current.sources;
    const bool is_wanted = (std::min)(wanted.lowest_severity, wanted.recorder_severity) != LOGDRIVE_WANTED_NONE;
    table_.for_each([&](logger_entry &each) {
      if (each.pass != pass_ || !is_wanted) {
        forget(each);
      }
    });
    if (wanted.lowest_severity == LOGDRIVE_WANTED_NONE) {
      warn_of_recorder(current);
    }
    return !table_.is_empty();
  }

  // Restores a logger that the framework has dropped, but the application may still use.
  virtual void restore_dropped(void *, setting &) {}

  // Returns null unless the entry of this name belongs to the logger at `address`. Only for the callback.
  logger_entry *entry_of(std::uint64_t hash, const void *address) const noexcept {
    logger_entry *const found = table_.find(hash);
    return found != nullptr && found->address == address && !found->logger.is_gone() ? found : nullptr;
  }

  logger_table table_;

 private:
  static constexpr std::size_t levels_max = 16;
  static constexpr std::size_t shown_name_bytes = 64;

  // The loggers that were lowered to one level, which the application may have copied.
  struct source {
    int own = no_level;
    bool is_default = false;
  };

  // One run of the callback.
  struct pass {
    const logdrive_wanted &wanted;
    int recorder;
    std::array<source, levels_max> sources{};
    bool has_lowered = false;
    bool has_skipped = false;
    bool is_full = false;
  };

  int wanted_level(int severity) const noexcept { return severity == LOGDRIVE_WANTED_NONE ? unwanted : level_of(severity); }

  // A logger that is off may hold secrets.
  bool may_change(const logger_view &logger) const noexcept {
    return logger.reaches != reach::no && logger.level != level_of(LOGDRIVE_WANTED_NONE);
  }

  bool decide_form(const logdrive_wanted &wanted) {
    const int recorder = level_of(wanted.recorder_severity);
    bool is_enabled = false;
    bool is_needed = false;
    for_each_logger([&](const logger_view &each) {
      if (may_change(each)) {
        const logger_entry *const known = entry_of(hash_name(each.name), each.address);
        const int own = known == nullptr ? each.level : known->level.own(each.level);
        is_enabled |= own <= recorder;
        is_needed |= own > recorder && each.lowest_other != no_level;
      }
    });
    return is_automatic(wanted, is_enabled, is_needed);
  }

  void follow_logger(pass &current, const logger_view &logger) {
    const int named = logger.reaches == reach::no
                          ? LOGDRIVE_WANTED_NONE
                          : logdrive_wanted_for(&current.wanted, logger.name.data(), logger.name.size());
    const int temporary = may_change(logger) ? wanted_level(named) : unwanted;
    logger_entry *const entry = enter(logger);
    if (entry == nullptr) {
      current.is_full |= may_change(logger) && current.recorder < logger.level;
      if (temporary < logger.level) {
        report("it has too many loggers to change them all");
      }
      return;
    }
    entry->pass = pass_;
    if (logger.reaches == reach::yes) {
      // An event may just have stored a newer value.
      int unknown = no_level;
      entry->lowest_other.compare_exchange_strong(unknown, logger.lowest_other);
    }
    const int own = entry->level.own(logger.level);
    const int recorder = recorder_level(current, logger, (std::min)(own, temporary));
    entry->level.lower(logger.level, temporary, recorder, [&](int next) { set_level(logger.address, next); });
    if (entry->level.is_overruled() && temporary < own) {
      report(overruled_advice);
    }
    if (entry->level.is_lowered() || (logger.reaches == reach::yes && feeds_recorder())) {
      hold(*entry, logger.shared);
    }
    if (entry->level.is_lowered()) {
      current.has_lowered = true;
      source &noted = current.sources[index_of((std::min)(temporary, recorder))];
      noted.own = noted.is_default ? noted.own : own;
      noted.is_default |= logger.is_default;
    }
  }

  static void hold(logger_entry &entry, const std::shared_ptr<void> &logger) noexcept {
    if (logger != nullptr && !entry.logger.is_set() && !entry.is_busy.exchange(true)) {
      entry.logger.set(logger);
      entry.is_busy = false;
    }
  }

  // Returns the entry of a logger, and adds it if necessary. Returns null if there is no room.
  logger_entry *enter(const logger_view &logger) {
    const std::uint64_t hash = hash_name(logger.name);
    if (logger_entry *const known = entry_of(hash, logger.address)) {
      return known;
    }
    if (logger_entry *const replaced = table_.find(hash)) {
      forget(*replaced);
    }
    logger_entry *const added = table_.add(hash, logger.address);
    const source &original = sources_[index_of(logger.level)];
    if (added != nullptr && is_copy(logger, original)) {
      added->level.assume(logger.level, original.own);
    }
    return added;
  }

  // A new logger with a lowered level has probably got it from `set_level(get_level())` or `clone`.
  // In the recorder's explicit form, the application gives such a level to our loggers itself.
  bool is_copy(const logger_view &logger, const source &original) const noexcept {
    if (original.own == no_level) {
      return false;
    }
    if (is_explicit()) {
      return original.is_default && logger.reaches != reach::yes;
    }
    return original.is_default || logger.reaches != reach::no;
  }

  // The recorder must not show the application's other sinks more than the level `passing` does.
  int recorder_level(pass &current, const logger_view &logger, int passing) noexcept {
    if (!may_change(logger) || current.recorder >= passing) {
      return unwanted;
    }
    if (logger.lowest_other >= passing) {
      return current.recorder;
    }
    if (logger.reaches == reach::yes && logger.lowest_other != no_level) {
      current.has_skipped = true;
      // The first name stays, so that short-lived loggers do not each cause a warning.
      if (skipped_name_[0] == '\0') {
        (logger.name.empty() ? "(default)" : logger.name).copy(skipped_name_, sizeof skipped_name_ - 1);
      }
    }
    return unwanted;
  }

  void forget(logger_entry &entry) {
    const std::shared_ptr<void> logger = entry.level.is_lowered() ? entry.logger.lock() : nullptr;
    if (logger != nullptr) {
      restore_dropped(logger.get(), entry.level);
    }
    table_.remove(entry);
  }

  void warn_of_recorder(const pass &current) noexcept {
    char text[512] = "";
    const auto append = [&text](const char *before, const char *name, const char *after) {
      const std::size_t used = std::strlen(text);
      std::snprintf(text + used, sizeof text - used, "%s%s%s%s", used == 0 ? "" : "; ", before, name, after);
    };
    if (current.has_lowered) {
      append("logdrive has lowered the level of ", framework_,
             "'s loggers, so their disabled calls are formatted, and if you set that level on them or on a new "
             "logger, those calls are still only recorded");
    }
    if (current.has_skipped) {
      append("it does not record the logger `", skipped_name_, "`, whose other sinks have no level of their own");
    }
    if (current.is_full) {
      append("it cannot record all of ", framework_, "'s loggers, because there are too many");
    }
    report(text);
  }

  static std::size_t index_of(int level) noexcept { return static_cast<std::size_t>(level) % levels_max; }

  const char *const framework_;
  std::uint32_t pass_ = 0;
  // Those of the previous pass.
  std::array<source, levels_max> sources_{};
  char skipped_name_[shown_name_bytes] = {};
};

}  // namespace v3
}  // namespace detail
}  // namespace v1
}  // namespace logdrive

#endif  // LOGDRIVE_LOGGERS_HPP
