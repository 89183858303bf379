//! The running pipelines, and the change from one setup to another.
//!
//! Invariant: outside a change, every pipeline belongs to `Running::setup`, and a destination
//! without a pipeline fails `/ready`.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::{io, thread};

use logdrive::internals::cli::config::ConfigExt;
use logdrive::internals::cli::sys::{Mutex, SlotLock};

use super::pipeline::{self, Pipeline};
use super::setup::{self, ClientSetup, Destination, Setup};
use super::termination;
use super::view::SidecarView;
use crate::shared::Outcome;
use crate::sidecar::listen;
use crate::sidecar::listen::{Listen, SocketPool};
use crate::{address, service};

#[derive(Default)]
pub(super) struct Running {
    setup: Setup,
    pipelines: Vec<Pipeline>,
    sockets: Arc<SocketPool>,
    view: Arc<Mutex<SidecarView>>,
}

impl Running {
    /// Starts the pipelines. Their sources wait for addresses and checkpoints that are in use,
    /// because the previous process may still be exiting.
    pub(super) fn start(setup: Setup) -> Result<Self, Box<dyn Error>> {
        let mut running = Self::default();
        running.apply(&setup)?;
        running.setup = setup;
        running.publish(BTreeMap::new());
        Ok(running)
    }

    pub(super) fn view(&self) -> Arc<Mutex<SidecarView>> {
        self.view.clone()
    }

    pub(super) fn clients(&self) -> Vec<&ClientSetup> {
        self.pipelines.iter().map(|one| &one.setup).collect()
    }

    pub(super) fn poll(&mut self) {
        for pipeline in &mut self.pipelines {
            pipeline.poll();
        }
    }

    /// Checks that the addresses and checkpoints that `new` adds are free. It stops nothing.
    pub(super) fn check_available(&self, new: &Setup) -> Result<(), Box<dyn Error>> {
        let is_new = |new: &&Listen| listeners(&self.setup).all(|old| old.listen != new.listen);
        for listen in listeners(new).filter(is_new) {
            let Err(error) = listen::probe_address(listen) else { continue };
            let is_ours = error.kind() == io::ErrorKind::AddrInUse
                && listeners(&self.setup).any(|old| old.shares_port(listen));
            if !is_ours {
                let cause = address::explain(&error);
                return Err(format!("{}: cannot listen: {cause}", listen.name()).into());
            }
        }

        for destination in new.values().filter(|it| !it.files.is_empty() || it.journal.is_some()) {
            let dir = pipeline::checkpoint_dir(&destination.client.config()?.settings()?);
            let is_ours = self.pipelines.iter().any(|one| is_same_dir(&one.checkpoint_dir, &dir));
            if !is_ours && SlotLock::probe(&dir).unwrap_or(false) {
                let fix = "stop it, or choose another name or spool";
                return Err(format!("another sidecar holds {}; {fix}", dir.display()).into());
            }
        }
        Ok(())
    }

    /// Changes to the setup `new`. If any part of it fails, restores the current one.
    pub(super) fn replace(&mut self, mut new: Setup) -> Result<(), Box<dyn Error>> {
        let followed = Vec::from_iter(self.setup.values().flat_map(|it| &it.files));
        for tail in new.values_mut().flat_map(|it| &mut it.files) {
            tail.succeed(&followed);
        }

        if let Err(error) = self.apply(&new).and_then(|()| self.check_bound()) {
            self.roll_back();
            return Err(error);
        }
        self.setup = new;
        self.publish(BTreeMap::new());
        Ok(())
    }

    /// Starts the pipelines that a rollback could not.
    pub(super) fn start_missing(&mut self) {
        let mut missing = self.setup.clone();
        missing.retain(|name, _| self.pipelines.iter().all(|one| one.name != *name));
        if !missing.is_empty() {
            self.restore(&missing);
        }
    }

    /// Precedes [`Running::stop`]: keeps reading while pods of the node are terminating.
    pub(super) fn await_pods(&mut self, drains: bool) {
        termination::await_pods(&mut self.pipelines, drains);
    }

