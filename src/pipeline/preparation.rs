//! Creates the files of all destinations of a client, and the arena that they share.
//!
//! If `state.dir` cannot hold the arena, everything is created again with a [`Fallback`], because
//! shared memory outlasts the process and private memory does not. If a default directory on a disk
//! fails, shared memory becomes the default.

use std::io;
use std::sync::Arc;

use crate::config::Settings;
use crate::pipeline::StartError;
use crate::pipeline::assembly::Descriptors;
use crate::pipeline::branch::{Attempt, Prepared};
use crate::pipeline::direct::DirectWriter;
use crate::pipeline::shared::prepare::{self, NewArena};
use crate::primitives::clock::Clock;
use crate::primitives::event::Event;
use crate::storage::slots::{self, Fallback, Scan, SlotDirs};
use crate::sys::fs::descriptor;

/// Returns the destinations in order, and their arena. A failure leaves no files behind.
pub(super) fn prepare_branches(
    direct: &DirectWriter,
    clock: Clock,
    pid: Option<u32>,
    scan: Scan,
    descriptors: Descriptors,
) -> Result<(Vec<Prepared>, NewArena), StartError> {
    let settings = &direct.settings;
    let counters = settings.each_destination().iter().map(|_| Arc::default()).collect();
    let mut attempt = Attempt { scan, descriptors, fallback: None, counters };
    let mut fallback_message = None;

    loop {
        let tried = try_prepare(direct, clock, pid, &mut attempt);
        // This holds at most once, because no destination is on that disk afterwards.
        if has_default_disk_failed(settings, &tried) {
            slots::give_up_disk();
            attempt.scan = Scan::default();
            discard(tried.map(|(branches, _)| branches).unwrap_or_default());
            continue;
        }

        let (branches, made) = tried?;
        let Some(error) = &made.failure else {
            if let Some(text) = fallback_message {
                attempt.counters[0].storage_errors.lock().fallback = Some(String::clone(&text));
                branches[0].shared.notifier.notify(Event::CrashSafetyReduced { text });
            }
            return Ok((branches, made));
        };

        let slot = &branches[0].stores.slot;
        let cause = prepare::describe_arena_failure(&slot.arena_path(), error);
        if attempt.fallback.is_some() {
            return Ok((branches, made));
        }
        for counters in &attempt.counters {
            counters.storage_errors.lock().rings.clone_from(&cause);
        }

        let Some(fallback) = choose_fallback(settings, &cause, slot.spool_dir_error()) else {
            return Ok((branches, made));
        };
        fallback_message = Some(describe(fallback, &cause));
        attempt = Attempt { scan: Scan::default(), fallback: Some(fallback), ..attempt };
        discard(branches);
    }
}

/// Returns whether a disk that no option names has refused the files of an attempt.
fn has_default_disk_failed(
    settings: &Arc<Settings>,
    tried: &Result<(Vec<Prepared>, NewArena), StartError>,
) -> bool {
    let cause = match tried {
        Ok((branches, made)) => {
            let of_rings = made.failure.as_ref().filter(|_| {
                let slot_dirs = SlotDirs::of(settings);
                slot_dirs.is_on_default_disk() && slot_dirs.ring == slot_dirs.spool
            });
            let of_spools = || branches.iter().find_map(Prepared::default_disk_failure);
            of_rings.map(io::Error::to_string).or_else(of_spools)
        }
        Err(error @ (StartError::Slot(_) | StartError::Spool(_))) => {
            let mut destinations = settings.each_destination().iter();
            destinations.any(|it| SlotDirs::of(it).is_on_default_disk()).then(|| error.to_string())
        }
        Err(_) => None,
    };
    cause.is_some_and(|cause| !descriptor::is_exhaustion(&cause))
}

/// Decides what moves to shared memory, after the arena has failed for this `cause`.
fn choose_fallback(
    settings: &Settings,
    cause: &str,
    spool_dir_error: Option<io::Error>,
) -> Option<Fallback> {
    use io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem, Unsupported};

    let is_in_state_dir =
        settings.has_rings_in_state_dir() && slots::ring_dir_of(settings).is_some();
    if !is_in_state_dir || descriptor::is_exhaustion(cause) {
        return None;
    }

    // A spool cannot move back from shared memory, so it stays if the obstacle may pass.
    match spool_dir_error.map(|error| error.kind()) {
        Some(ReadOnlyFilesystem | PermissionDenied | Unsupported) => Some(Fallback::Slot),
        Some(_) | None => Some(Fallback::Rings),
    }
}

fn describe(fallback: Fallback, cause: &str) -> String {
    let (what, records) = match fallback {
        Fallback::Rings => ("the rings", "recent"),
        Fallback::Slot => ("the rings and the spool", "waiting"),
    };
    format!(
        "cannot use state.dir: {cause}; until the program restarts, {what} are in {}, so a \
         container's stop would lose {records} records",
        slots::default_root().display()
    )
}

fn try_prepare(
    direct: &DirectWriter,
    clock: Clock,
    pid: Option<u32>,
    attempt: &mut Attempt,
) -> Result<(Vec<Prepared>, NewArena), StartError> {
    let settings = &direct.settings;
    let has_direct_writes = settings.has_direct_writes();
    let mut branches = Vec::<Prepared>::new();
    let mut arena = None;

    // The main destination comes last, because its arena names the instances of the others.
    for (index, settings) in settings.each_destination().iter().enumerate().rev() {
        let prepared = Prepared::new(
            settings.clone(),
            index,
            clock,
            pid,
            direct.output(index),
            attempt,
            &mut |slot, share| {
                if index == 0 {
                    let destination_info = |it: &Prepared| {
                        prepare::destination_info(&it.stores.slot, &it.shared.settings)
                    };
                    let additional = Vec::from_iter(branches.iter().map(destination_info));
                    let made =
                        prepare::make_arena(slot, settings, &additional, has_direct_writes, share);
                    arena = Some(made.map_err(StartError::io("map the rings"))?);
                }
                Ok(())
            },
        );
        match prepared {
            Ok(prepared) => branches.insert(0, prepared),
            Err(error) => {
                discard(branches);
                return Err(error);
            }
        }
    }

    Ok((branches, arena.expect("there is a main destination")))
}

fn discard(branches: Vec<Prepared>) {
    for branch in branches {
        branch.stores.discard();
    }
}
