//! One destination of the sidecar: its client and the sources that feed it.

use std::error::Error;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use logdrive::config::SpoolFull;
use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::client::ClientExt;
use logdrive::internals::cli::config::{ConfigExt, Settings, StoredUrl};
use logdrive::internals::cli::slots::{SlotDirs, SourcesDir, volume};
use logdrive::internals::cli::stats::{Monitor, Notice, OTHER_DESTINATION, ProblemKind};
use logdrive::internals::cli::time::Clock;
use logdrive::receiver::Sync as SpoolSync;
use logdrive::{Client, Event, WarningKind};

use super::events;
use super::setup::{ClientSetup, Destination};
use super::stranded::{StrandedSpool, StrandedSpools};
use super::view::PipelineView;
use crate::service;
use crate::shared::client_kind::ClientKind;
use crate::shared::summary::Summary;
use crate::shared::target::warn_once;
use crate::sidecar::admission::{Queue, RecordLimits, Source};
use crate::sidecar::files::{Control, Files};
use crate::sidecar::journal::JournalSource;
use crate::sidecar::kubernetes::{Kubernetes, PodWatcher};
use crate::sidecar::listen::{Listen, Listeners, SocketPool};

/// The maximum number of events queued for the main loop. Further ones are logged immediately, with
/// less detail.
const EVENTS_MAX: usize = 256;
/// How long files are still read at shutdown, without `--drain-on-exit`.
const FINISH_TIMEOUT: Duration = Duration::from_secs(1);
const FINISH_POLL: Duration = Duration::from_millis(10);

pub(super) struct Pipeline {
    /// The destination's name in the configuration file, or empty for the default destination.
    pub name: String,
    pub setup: ClientSetup,
    pub checkpoint_dir: PathBuf,
    client: Client,
    events: mpsc::Receiver<Event>,
    spool_dir: Option<PathBuf>,
    url: Option<StoredUrl>,
    limits: RecordLimits,
    pub close_deadline: Duration,
    clock: Clock,
    started_at: Moment,
    files: Arc<Control>,
    has_files: bool,
    pub pod_watcher: Option<PodWatcher>,
    queue: Arc<Queue>,
    listeners: Listeners,
    journal: Option<JournalSource>,
    monitor: Monitor,
    stranded: Arc<StrandedSpools>,
}

/// Returns the directory that a pipeline with `settings` locks for its checkpoints.
pub(super) fn checkpoint_dir(settings: &Settings) -> PathBuf {
    SourcesDir::below(&SlotDirs::of(settings)).path()
}

impl Pipeline {
    pub(crate) fn start(
        name: String,
        destination: &Destination,
        sockets: Arc<SocketPool>,
    ) -> Result<Self, Box<dyn Error>> {
        let mut config = destination.client.config()?;
        if let Some(kubernetes) = &destination.kubernetes {
            ClientKind::NodeSidecar { node: kubernetes.node() }.apply_to(&mut config);
        }
        let settings = config.settings()?;

        let is_durable = settings.spool.sync == SpoolSync::Batch;
        // Without syncing, a power failure can leave the checkpoints ahead of the spool.
        if is_durable && destination.listeners.is_empty() {
            ClientKind::DurableSidecar.apply_to(&mut config);
        }

        let (source, files) = Files::new(settings.part_bytes_max(), is_durable);
        let (queue, queue_source) = Queue::new(is_durable);

        let (sender, events) = mpsc::sync_channel(EVENTS_MAX);
        let shared = queue.clone();
        // With `drop_oldest`, a full spool still accepts records.
        let pauses = settings.spool.full != SpoolFull::DropOldest;
        config.on_event(move |event| {
            if let Event::SpoolFull | Event::SpoolHasRoom = event {
                shared.set_spool_full(pauses && *event == Event::SpoolFull);
            }
            if sender.try_send(event.clone()).is_err() {
                events::log(event, None);
            }
        });

        let client = Client::start_with(&config, vec![queue_source, Box::new(source)])?;
        let clock = Clock::start();
        let limits = RecordLimits::of(&settings);
        let mut pipeline = Self {
            name,
            setup: destination.client.clone(),
            checkpoint_dir: checkpoint_dir(&settings),
            listeners: Listeners::new(client.clone(), queue.clone(), limits, sockets),
            client,
            events,
            spool_dir: settings.spool.dir.clone(),
            url: settings.service.member(&settings.client.name).map(|it| it.url.clone()),
            limits,
            close_deadline: settings.client.close_deadline,
            started_at: clock.moment(),
            clock,
            files,
            has_files: false,
            pod_watcher: None,
            queue,
            journal: None,
            monitor: Monitor::new(volume::risk(&SlotDirs::of(&settings))),
            stranded: Arc::default(),
        };

        if let Err(error) = pipeline.configure(destination) {
            pipeline.stop(false);
            return Err(error);
        }
        Ok(pipeline)
    }