    /// Stops all pipelines. `drains` is the `--drain-on-exit` flag.
    pub(super) fn stop(self, drains: bool) -> Outcome {
        let is_whole = self.pipelines.len() == self.setup.len();
        // Nobody would read what they queue while the clients close.
        self.sockets.retain(&[]);
        let is_delivered = stop_all(self.pipelines, drains);
        if is_whole && is_delivered { Outcome::Good } else { Outcome::Bad }
    }

    /// Changes the pipelines to match `setup`. One with unchanged client settings keeps running.
    fn apply(&mut self, setup: &Setup) -> Result<(), Box<dyn Error>> {
        self.release(setup);
        for (name, destination) in setup {
            self.run(name, destination)?;
        }
        Ok(())
    }

    fn roll_back(&mut self) {
        let setup = self.setup.clone();
        self.release(&setup);
        self.restore(&setup);
    }

    /// Runs as many of `destinations` as possible, and reports the others.
    fn restore(&mut self, destinations: &Setup) {
        let mut missing = BTreeMap::new();
        for (name, destination) in destinations {
            let Err(error) = self.run(name, destination) else { continue };
            let cause = format!("cannot restart the previous configuration: {error}");
            if self.view.lock().missing.get(name) != Some(&cause) {
                service::error(&format!("{cause}; retrying"));
            }
            missing.insert(name.clone(), cause);
        }
        self.publish(missing);
    }

    /// Stops the pipelines and listeners that `setup` does not have, because their successors need
    /// the checkpoints and the addresses.
    fn release(&mut self, setup: &Setup) {
        self.sockets.retain(&Vec::from_iter(listeners(setup)));

        let mut obsolete = Vec::new();
        for mut pipeline in std::mem::take(&mut self.pipelines) {
            match setup.get(&pipeline.name) {
                Some(new) if new.client == pipeline.setup => {
                    pipeline.release_addresses(new);
                    self.pipelines.push(pipeline);
                }
                Some(_) => {
                    let cause = setup::of_destination(&pipeline.name, "restarting".into());
                    self.view.lock().missing.insert(pipeline.name.clone(), cause.to_string());
                    obsolete.push(pipeline);
                }
                None => obsolete.push(pipeline),
            }
        }

        stop_all(obsolete, false);
    }

    /// Starts the pipeline of `destination`, or configures the one that is running.
    fn run(&mut self, name: &str, destination: &Destination) -> Result<(), Box<dyn Error>> {
        let named = |error| setup::of_destination(name, error);
        if let Some(pipeline) = self.pipelines.iter_mut().find(|one| one.name == name) {
            return pipeline.configure(destination).map_err(named);
        }
        let started = Pipeline::start(name.to_owned(), destination, self.sockets.clone());
        self.pipelines.push(started.map_err(named)?);
        Ok(())
    }

    /// Fails if a listener could not bind an address that is new for its destination.
    fn check_bound(&self) -> Result<(), Box<dyn Error>> {
        for pipeline in &self.pipelines {
            let old = self.setup.get(&pipeline.name).map_or(&[][..], |it| &it.listeners);
            let is_new = |listen: &&Listen| old.iter().all(|old| old.listen != listen.listen);
            if let Some(listen) = pipeline.unbound_listeners().find(is_new) {
                let error = format!("{}: cannot listen", listen.name());
                return Err(setup::of_destination(&pipeline.name, error.into()));
            }
        }
        Ok(())
    }

    fn publish(&self, missing: BTreeMap<String, String>) {
        let pipelines = self.pipelines.iter().map(Pipeline::view).collect();
        *self.view.lock() = SidecarView { pipelines, missing };
    }
}

fn listeners(setup: &Setup) -> impl Iterator<Item = &Listen> {
    setup.values().flat_map(|destination| &destination.listeners)
}

fn is_same_dir(one: &Path, other: &Path) -> bool {
    one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

/// Stops all pipelines and returns whether they delivered everything. They stop in parallel, so
/// that an unreachable destination does not use up the shutdown time of the others.
fn stop_all(pipelines: Vec<Pipeline>, drains: bool) -> bool {
    thread::scope(|scope| {
        let threads: Vec<_> =
            pipelines.into_iter().map(|one| scope.spawn(move || one.stop(drains))).collect();
        threads.into_iter().all(|thread| thread.join().unwrap_or(false))
    })
}
