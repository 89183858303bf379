// Logs two records.
//
//   c++ -std=c++23 minimal.cpp -o minimal $(pkg-config --cflags --libs logdrive)
//   ./minimal 'stdout://?name=shop'
#include <iostream>
#include <logdrive.hpp>

int main(int argc, char **argv) {
  if (argc != 2) {
    std::cerr << "usage: minimal URL\n";
    return 2;
  }
  auto client = logdrive::client::open(argv[1]);
  if (!client) {
    std::cerr << client.error() << '\n';
    return 1;
  }
  auto log = client.logger();
  log.info("order {} accepted", 4711, logdrive::kv("user", "ada"));
  log.warn("payment took {} ms", 731);
}
