//! Emits an event each time the spool's crash safety is reduced, with the cause and the fix.
//!
//! The spool detects disk errors itself, and this module only reports them. The corresponding
//! events for the arena come from `source::rings`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::config::Settings;
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::notifier::Notifier;
use crate::primitives::event::Event;
use crate::storage::slots;
use crate::storage::slots::{Platform, Slot, SlotDirs};
use crate::storage::spool::DiskStatus;
use crate::sys::fs::file;

/// The user IDs that systemd assigns to units with `DynamicUser=` (systemd.exec(5)).
const DYNAMIC_USERS: std::ops::RangeInclusive<u32> = 61_184..=65_519;

/// Emits an event when the records in a spool become less likely to survive a crash or restart, for
/// example because the spool has fallen back to memory.
pub(crate) struct DurabilityWarnings {
    notifier: Notifier,
    spool: Arc<DiskStatus>,
    spool_root: PathBuf,
    /// How often the spool had fallen back from its files to memory when the last event was
    /// emitted.
    fallbacks_reported: u64,
    /// Whether the next run finds the arena's file, however this process is stopped.
    pub(super) do_rings_outlast_kill: bool,
}

impl DurabilityWarnings {
    /// Starts watching `spool`. Emits an event immediately if systemd will delete the slot when the
    /// service stops.
    pub(crate) fn new(shared: &DestinationContext, spool: &Arc<DiskStatus>, slot: &Slot) -> Self {
        let spool = Arc::clone(spool);
        let spool_root = root_of(slot.spool_dir());
        let notifier = shared.notifier.clone();
        let user = file::effective_user();
        let do_rings_outlast_kill =
            outlasts_kill(&slot.arena_path(), &shared.settings, Platform::if_certain(), user);
        let durability =
            Self { notifier, spool, spool_root, fallbacks_reported: 0, do_rings_outlast_kill };

        if is_ephemeral(&shared.settings, user) {
            durability.warn_ephemeral_dir();
        } else if shared.destination == 0 && loses_recorder(&shared.settings, user) {
            durability.warn(
                "the flight recorder is lost in a crash, because systemd deletes the files of a dynamic \
                 user in /dev/shm; set RuntimeDirectory= and RuntimeDirectoryPreserve=yes in the unit, \
                 and point ring.dir into that directory"
                    .to_owned(),
            );
        }

        durability
    }

    /// Emits an event if the spool has fallen back to memory since the last call.
    pub(crate) fn poll(&mut self) {
        let fallbacks = self.spool.memory_entries();
        if fallbacks == self.fallbacks_reported {
            return;
        }
        self.fallbacks_reported = fallbacks;

        let why = self.spool.why_memory_mode();
        let root = self.spool_root.display();
        self.warn(format!(
            "cannot write the spool in {root}: {why}; records are buffered in memory and will \
             not survive kill -9"
        ));
    }

    fn warn_ephemeral_dir(&self) {
        self.warn(format!(
            "waiting records are lost when this service stops, because systemd deletes the \
             files of dynamic user {} in /dev/shm; set StateDirectory= in the unit",
            file::effective_user()
        ));
    }

    fn warn(&self, text: String) {
        self.notifier.notify(Event::CrashSafetyReduced { text });
    }
}

/// Returns whether systemd will delete the rings and the spool when this service stops. That
/// happens if the user ID `user` comes from `DynamicUser=`, and neither an option nor
/// `StateDirectory=` gives it a directory.
pub(crate) fn is_ephemeral(settings: &Settings, user: u32) -> bool {
    settings.spool.dir.is_none()
        && deletes_rings(settings, user)
        && SlotDirs::of(settings).is_volatile()
}

/// Returns whether systemd will delete the flight recorder before it can be recovered.
fn loses_recorder(settings: &Settings, user: u32) -> bool {
    settings.ring.recorder.is_some() && deletes_rings(settings, user)
}

/// Returns whether systemd will delete the rings when this service stops.
fn deletes_rings(settings: &Settings, user: u32) -> bool {
    settings.ring.dir.is_none() && DYNAMIC_USERS.contains(&user)
}

