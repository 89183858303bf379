//! Keeps the cache current: lists the node's pods, and then watches them.
//!
//! A watch that ends, is throttled or loses its connection resumes at its last resource version.
//! After any other failure, such as 410 Gone, the pods are listed again, at that version or a later
//! one: a server with a stale cache could otherwise undo an opt-out. A connection can also die
//! silently. That shows as a watch without bookmarks, or earlier as the log of an unknown pod.

use std::error::Error;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use logdrive::internals::cli::time::Clock;
use tokio::runtime::{self, Runtime};
use tokio::time::{sleep, timeout};

use super::api::{ApiError, ApiServer, Event, Object};
use super::{Activity, Kubernetes, PodCache, PodMetadata};
use crate::service;

/// A watch is reopened after this long without an event. The server sends a bookmark every minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// The pause between two attempts, to which a random backoff is added.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(15);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);
/// The time limit of a list at shutdown, after which the watch's state is used.
const SHUTDOWN_LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// Watches in a thread of its own until it is dropped.
pub(crate) struct PodWatcher {
    config: Kubernetes,
    server: ApiServer,
    cache: Arc<PodCache>,
    runtime: Option<Runtime>,
}

impl PodWatcher {
    pub(crate) fn start(config: &Kubernetes, cache: Arc<PodCache>) -> Result<Self, Box<dyn Error>> {
        let server = ApiServer::new(config)?;
        let runtime = runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("logdrive-pods")
            .enable_all()
            .build()?;

        let task = Task {
            server: server.clone(),
            config: config.clone(),
            cache: cache.clone(),
            needs_list: true,
            retry_after: Duration::ZERO,
            failure: None,
        };
        runtime.spawn(task.run());
        Ok(Self { config: config.clone(), server, cache, runtime: Some(runtime) })
    }

    pub(crate) fn config(&self) -> &Kubernetes {
        &self.config
    }

    /// Asks the server which pods have not finished, and returns their activity. The cache keeps
    /// that answer, so this is only for a sidecar that stops.
    pub(crate) fn check_activity(&self) -> Activity {
        self.cache.set_listed_activity(self.list_activity());
        self.cache.activity()
    }

    /// Returns the grace period of the sidecar's pod, if the watch has shown its deletion.
    pub(crate) fn own_grace_period(&self) -> Option<Duration> {
        self.cache.own_grace_period()
    }

    fn list_activity(&self) -> Option<Activity> {
        // A server that is known to fail must not delay the stop.
        let runtime = self.runtime.as_ref().filter(|_| self.cache.is_watching())?;
        let version = self.cache.version();
        let request =
            async { timeout(SHUTDOWN_LIST_TIMEOUT, self.server.list_unfinished(&version)).await };
        let list = runtime.block_on(request).ok()?.ok()?;

        let activities = list.items.iter().flatten().map(|pod| pod.metadata.activity());
        Some(activities.max().unwrap_or_default())
    }
}

impl Drop for PodWatcher {
    fn drop(&mut self) {
        // Dropping the runtime would wait for a DNS lookup.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

struct Task {
    server: ApiServer,
    config: Kubernetes,
    cache: Arc<PodCache>,
    needs_list: bool,
    /// The delay that the last response has asked for.
    retry_after: Duration,
    /// The failure that was last logged, until a watch starts.
    failure: Option<String>,
}

impl Task {
    async fn run(mut self) {
        let clock = Clock::start();
        let cache = self.cache.clone();
        let mut backoff = Duration::ZERO;
        loop {
            let started_at = clock.moment();
            // A refresh must not cancel a list, or a slow one might never finish.
            let listed = self.list_if_needed().await;
            let attempt = async {
                let result = match listed {
                    Ok(()) => self.watch().await,
                    Err(error) => Err(error),
                };
                if let Err(error) = result {
                    self.fail(&error);
                }

                if clock.moment().since(started_at) >= BACKOFF_MAX {
                    backoff = Duration::ZERO;
                }
                backoff = (2 * backoff).clamp(PAUSE_MIN, BACKOFF_MAX);
                sleep(backoff.mul_f64(fastrand::Rng::with_seed(clock.wall_nanos()).f64())).await;
            };

            tokio::select! {
                biased;
                () = attempt => {}
                () = cache.refresh_requested() => self.needs_list = true,
            }
            // A refresh does not shorten this.
            sleep(mem::take(&mut self.retry_after).max(PAUSE_MIN)).await;
        }
    }

    async fn list_if_needed(&mut self) -> Result<(), ApiError> {
        if !self.needs_list {
            return Ok(());
        }

        let refresh = self.cache.begin_refresh();
        let listed = self.server.list(&self.cache.version()).await;
        // The version has expired, or the server has not reached it, as after a restore of etcd.
        if let Err(ApiError::Status {
            code: StatusCode::GONE | StatusCode::GATEWAY_TIMEOUT, ..
        }) = listed
        {
            self.cache.set_version(String::new());
        }
        let list = listed?;

        self.cache.mark_all_deleted();
        for pod in list.items.iter().flatten() {
            self.store(pod, false);
        }
        self.cache.set_version(list.metadata.resource_version);
        self.cache.finish_refresh(refresh);
        self.needs_list = false;
        Ok(())
    }

    async fn watch(&mut self) -> Result<(), ApiError> {
        let mut response = self.server.watch(&self.cache.version()).await?;
        if !self.cache.is_watching() {
            service::info(&format!("watching the pods of node {}", self.config.node()));
        }
        self.cache.set_watching(true);
        self.failure = None;

        while let Ok(event) = timeout(IDLE_TIMEOUT, response.next_event()).await {
            let Some(event) = event? else { break };
            self.apply(event)?;
        }
        Ok(())
    }

    fn apply(&mut self, event: Event) -> Result<(), ApiError> {
        let is_deleted = matches!(event, Event::Deleted(_));
        let object = match event {
            Event::Added(pod) | Event::Modified(pod) | Event::Deleted(pod) => {
                self.store(&pod, is_deleted);
                pod
            }
            Event::Bookmark(object) => object,
            Event::Error { code, details } => {
                let code = code.try_into().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                let seconds = details.unwrap_or_default().retry_after_seconds;
                return Err(ApiError::Status { code, retry_after: Duration::from_secs(seconds) });
            }
        };
        self.cache.set_version(object.metadata.resource_version);
        Ok(())
    }

    fn store(&self, pod: &Object, is_deleted: bool) {
        let metadata = PodMetadata::new(&pod.metadata, &self.config);
        self.cache.insert(pod.metadata.key(), metadata, is_deleted);
    }

    fn fail(&mut self, error: &ApiError) {
        if let ApiError::Status { code, retry_after } = error {
            self.retry_after = RETRY_AFTER_MAX.min(*retry_after);
            self.needs_list |= *code != StatusCode::TOO_MANY_REQUESTS;
        } else if !matches!(error, ApiError::Io(_) | ApiError::Http(_) | ApiError::Timeout(_)) {
            self.needs_list = true;
        }

        // Resource versions expire in normal operation.
        if matches!(error, ApiError::Status { code: StatusCode::GONE, .. }) {
            return;
        }

        self.cache.set_watching(false);
        let cause = error.to_string();
        if self.failure.as_ref() != Some(&cause) {
            service::warn(&format!(
                "cannot watch pods at {}, so the logs of unknown pods (all, after a start) \
                 wait: {cause}",
                self.server.address()
            ));
        }
        self.failure = Some(cause);
    }
}
