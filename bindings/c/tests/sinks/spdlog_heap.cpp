// Usage: spdlog_heap URL
// A signal handler may log or exit while malloc holds its lock. This fails if the sink uses `new` or
// `delete` for a thread's first event, or if its exit handler uses the heap.
#include <spdlog/spdlog.h>
#include <unistd.h>

#include <thread>

#include "logdrive_spdlog.hpp"

extern "C" void *__libc_malloc(std::size_t);
extern "C" void __libc_free(void *);

static thread_local bool forbids_new = false;
static thread_local bool forbids_malloc = false;

static void refuse_if(bool is_forbidden, int status) {
  if (is_forbidden) {
    _exit(status);
  }
}

extern "C" void *malloc(std::size_t bytes) noexcept {
  refuse_if(forbids_malloc, 3);
  return __libc_malloc(bytes);
}
extern "C" void free(void *block) noexcept {
  refuse_if(forbids_malloc && block != nullptr, 4);
  __libc_free(block);
}
void *operator new(std::size_t bytes) {
  refuse_if(forbids_new, 5);
  return malloc(bytes);
}
void operator delete(void *block) noexcept {
  refuse_if(forbids_new, 6);
  free(block);
}
void operator delete(void *block, std::size_t) noexcept { operator delete(block); }

int main(int, char **arguments) {
  // Exit handlers run in reverse, so the two enclose what the sink has registered after its client.
  logdrive_client *client = nullptr;
  char error[256];
  refuse_if(logdrive_open_shared(arguments[1], &client, error, sizeof error) != LOGDRIVE_OK, 2);
  spdlog::default_logger();
  std::atexit([] { forbids_malloc = false; });
  const auto logger = spdlog::create<logdrive::spdlog_sink>("a name that needs the heap", arguments[1]);
  std::atexit([] { forbids_malloc = true; });
  std::thread([&] {
    forbids_new = true;
    logger->info("first");
    forbids_new = false;
  }).join();
}
