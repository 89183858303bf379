//! Workers that start and end by themselves.

use crate::support::application::Application;
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::{ReceiverProcess, oracle, wait};

/// The cores of a test machine are busy, so the application is told that some are free.
#[test]
fn workers_start_under_load_end_when_idle_and_keep_the_order() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &["--validate=header"]);
    // A slow codec makes the batcher the limit.
    let options = "codec=zstd&codec.level=19&ring.bytes_max=4MiB&ring.full=block&spool.full=block";
    let url = env.url(&[receiver.address], options);
    let counters = env.memory_file("counters");
    let environment = [("LOGDRIVE_FREE_CORES", "2")];
    let application = Application::start_with(0, &url, &counters, None, &environment);
    wait::until("workers start", || application.count_threads("logdrive-work") >= 2);
    application.pause();
    wait::until("the workers end", || application.count_threads("logdrive-work") == 0);
    let accepted = application.stop();
    let lines = cat_lines(&[env.receiver_dir(0)]);
    oracle::check_lines(&[accepted], &lines).assert_clean("with workers");
}
