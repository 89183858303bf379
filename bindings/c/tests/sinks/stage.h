// A program that includes this is run as: PROGRAM SCENARIO URL COMMAND DIRECTORY. COMMAND is
// `logdrive level`, without a change. The directory has our out.log, and gets own.log and err.log.
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <iterator>
#include <string>

#define REQUIRE(condition) ((condition) ? void() : fail(__LINE__, #condition))

[[noreturn]] inline void fail(int line, const char *text) {
  std::printf("line %d: %s\n", line, text);
  std::fflush(stdout);
  std::_Exit(1);
}

template <class Condition>
bool eventually(const Condition &is_met) {
  for (int step = 0; step < 3000 && !is_met(); ++step) {
    usleep(10000);
  }
  return is_met();
}

struct stage {
  explicit stage(char **arguments) : scenario(arguments[1]), url(arguments[2]), command(arguments[3]) {
    REQUIRE(chdir(arguments[4]) == 0 && std::freopen("err.log", "a", stderr) != nullptr);
    std::setvbuf(stderr, nullptr, _IONBF, 0);
  }

  bool level(const std::string &change) const { return std::system((command + " " + change + " >>answers.log").c_str()) == 0; }

  // Returns once the framework has followed for longer than the automatic form waits. The changes
  // lower no level.
  void settle() const {
    for (const char *change : {"warn", "error", "--reset"}) {
      REQUIRE(level(change));
    }
  }

  static bool has(const char *file, const char *text) {
    std::ifstream stream(file);
    return std::string(std::istreambuf_iterator<char>(stream), {}).find(text) != std::string::npos;
  }

  static void await_warning() {
    REQUIRE(eventually([] { return has("err.log", "flight recorder") || has("out.log", "flight recorder"); }));
  }

  std::string scenario;
  const char *url;
  std::string command;
};