/// Returns whether the file `arena` remains after any kill. A container is often removed together
/// with its files, unless they are on a volume.
fn outlasts_kill(arena: &Path, settings: &Settings, platform: Option<Platform>, user: u32) -> bool {
    // The path decides, because the rings fall back to shared memory if `state.dir` is unusable.
    let is_on_volume = settings.ring.state_dir.as_ref().is_some_and(|dir| arena.starts_with(dir));
    let stays_on_host = match platform {
        Some(Platform::Host) => !deletes_rings(settings, user),
        // systemd removes such a unit's /tmp, where `ring.dir` may be.
        Some(Platform::PrivateUnit) => {
            settings.ring.dir.is_none() && !deletes_rings(settings, user)
        }
        Some(Platform::Container | Platform::ContainerWithOuterMemory) | None => false,
    };
    is_on_volume || stays_on_host
}

/// Returns the root directory that contains the slot directory `slot_dir`. Warnings name the root,
/// because that is what users configure.
fn root_of(slot_dir: &Path) -> PathBuf {
    slots::root_above(slot_dir).unwrap_or(slot_dir).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn rings_outlast_a_kill_on_a_host_and_in_a_state_directory() {
        const DYNAMIC: u32 = 61_184;
        const SHARED: &str = "/dev/shm/logdrive/app/arena";
        const ON_VOLUME: &str = "/data/app/arena";
        let pod = Some(Platform::ContainerWithOuterMemory);

        for (platform, user, options, arena, expected) in [
            (Some(Platform::Host), 1_000, "", SHARED, true),
            (Some(Platform::Host), 1_000, "spool.dir=/data", SHARED, true),
            (Some(Platform::PrivateUnit), 1_000, "", SHARED, true),
            (Some(Platform::PrivateUnit), 1_000, "ring.dir=/tmp", "/tmp/app/arena", false),
            (None, 1_000, "", SHARED, false),
            (Some(Platform::PrivateUnit), DYNAMIC, "spool.dir=/data", SHARED, false),
            (Some(Platform::PrivateUnit), DYNAMIC, "state.dir=/data", ON_VOLUME, true),
            (Some(Platform::Container), 0, "", "/var/tmp/logdrive-0/app/arena", false),
            (Some(Platform::Container), 0, "spool.dir=/data", SHARED, false),
            (Some(Platform::Container), 0, "ring.dir=/data", ON_VOLUME, false),
            (pod, 0, "", SHARED, false),
            (pod, 0, "state.dir=/data", ON_VOLUME, true),
            // The volume was unusable.
            (pod, 0, "state.dir=/data", SHARED, false),
        ] {
            let config = Config::from_url(&format!("kafka://host/topic?{options}")).unwrap();
            let settings = config.settings().unwrap();

            let outlasts = outlasts_kill(Path::new(arena), &settings, platform, user);
            assert_eq!(outlasts, expected, "{platform:?}, {user}, {options}, {arena}");
        }
    }

    #[test]
    fn the_default_directory_of_a_dynamic_user_is_ephemeral() {
        let is_ephemeral = |options: &str, user| {
            // A local output has its spool in shared memory wherever the test runs.
            let config = Config::from_url(&format!("file:///var/log/app.log{options}")).unwrap();
            super::is_ephemeral(&config.settings().unwrap(), user)
        };
        assert!(is_ephemeral("", 61_184) && is_ephemeral("", 65_519));
        assert!(!is_ephemeral("", 1_000) && !is_ephemeral("", 65_534));
        assert!(!is_ephemeral("?spool.dir=/var/lib/app", 61_184));
    }

    #[test]
    fn a_dynamic_user_needs_a_ring_directory_for_its_recorder() {
        let loses_recorder = |options: &str| {
            let url = format!("kafka://host/topic?spool.dir=/var/lib/app&level=info&{options}");
            super::loses_recorder(&Config::from_url(&url).unwrap().settings().unwrap(), 61_184)
        };
        assert!(loses_recorder("recorder=debug"));
        assert!(
            !loses_recorder("") && !loses_recorder("recorder=debug&ring.dir=/run/app/logdrive")
        );
    }
}
