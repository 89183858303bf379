//! The pods that the watcher has seen, kept until their files are read.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::sys::Mutex;
use tokio::sync::Notify;

use super::{Activity, PodKey, PodMetadata};

/// Further pods get no metadata.
const PODS_MAX: usize = 10_000;
/// How long a deleted pod without files is kept, because a directory scan may still find some.
const UNUSED_TIME: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct PodCache {
    state: Mutex<State>,
    refreshes: Mutex<Refreshes>,
    refresh: Notify,
}

/// The number of a request to list the pods again.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Refresh(u64);

#[derive(Default)]
struct Refreshes {
    requested: Refresh,
    finished: Refresh,
}

#[derive(Default)]
struct State {
    fallback: Option<Arc<PodMetadata>>,
    pods: HashMap<PodKey, Entry>,
    /// The resource version that `pods` has reached. It outlasts a watcher.
    version: Option<String>,
    is_watching: bool,
    /// The activity of the unfinished pods, if the last attempt to list those has succeeded.
    listed_activity: Option<Activity>,
}

struct Entry {
    metadata: Arc<PodMetadata>,
    is_deleted: bool,
    unused_since: Option<Moment>,
}

impl PodCache {
    /// Enables pod metadata for `node`, or disables it.
    pub(crate) fn set_node(&self, node: Option<&str>) {
        let mut state = self.state.lock();
        match node {
            Some(node) => state.fallback = Some(Arc::new(PodMetadata::of_node(node))),
            None => *state = State::default(),
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.state.lock().fallback.is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state.lock().pods.is_empty()
    }

    pub(crate) fn get(&self, key: &PodKey) -> Option<Arc<PodMetadata>> {
        self.state.lock().pods.get(key).map(|entry| entry.metadata.clone())
    }

    /// Returns the metadata for an unknown pod.
    pub(crate) fn fallback(&self) -> Option<Arc<PodMetadata>> {
        self.state.lock().fallback.clone()
    }

    pub(crate) fn insert(&self, key: PodKey, metadata: PodMetadata, is_deleted: bool) {
        let pods = &mut self.state.lock().pods;
        if pods.len() < PODS_MAX || pods.contains_key(&key) {
            let metadata = Arc::new(metadata);
            pods.insert(key, Entry { metadata, is_deleted, unused_since: None });
        }
    }

    /// Returns the greatest activity of the node's pods.
    pub(crate) fn activity(&self) -> Activity {
        let state = self.state.lock();
        if let Some(activity) = state.listed_activity {
            return activity;
        }

        // The watch does not show which pods have finished. Without it, there may be unknown ones.
        let is_blind = state.fallback.is_some() && !state.is_watching;
        let unknown = if is_blind { Activity::Running } else { Activity::None };
        let present = state.pods.values().filter(|entry| !entry.is_deleted);
        present.map(|entry| entry.metadata.activity).fold(unknown, Activity::max)
    }

    pub(super) fn own_grace_period(&self) -> Option<Duration> {
        let state = self.state.lock();
        state.pods.values().filter_map(|entry| entry.metadata.own_grace_period).min()
    }

    pub(super) fn set_listed_activity(&self, activity: Option<Activity>) {
        self.state.lock().listed_activity = activity;
    }

    /// Prepares for a new list, which inserts the pods that still exist.
    pub(super) fn mark_all_deleted(&self) {
        for entry in self.state.lock().pods.values_mut() {
            entry.is_deleted = true;
        }
    }

    /// Forgets the deleted pods that have had no files for [`UNUSED_TIME`].
    pub(crate) fn evict(&self, has_files: impl Fn(&PodKey) -> bool, now: Moment) {
        self.state.lock().pods.retain(|key, entry| {
            let since = entry.unused_since.unwrap_or(now);
            entry.unused_since = (entry.is_deleted && !has_files(key)).then_some(since);
            entry.unused_since.is_none_or(|since| now.since(since) < UNUSED_TIME)
        });
    }

    pub(super) fn version(&self) -> String {
        // Version 0 is served from the server's cache. Without it, etcd may scan all pods.
        self.state.lock().version.clone().unwrap_or_else(|| "0".to_owned())
    }

    pub(super) fn set_version(&self, version: String) {
        self.state.lock().version = Some(version);
    }

    /// Asks the watcher to list the pods again.
    pub(crate) fn request_refresh(&self) -> Refresh {
        let mut refreshes = self.refreshes.lock();
        refreshes.requested.0 += 1;
        self.refresh.notify_one();
        refreshes.requested
    }

    /// Returns the latest request, which a list that begins now answers.
    pub(crate) fn begin_refresh(&self) -> Refresh {
        self.refreshes.lock().requested
    }

    /// Notes that the pods of that list are inserted.
    pub(crate) fn finish_refresh(&self, refresh: Refresh) {
        self.refreshes.lock().finished = refresh;
    }

    pub(crate) fn has_finished(&self, refresh: Refresh) -> bool {
        self.refreshes.lock().finished >= refresh
    }

    pub(super) async fn refresh_requested(&self) {
        self.refresh.notified().await;
    }

    pub(crate) fn is_watching(&self) -> bool {
        self.state.lock().is_watching
    }

    pub(super) fn set_watching(&self, is_watching: bool) {
        self.state.lock().is_watching = is_watching;
    }
}
