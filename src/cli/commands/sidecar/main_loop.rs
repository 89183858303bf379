//! The sidecar's main loop: starts the pipelines, reloads the configuration, and shuts down.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use logdrive::internals::cli::client::ClientExt;
use logdrive::internals::cli::slots::advice;
use logdrive::internals::cli::time::Clock;
use signal_hook::consts::SIGHUP;

use super::arguments::Arguments;
use super::running::Running;
use super::setup::Setup;
use super::{events, validation, view};
use crate::address::RETRY_INTERVAL;
use crate::service;
use crate::shared::orphans::{OrphanRecovery, Outputs};
use crate::shared::{Outcome, delivery, metrics, orphans};

/// How often signals, the configuration file and the pipelines are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs `setup` until SIGTERM or SIGINT.
pub(super) fn run(setup: Setup, arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    // Handlers come first, so that a signal during start-up also ends in a clean shutdown.
    let stop = delivery::stop_flag()?;
    let hangup = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGHUP, hangup.clone())?;

    let mut loaded = arguments.config.as_deref().and_then(modified);
    let mut running = Running::start(setup)?;
    let mut orphans = OrphanRecovery::new(service::warn);
    if let Some(address) = arguments.metrics {
        let view = running.view();
        metrics::serve_beside(address, move || view::page(&view.lock()))?;
    }
    service::notify_ready();

    let clock = Clock::start();
    let mut retry_at = clock.moment();
    let mut refusal = None;
    // Relaxed: signal flags publish no other data.
    while !stop.load(Ordering::Relaxed) {
        thread::sleep(POLL_INTERVAL);
        running.poll();
        orphans.poll(|| outputs(&running));

        let current = arguments.config.as_deref().and_then(modified);
        let has_changed = current.is_some() && current != loaded;
        // Relaxed: as above.
        if hangup.swap(false, Ordering::Relaxed) || has_changed {
            loaded = current;
            refusal = reload(&mut running, arguments, None);
        } else if clock.moment() >= retry_at {
            retry_at = clock.moment().after(RETRY_INTERVAL);
            if refusal.is_some() {
                refusal = reload(&mut running, arguments, refusal.as_deref());
            }
            running.start_missing();
        }
    }

    running.await_pods(arguments.drain_on_exit);
    if arguments.drain_on_exit {
        return Ok(drain(orphans, running));
    }
    orphans.stop();
    Ok(running.stop(false))
}

/// Returns the pipelines' destinations, for the clients that deliver orphans.
fn outputs(running: &Running) -> Outputs {
    let mut configs = Vec::from_iter(running.clients().iter().filter_map(|it| it.config().ok()));
    for config in &mut configs {
        config.on_event(|event| events::log(event, None));
    }
    Outputs::of(configs, None)
}

/// Stops the pipelines for `--drain-on-exit`, delivers the orphans and logs what remains.
fn drain(recovery: OrphanRecovery, running: Running) -> Outcome {
    let outputs = outputs(&running);
    tell_of_other_users(&outputs, &running);
    let mut outcome = recovery.drain(&outputs, Duration::ZERO, || running.stop(true));

    let mut report = |message: &str, is_failure: bool| {
        if !is_failure {
            return service::warn(message);
        }
        service::error(message);
        outcome = Outcome::Bad;
    };

    for (group, message) in advice::of_other_users(&outputs.of_other_users()) {
        report(&message, group.iter().any(|it| outputs.may_take(it) && !it.may_be_unrelated()));
    }
    // These do not fail the exit: on a host, they belong to unrelated programs that will restart.
    for slot in outputs.of_other_destinations() {
        service::warn(&orphans::describe_other_destination(&slot, "the sidecar"));
    }
    for (message, has_records) in outputs.undelivered().iter().map(orphans::describe_undelivered) {
        report(&message, has_records);
    }
    outcome
}

/// Tells the receivers of the runs whose records will stay behind because of their user.
fn tell_of_other_users(outputs: &Outputs, running: &Running) {
    let backlogs = outputs.of_other_users();
    let view = running.view();
    for telemetry in view.lock().pipelines.iter().filter_map(|it| it.client.telemetry()) {
        for backlog in backlogs.iter().filter(|backlog| outputs.may_take(backlog)) {
            if let Some((instance, name)) = backlog.instance.zip(backlog.name.as_ref()) {
                telemetry.tell_of_waiting_run(instance, name);
            }
        }
    }
}

/// Reloads the configuration, and logs the result unless it is the `previous` refusal.
///
/// Returns the cause if the configuration was refused before anything was stopped. Only such a
/// reload is retried, because it does not interrupt the sources.
fn reload(running: &mut Running, arguments: &Arguments, previous: Option<&str>) -> Option<String> {
    let checked = validation::reload(arguments).and_then(|setup| {
        running.check_available(&setup)?;
        Ok(setup)
    });
    let setup = match checked {
        Ok(setup) => setup,
        Err(error) => {
            let cause = error.to_string();
            if previous != Some(&cause) {
                service::error(&format!("keeping the previous configuration: {cause}"));
            }
            return Some(cause);
        }
    };

    match running.replace(setup) {
        Ok(()) => service::info("configuration reloaded"),
        Err(error) => service::error(&format!(
            "returned to the previous configuration: {error}; send SIGHUP to try again"
        )),
    }
    None
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|metadata| metadata.modified()).ok()
}