    /// Starts, changes and stops sources to match `destination`.
    pub(crate) fn configure(&mut self, destination: &Destination) -> Result<(), Box<dyn Error>> {
        // Before the rules, so that no line is read without its metadata.
        self.watch_pods(destination.kubernetes.as_ref())?;
        let rules = destination.files.iter().map(|tail| tail.rules(Some(&self.client)));
        self.files.set_rules(rules.collect::<Result<Vec<_>, _>>()?.concat());
        self.has_files = !destination.files.is_empty();

        if self.journal.as_ref().map(JournalSource::config) != destination.journal.as_ref() {
            self.journal = None;
            if let Some(journal) = &destination.journal {
                let policy = journal.policy(&self.client, self.limits)?;
                let source = Source::new("journal".to_owned(), policy, self.queue.clone());
                self.journal = Some(JournalSource::start(journal.clone(), source)?);
            }
        }

        self.listeners.configure(&destination.listeners)
    }

    fn watch_pods(&mut self, config: Option<&Kubernetes>) -> Result<(), Box<dyn Error>> {
        if self.pod_watcher.as_ref().map(PodWatcher::config) == config {
            return Ok(());
        }
        self.pod_watcher = None;
        self.files.pods.set_node(config.map(Kubernetes::node));
        if let Some(config) = config {
            self.pod_watcher = Some(PodWatcher::start(config, self.files.pods.clone())?);
        }
        Ok(())
    }

    /// Stops the listeners that `destination` does not have.
    pub(crate) fn release_addresses(&mut self, destination: &Destination) {
        self.listeners.stop_all_except(&destination.listeners);
    }

    /// Returns the listeners that could not bind their address yet.
    pub(crate) fn unbound_listeners(&self) -> impl Iterator<Item = &Listen> {
        self.listeners.unbound()
    }

    pub(crate) fn view(&self) -> PipelineView {
        PipelineView {
            name: self.name.clone(),
            client: self.client.clone(),
            files: self.files.clone(),
            has_files: self.has_files,
            stranded: self.stranded.clone(),
            sources: self
                .listeners
                .sources()
                .chain(self.journal.iter().map(JournalSource::source))
                .collect(),
        }
    }

    /// Logs and counts what has happened since the last call.
    pub(crate) fn poll(&mut self) {
        for event in self.events.try_iter() {
            self.handle_event(&event);
        }
        for text in self.files.take_starts() {
            service::info(&text);
        }
        for text in self.files.take_warnings() {
            service::warn(&text);
        }

        let loss = self.files.take_losses();
        self.queue.count_lost_files(loss.records, loss.bytes);
        self.check_health();
    }

    fn handle_event(&self, event: &Event) {
        if let Event::OrphanSkipped { instance, reason: OTHER_DESTINATION } = event
            && let Some(root) = &self.spool_dir
            && let Some(spool) = StrandedSpool::read(root, *instance, self.url.as_ref())
        {
            service::warn(&spool.problem.message);
            self.stranded.add(spool);
        } else {
            events::log(event, Some(&self.client.stats()));
        }
    }

