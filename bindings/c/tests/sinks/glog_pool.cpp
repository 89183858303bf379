// A library that does not link to logdrive, and logs when it is finalized.
#include <glog/logging.h>

static struct pool {
  ~pool() { LOG(ERROR) << "connections were not returned"; }
} instance;
