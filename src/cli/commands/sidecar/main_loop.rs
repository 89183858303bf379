//! The sidecar's main loop: starts the pipelines, reloads the configuration, and shuts down.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};
use std::{fs, thread};

use signal_hook::consts::SIGHUP;

use super::arguments::Arguments;
use super::orphans::OrphanRecovery;
use super::pipeline::Pipeline;
use super::setup::{self, ClientSetup, Setup};
use super::view::{self, PipelineView};
use crate::cli::{Outcome, delivery, metrics};
use crate::primitives::service;
use crate::sys::mutex::Mutex;

/// How often signals, the configuration file and the pipelines are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Default)]
struct Running {
    pipelines: Vec<Pipeline>,
    /// The metrics thread's view of the pipelines.
    views: Arc<Mutex<Vec<PipelineView>>>,
}

/// Runs `setup` until SIGTERM or SIGINT.
pub(super) fn run(setup: Setup, arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    // Handlers come first, so that a signal during start-up also ends in a clean shutdown.
    let (stop, reload) = (delivery::stop_flag()?, Arc::new(AtomicBool::new(false)));
    signal_hook::flag::register(SIGHUP, reload.clone())?;
    let mut loaded = arguments.config.as_deref().and_then(modified);
    let (mut running, mut orphans) = (Running::default(), OrphanRecovery::new());
    running.apply(setup)?;
    if let Some(address) = arguments.metrics {
        let views = running.views.clone();
        metrics::serve_beside(address, move || view::page(&views.lock()))?;
    }
    service::notify_ready();
    // Relaxed: signal flags publish no other data.
    while !stop.load(Ordering::Relaxed) {
        thread::sleep(POLL_INTERVAL);
        running.pipelines.iter_mut().for_each(Pipeline::poll);
        let setups: Vec<&ClientSetup> = running.pipelines.iter().map(|one| &one.setup).collect();
        orphans.poll(&setups);
        let current = arguments.config.as_deref().and_then(modified);
        // Relaxed: as above.
        if reload.swap(false, Ordering::Relaxed) || current.is_some() && current != loaded {
            loaded = current;
            match setup::read(arguments).map(|setup| running.apply(setup)) {
                Ok(Ok(())) => service::info("configuration reloaded"),
                Ok(Err(error)) => {
                    service::error(&format!("configuration only partly applied: {error}"))
                }
                Err(error) => {
                    service::error(&format!("keeping the previous configuration: {error}"))
                }
            }
        }
    }
    orphans.stop();
    Ok(stop_all(running.pipelines, arguments.drain_on_exit))
}

impl Running {
    /// Changes the pipelines to match `setup`. One with unchanged client settings keeps running.
    fn apply(&mut self, setup: Setup) -> Result<(), Box<dyn Error>> {
        let is_obsolete =
            |one: &mut Pipeline| setup.get(&one.name).is_none_or(|new| new.client != one.setup);
        // Stop obsolete pipelines first, because their successors need the checkpoints and the
        // addresses.
        stop_all(self.pipelines.extract_if(.., is_obsolete).collect(), false);
        let result = setup.into_iter().try_for_each(|(name, destination)| {
            match self.pipelines.iter_mut().find(|one| one.name == name) {
                Some(pipeline) => pipeline.configure(&destination),
                None => Pipeline::start(name, &destination).map(|new| self.pipelines.push(new)),
            }
        });
        *self.views.lock() = self.pipelines.iter().map(Pipeline::view).collect();
        result
    }
}

/// Stops all pipelines and returns `Good` if they delivered everything. They stop in parallel, so
/// that an unreachable destination does not use up the shutdown time of the others. `drains` is the
/// `--drain-on-exit` flag.
fn stop_all(pipelines: Vec<Pipeline>, drains: bool) -> Outcome {
    thread::scope(|scope| {
        let threads: Vec<_> =
            pipelines.into_iter().map(|one| scope.spawn(move || one.stop(drains))).collect();
        let is_complete = threads.into_iter().all(|thread| thread.join().unwrap_or(false));
        if is_complete { Outcome::Good } else { Outcome::Bad }
    })
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|metadata| metadata.modified()).ok()
}