    /// Publishes the state of the sources, and logs delays that no event reports.
    fn check_health(&mut self) {
        let view = self.view();
        self.queue.set_failed_source(view.sources.iter().any(|it| it.problem().is_some()));
        if let Some(telemetry) = self.client.telemetry() {
            telemetry.set_failed_sources(view.failed_sources());
        }

        let health = self.client.main_health();
        if let Some(warning) = health.notices.get(&Notice::OldRecords) {
            warn_once(warning);
        }

        if health.problems.iter().any(|problem| problem.kind == ProblemKind::Offline) {
            return;
        }
        for warning in self.monitor.check_delivery(&health, self.clock.moment()) {
            let log =
                if warning.kind == WarningKind::Resumed { service::info } else { service::warn };
            log(&warning.message);
        }
    }

    /// Gives the followed files a limited time to be read to their end, then stops reading.
    /// `drains` is the `--drain-on-exit` flag. Returns false if it is set and some input was not
    /// read, or if the stop itself loses lines.
    fn finish_files(&self, drains: bool) -> bool {
        let timeout = if drains { self.close_deadline } else { FINISH_TIMEOUT };
        let deadline = self.clock.moment().after(timeout);
        let is_finished = || !self.has_files || self.files.is_finished();

        self.files.finish(drains);
        while !is_finished() && self.clock.moment() < deadline {
            thread::sleep(FINISH_POLL);
        }
        let is_cut_short = !is_finished();
        self.files.stop();

        // The source's last losses must be counted before the client closes.
        let deadline = self.clock.moment().after(FINISH_TIMEOUT);
        while is_cut_short && self.files.unresolved().is_none() && self.clock.moment() < deadline {
            thread::sleep(FINISH_POLL);
        }
        let unresolved = self.files.unresolved().unwrap_or_default();
        if !drains {
            return unresolved.lost == 0;
        }

        if is_cut_short {
            let bytes = self.files.unread().bytes;
            let advice = match unresolved.kept + unresolved.lost {
                0 => "check the destination or raise close.deadline",
                _ => "the logs of unknown pods wait for the API server",
            };
            service::error(&format!(
                "cannot drain the files within {timeout:?}: about {bytes} bytes are unread; {advice}"
            ));
        }
        let loss = self.describe_lost_files();
        if let Some(problem) = self.files.problem().or(loss) {
            service::error(&format!("cannot drain the files: {problem}"));
            return false;
        }
        !is_cut_short
    }

    /// Describes the files that this run could not read to their end, if there are any.
    fn describe_lost_files(&self) -> Option<String> {
        let metrics = self.files.metrics();
        if metrics.lost_files + metrics.vanished_files == 0 {
            return None;
        }
        Some(match metrics.lost_bytes {
            0 => "a file was deleted or damaged, and may have had unread lines".to_owned(),
            bytes => format!("at least {bytes} bytes were lost before they were read"),
        })
    }

    /// Stops the sources, closes the client and logs a summary. Returns whether all records were
    /// delivered and, with `drains` (`--drain-on-exit`), all files were read to their end.
    pub(crate) fn stop(mut self, drains: bool) -> bool {
        let is_read = self.finish_files(drains);
        self.journal = None;
        self.listeners.stop();
        self.poll();

        let is_delivered = self.client.clone().close(self.close_deadline).is_ok();
        self.poll();
        let uncommitted = self.queue.close();

        let seconds = self.clock.moment().since(self.started_at).as_secs_f64();
        let health = self.client.main_health();
        let mut summary = Summary::of(&health.stats, health.losses, seconds);
        summary.stored = summary.stored.saturating_sub(uncommitted);
        let log = if is_delivered { service::info } else { service::warn };
        match self.name.as_str() {
            "" => log(&summary.text()),
            name => log(&format!("{name}: {}", summary.text())),
        }
        is_read && is_delivered
    }
}
