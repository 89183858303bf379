//! Keeps a node's sidecar reading after SIGTERM, while other pods of the node are terminating.
//!
//! A node that is being removed has no next run, and its pods log until they have ended.
//!
//! It does not wait for the pods of DaemonSets. Those and static pods last as long as the node, so
//! they are also no reason to report the sidecar's absence.

use std::thread;
use std::time::Duration;

use logdrive::internals::cli::time::Clock;

use super::pipeline::Pipeline;
use crate::service;
use crate::sidecar::kubernetes::Activity;

/// The default `terminationGracePeriodSeconds` of Kubernetes.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// What a stop takes besides reading and delivering, each for up to `close.deadline`.
const STOP_MARGIN: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns once no pod is terminating, or the rest of the grace period is needed for the stop.
/// `drains` is the `--drain-on-exit` flag.
pub(super) fn await_pods(pipelines: &mut [Pipeline], drains: bool) {
    let clock = Clock::start();
    let start = clock.moment();
    let mut has_announced = false;

    loop {
        let longest = pipelines.iter().map(|pipeline| wait_max(pipeline, drains)).max();
        let left = longest.unwrap_or_default().saturating_sub(clock.moment().since(start));
        if left.is_zero() {
            return;
        }
        if !has_announced {
            let seconds = left.as_secs_f64();
            service::info(&format!("reading for up to {seconds:.0} s while pods are terminating"));
            has_announced = true;
        }

        thread::sleep(left.min(POLL_INTERVAL));
        for pipeline in pipelines.iter_mut() {
            pipeline.poll();
        }
    }
}

/// Checks the pods of `pipeline`, and returns for how long after the signal it should keep reading.
fn wait_max(pipeline: &Pipeline, drains: bool) -> Duration {
    let Some(watcher) = &pipeline.pod_watcher else { return Duration::ZERO };
    if watcher.check_activity() != Activity::Terminating {
        return Duration::ZERO;
    }

    let grace_period = match watcher.config().grace_period() {
        Some(configured) => configured,
        None if drains => watcher.own_grace_period().unwrap_or(GRACE_PERIOD),
        // The next run is expected to read the rest.
        None => Duration::ZERO,
    };
    let stop = pipeline.close_deadline.saturating_mul(2).saturating_add(STOP_MARGIN);
    grace_period.saturating_sub(stop)
}
