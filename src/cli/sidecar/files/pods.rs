//! Finds the pod of each followed file, and decides how long its lines wait for the pod's metadata.
//!
//! A log can appear before the API server's event for its pod. The lines of an unknown pod
//! therefore stay in their file for [`WAIT_TIME`], once per pod. The pod may have opted out, so
//! they also stay until the server has answered a new list without it. Other files are not delayed.
//!
//! An opt-out is saved with the checkpoints, and applies while the pod is unknown after a restart.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use logdrive::internals::cli::accounting::Moment;

use crate::sidecar::files::table::{Generation, Table};
use crate::sidecar::files::{pod, symlinks};
use crate::sidecar::kubernetes::{PodCache, PodKey, PodMetadata, Refresh};

const WAIT_TIME: Duration = Duration::from_secs(5);
/// If a pod is unknown for this long, the watch may be dead, so the pods are listed again.
const REFRESH_DELAY: Duration = Duration::from_secs(1);

pub(super) enum Lookup {
    /// The file is no pod's log, or pod metadata is disabled.
    NoPod,
    Found(Arc<PodMetadata>),
    /// The metadata may still arrive.
    Pending,
    /// The API server does not know the pod.
    Missing,
}

/// How long the lines of an unknown pod wait.
#[derive(Clone, Copy)]
pub(super) enum Patience {
    Usual,
    /// Only for the server's answer, because no later run may be able to read them.
    Short,
}

pub(super) struct FilePods {
    /// By checkpoint number. A key is kept, because the symlinks that give it vanish with the pod.
    keys: HashMap<u32, Option<PodKey>>,
    waits: HashMap<PodKey, Wait>,
    /// The generations with lower checkpoint numbers were found by earlier runs.
    first_own_number: u32,
}

struct Wait {
    since: Moment,
    refresh: Option<Refresh>,
}

impl FilePods {
    pub(super) fn new(table: &Table) -> Self {
        Self { keys: HashMap::new(), waits: HashMap::new(), first_own_number: table.next_number() }
    }

    /// Takes over the result of a scan, and lets `cache` forget the pods that have no files left.
    pub(super) fn update(&mut self, table: &Table, cache: &PodCache, now: Moment) {
        if !cache.is_enabled() {
            self.keys.clear();
            self.waits.clear();
            return;
        }

        self.keys.retain(|number, _| table.get(*number).is_some_and(Generation::is_followed));
        for known in table.iter().filter(|known| known.is_followed()) {
            let Some(location) = &known.location else { continue };
            let path = &known.saved.path;
            let find = || pod::key(path, &symlinks::follow(path, location));
            self.keys.entry(known.saved.number).or_insert_with(find);
        }

        let used: HashSet<&PodKey> = self.keys.values().flatten().collect();
        self.waits.retain(|key, _| used.contains(key));
        cache.evict(|key| used.contains(key), now);
    }

    /// Marks the files of the pods that have opted out, and no others.
    pub(super) fn save_opt_outs(&self, table: &mut Table, cache: &PodCache) {
        let key_of = |known: &Generation| self.keys.get(&known.saved.number)?.as_ref();
        let marked = table.iter().filter(|known| known.is_followed() && known.saved.is_excluded);
        let saved: HashSet<PodKey> = marked
            .filter_map(|known| key_of(known).cloned().or_else(|| pod::key(&known.saved.path, &[])))
            .collect();
        let has_opted_out =
            |key: &PodKey| cache.get(key).map_or(saved.contains(key), |pod| pod.is_excluded);

        let present = table.iter().filter(|known| known.is_followed() && known.location.is_some());
        let outdated = present
            .filter(|known| key_of(known).is_some_and(has_opted_out) != known.saved.is_excluded);
        for number in Vec::from_iter(outdated.map(|known| known.saved.number)) {
            table.update(number, |known| known.saved.is_excluded = !known.saved.is_excluded);
        }
    }

    /// Returns whether the unknown pod of generation `number` was deleted while no sidecar ran, as
    /// the previous sidecar is in each rollout. The kubelet removes its log only later.
    pub(super) fn was_deleted(&self, number: u32, cache: &PodCache) -> bool {
        // A node has at least the sidecar's pod, unless its name is wrong.
        number < self.first_own_number && cache.is_watching() && !cache.is_empty()
    }

    /// Looks up the pod of generation `number`, which is about to be read.
    pub(super) fn look_up(
        &mut self,
        number: u32,
        cache: &PodCache,
        patience: Patience,
        now: Moment,
    ) -> Lookup {
        let Some(Some(key)) = self.keys.get(&number) else { return Lookup::NoPod };
        if let Some(metadata) = cache.get(key) {
            return Lookup::Found(metadata);
        }

        let (refresh_delay, wait_time) = match patience {
            Patience::Usual => (REFRESH_DELAY, WAIT_TIME),
            Patience::Short => (Duration::ZERO, Duration::ZERO),
        };
        let wait = self.waits.entry(key.clone()).or_insert(Wait { since: now, refresh: None });
        let waited = now.since(wait.since);
        if waited < refresh_delay {
            return Lookup::Pending;
        }

        let refresh = *wait.refresh.get_or_insert_with(|| cache.request_refresh());
        if waited < wait_time || !cache.has_finished(refresh) {
            return Lookup::Pending;
        }

        // The list may have arrived since the lookup above.
        cache.get(key).map_or(Lookup::Missing, Lookup::Found)
    }
}
