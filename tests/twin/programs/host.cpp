// Executes a plan (see ../plan.py) with the C or C++ framework that it is linked with.
#include <fcntl.h>
#include <semaphore.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <fstream>
#include <sstream>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include "adapter.h"
#include "host.hpp"

extern "C" void library_set_destructor(void (*destructor)());

std::string planned(const std::string &name) { return std::getenv(("TWIN_" + name).c_str()); }

namespace {

constexpr uid_t nobody = 65534;

std::vector<std::string> planned_list(const std::string &name) {
  std::istringstream text(planned(name));
  std::vector<std::string> items;
  for (std::string item; std::getline(text, item, ',');) {
    items.push_back(item);
  }
  return items;
}

bool is_late(const std::string &logger) { return planned("LATE").find(logger) != std::string::npos; }

struct program {
  std::string role = planned("ROLE");
  std::vector<std::string> lines;
  int journal = open("journal", O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0644);
  sem_t busy_threads{};

  program() {
    std::ifstream file("lines");
    for (std::string line; std::getline(file, line);) {
      lines.push_back(line);
    }
    sem_init(&busy_threads, 0, 0);
  }

  void note(const std::string &entry) const {
    const std::string line = entry + "\n";
    if (write(journal, line.data(), line.size()) < 0) {
      _exit(99);
    }
  }

  void log(const std::string &source, int number, char severity = 0) const {
    const std::string &line = lines[number % lines.size()];
    const std::string id = role + "." + source + " " + std::to_string(number);
    const std::string text = "@@" + id + " " + line.substr(2) + " @@";
    adapter_log(severity != 0 ? severity : line[0], text.c_str());
    note(id);
  }

  void log_many(const std::string &source, int count) const {
    for (int number = 0; number < count; ++number) {
      log(source, number);
    }
  }
};

// Never destroyed, because threads and destructors use it until the process has ended.
program *self;

void log_if_late(const std::string &logger) {
  if (is_late(logger)) {
    self->log_many(logger, round_lines);
  }
}

struct static_object {
  ~static_object() { log_if_late("destructor"); }
} object;

// A thread that uses it after its destructor crashes.
struct settings {
  std::atomic<bool> is_alive{true};

  ~settings() { is_alive = false; }

  static void use() {
    static settings instance;
    if (!instance.is_alive) {
      std::abort();
    }
  }
};

void start_threads() {
  const bool uses_settings = planned("CONSTRUCTION").find("host") != std::string::npos;
  const int count = std::stoi(planned("THREADS"));
  const int pause_ms = std::stoi(planned("PAUSE_MS"));
  for (int index = 0; index < count; ++index) {
    std::thread([=] {
      for (int number = 0;; ++number) {
        if (uses_settings) {
          settings::use();
        }
        self->log("thread" + std::to_string(index), number);
        if (number == round_lines) {
          sem_post(&self->busy_threads);
        }
        if (number >= round_lines) {
          usleep(1000 * pause_ms);
        }
      }
    }).detach();
  }
}

void await_threads() {
  for (int left = std::stoi(planned("THREADS")); left > 0; --left) {
    sem_wait(&self->busy_threads);
  }
}

// Returns the child's status as a shell reports it.
int run_child() {
  const pid_t child = fork();
  if (child == 0) {
    self->role = "child";
    self->log_many("main", round_lines);
    std::exit(0);
  }
  int status = 0;
  waitpid(child, &status, 0);
  return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

void construct() {
  for (const std::string &part : planned_list("CONSTRUCTION")) {
    if (part == "host") {
      settings::use();
    } else if (part == "framework") {
      adapter_start_framework();
    } else {
      adapter_create_sink(std::getenv("TWIN_URL"));
    }
  }
  adapter_connect();
  if (plan_has("LEVEL", "debug")) {
    adapter_set_level("debug");
  }
}

void await_test(const std::string &entry) {
  self->note(entry);
  char byte;
  if (read(STDIN_FILENO, &byte, 1) != 1) {
    _exit(99);
  }
}

void daemonize(const std::string &kind) {
  self->log_many("starter", round_lines);
  if (daemon(1, 1) != 0) {
    _exit(99);
  }
  if (kind == "chroot" && chroot(".") != 0) {
    _exit(99);
  }
  if (kind != "plain" && (setgid(nobody) != 0 || setuid(nobody) != 0)) {
    _exit(99);
  }
  await_test("daemon " + std::to_string(getpid()));
}

void take_steps() {
  const std::vector<std::string> levels = planned_list("STEPS");
  for (std::size_t index = 0; index < levels.size(); ++index) {
    if (levels[index] != "keep") {
      adapter_set_level(levels[index].c_str());
    }
    await_test("waiting " + std::to_string(index));
    self->log_many("step" + std::to_string(index), round_lines);
    adapter_empty_queue();
  }
}

void end_as(const std::string &end) {
  if (end == "return" || end == "fork") {
    return;
  }
  if (end == "exit") {
    std::exit(3);
  }
  if (end == "fatal") {
    self->log("fatal", round_lines - 1, 'F');
  }
  adapter_empty_queue();
  if (end == "exception") {
    throw std::runtime_error("uncaught");
  }
  if (end == "exec") {
    execl("/bin/sh", "sh", "-c", "exit 5", nullptr);
  }
  if (end == "sigterm" || end == "sigsegv") {
    std::raise(end == "sigterm" ? SIGTERM : SIGSEGV);
    _exit(98);
  }
  std::abort();
}

}  // namespace

void note_ending() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  self->note("ending " + std::to_string(now / std::chrono::milliseconds(1)));
}

void log_line(const std::string &source, int number) { self->log(source, number); }

bool plan_has(const char *name, const char *value) { return planned(name) == value; }

const char *count_call(const char *kind, const char *text) {
  const std::string line = text;
  const std::size_t end = line.find(' ', line.find(' ') + 1);
  self->note("call " + std::string(kind) + " " + line.substr(2, end - 2));
  return text;
}

const char *supply(const char *text) { return plan_has("ARGUMENT", "supplier") ? count_call("argument", text) : text; }

const char *disabled_severities(const char *level) {
  const std::string name = level;
  return name == "debug" ? "" : name == "info" ? "D" : "DI";
}

// What loader.c calls after each load of this program as a plugin.
extern "C" void plugin_run(int load, bool is_last) {
  self = new program;
  self->role += std::to_string(load);
  construct();
  self->log_many("main", std::stoi(planned("COUNT")));
  adapter_close();
  if (is_last) {
    note_ending();
  }
}

int main() {
  self = new program;
  library_set_destructor([] { log_if_late("library"); });
  std::atexit([] { log_if_late("first_handler"); });
  install_signal_action("BEFORE");
  construct();
  install_signal_action("AFTER");
  std::atexit([] { log_if_late("second_handler"); });
  if (planned("DAEMON") != "none") {
    daemonize(planned("DAEMON"));
  }
  take_steps();
  int status = 0;
  if (planned("END") == "fork") {
    // Before the threads start, because the frameworks' locks do not survive a fork.
    self->log_many("parent", std::stoi(planned("COUNT")));
    status = run_child();
  }
  start_threads();
  self->log_many("main", std::stoi(planned("COUNT")));
  await_threads();
  cause_signals();
  note_ending();
  end_as(planned("END"));
  return status;
}
