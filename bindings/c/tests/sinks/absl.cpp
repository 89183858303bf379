#include <absl/log/check.h>
#include <absl/log/globals.h>
#include <absl/log/initialize.h>
#include <absl/log/log.h>
#include <fcntl.h>
#include <unistd.h>

#include "logdrive_absl.hpp"
#include "scenario.h"

int main(int count, char **arguments) {
  const scenario run(count, arguments);
  // Abseil's only output is standard error.
  dup2(open(run.file, O_WRONLY | O_CREAT, 0600), STDERR_FILENO);
  absl::InitializeLog();
  absl::SetStderrThreshold(absl::LogSeverityAtLeast::kInfo);
  if (run.url != nullptr) {
    absl::AddLogSink(new logdrive::absl_sink(run.url));
  }

  LOG(INFO) << "order " << 7 << " of Zoë {}";
  VLOG(1) << "hidden";
  LOG(INFO).WithVerbosity(1) << "verbose";
  LOG(INFO).WithVerbosity(3) << "very verbose";
  std::thread([] { LOG(WARNING) << "slow"; }).join();
  for (int at = 0; at < repeats; ++at) {
    LOG(ERROR) << "failed " << at;
    absl::FlushLogSinks();
  }
  CHECK(!run.aborts) << "broken invariant";
}
