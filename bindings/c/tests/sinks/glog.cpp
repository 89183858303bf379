#include "logdrive_glog.hpp"
#include "scenario.h"

// Constructed before the client, so it logs after the library's flush at exit.
static struct late {
  ~late() { LOG(INFO) << "in a destructor"; }
} last;

int main(int count, char **arguments) {
  const scenario run(count, arguments);
  google::InitGoogleLogging(arguments[0]);
  FLAGS_timestamp_in_logfile_name = false;
  FLAGS_logbufsecs = 0;
  google::SetLogDestination(google::GLOG_INFO, run.file);
  for (const auto level : {google::GLOG_WARNING, google::GLOG_ERROR, google::GLOG_FATAL}) {
    google::SetLogDestination(level, "");
  }
  if (run.url != nullptr) {
    google::AddLogSink(new logdrive::glog_sink(run.url));
  }

  LOG(INFO) << "order " << 7 << " of Zoë {}";
  VLOG(1) << "hidden";
  std::thread([] { LOG(WARNING) << "slow"; }).join();
  for (int at = 0; at < repeats; ++at) {
    LOG(ERROR) << "failed " << at;
    google::FlushLogFiles(google::GLOG_INFO);
  }
  CHECK(!run.aborts) << "broken invariant";
}
