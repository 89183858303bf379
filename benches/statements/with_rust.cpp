// Opens logdrive through sites.rs, which also has the call sites.
#include "library.hpp"

extern "C" const call_site RUST_SITES[50];
extern "C" bool rust_open(const char *url);
extern "C" bool rust_flush();

const site_list sites = {RUST_SITES, std::size(RUST_SITES)};

void open_log(const char *url, const std::string &) {
  require(rust_open(url), "the client did not open");
}

totals flush_log() {
  require(rust_flush(), "records were refused or not delivered");
  return {0, 0};
}
