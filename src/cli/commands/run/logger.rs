//! The thread that turns the program's output and its end into records, and delivers them.

use std::error::Error;
use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::time::Duration;

use logdrive::internals::cli::client::{
    AdapterApi, Call, ClientExt, EXTENDED_END, Route, Start, UnfinishedRecords,
};
use logdrive::internals::cli::config::ConfigExt;
use logdrive::internals::cli::record::{Structured, Tag};
use logdrive::internals::cli::slots::{advice, survey};
use logdrive::internals::cli::sys::thread;
use logdrive::internals::cli::time::Clock;
use logdrive::{Client, Config, Severity};

use super::ending::Ending;
use super::events::{Event, Events};
use super::queue::{Item, Queue};
use super::tail::Tail;
use super::{is_process_one, warn, warn_of_no_logging};
use crate::shared::orphans::{OrphanRecovery, Outputs};
use crate::shared::{client_kind, orphans};
use crate::sidecar::files::parse::Format;
use crate::sidecar::files::pipe::PipeParser;

/// The part of `record.bytes_max` that is left for the time and the attributes `stream` and `part`.
const ATTRIBUTES_BYTES: usize = 128;
/// The time beyond the longest close after which the logger counts as stuck, as on a hung disk.
const LOGGER_GRACE: Duration = Duration::from_secs(3);
/// Limits `close.deadline` for a corrected last record, so that an outage does not cost it twice.
const RESEND_DEADLINE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Logger {
    pub(super) config: Config,
    /// `None` with `--exit-only`.
    pub(super) format: Option<Format>,
    /// The attribute `stream` of each pipe.
    pub(super) streams: Vec<&'static str>,
    /// The program's file name.
    pub(super) program: String,
    pub(super) clock: Clock,
}

/// Keeps the copiers from waiting for a logger that has ended, even by a panic.
struct CloseOnDrop(Arc<Queue>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Logger {
    pub(super) fn start(&self, queue: Arc<Queue>, events: &mut Events) {
        let logger = self.clone();
        let queue = CloseOnDrop(queue);
        let ended = events.on_drop(Event::LoggerEnded);
        events.is_logging = true;

        let started = thread::start("logdrive-log", move || {
            let (_ended, queue) = (ended, queue);
            if let Err(error) = logger.run(&queue.0) {
                warn_of_no_logging(&error);
            }
        });
        if let Err(error) = started {
            warn_of_no_logging(&error);
        }
    }

    /// Has the thread send the last record, and waits until it has delivered all.
    pub(super) fn finish(&self, queue: &Queue, ending: &Ending, events: &mut Events) {
        queue.end(ending.clone());

        let timeout = self.close_deadline().max(self.extended_wait()) + LOGGER_GRACE;
        events.wait_while(Some(timeout), |events| events.is_logging);
        if events.is_logging {
            warn(&format!("records may be lost: logging has not finished within {timeout:?}"));
        }
    }

    /// Sends a corrected last record after [`Logger::finish`], with another client.
    pub(super) fn resend(&self, ending: &Ending, events: &mut Events) {
        let mut logger = self.clone();
        let millis = self.close_deadline().min(RESEND_DEADLINE).as_millis();
        let _valid = logger.config.set("close.deadline", &format!("{millis}ms"));

        let queue = Arc::new(Queue::new(self.clock));
        logger.start(queue.clone(), events);
        logger.finish(&queue, ending, events);
    }

    fn close_deadline(&self) -> Duration {
        self.config.settings().map_or(Duration::ZERO, |it| it.client.close_deadline)
    }

    /// Returns for how long a server that keeps acknowledging is awaited.
    fn extended_wait(&self) -> Duration {
        let is_fixed = self.config.settings().is_ok_and(|it| it.client.is_close_deadline_set.0);
        if is_fixed { Duration::ZERO } else { EXTENDED_END }
    }

    fn run(&self, queue: &Queue) -> Result<(), Box<dyn Error>> {
        let settings = self.config.settings()?;
        let text_bytes_max = settings.part_bytes_max() - ATTRIBUTES_BYTES;

        // A panic must not close the client, which would state that the run has all lines.
        let client = ManuallyDrop::new(Client::start_as(&self.config, Start::NowAwaitingSecrets)?);
        // A verifier thus knows of the run even if the program prints nothing.
        AdapterApi::of(&client).levels().start_threads();

        let unfinished = UnfinishedRecords::begin(&client);
        let (ending, tails) = match &self.format {
            Some(format) => {
                let parsers = self.parsers(&client, format, text_bytes_max);
                (self.send_lines(&client, queue, parsers, &unfinished), Vec::new())
            }
            None => self.keep_tails(queue, text_bytes_max),
        };
        self.send_ending(&client, &ending, tails);
        unfinished.end();

        let client = ManuallyDrop::into_inner(client);
        let close = || client.close_default().is_ok();
        self.deliver(&settings.client.name, close)
    }

    fn parsers(&self, client: &Client, format: &Format, text_bytes_max: usize) -> Vec<PipeParser> {
        let options = AdapterApi::of(client).options();
        let sensitive = options.sensitive.clone();
        let format = Format { sends_types: options.sends_types, sensitive, ..format.clone() };
        let parser = |&stream| PipeParser::new(stream, format.clone(), text_bytes_max);
        self.streams.iter().map(parser).collect()
    }

    fn send_lines(
        &self,
        client: &Client,
        queue: &Queue,
        mut parsers: Vec<PipeParser>,
        unfinished: &UnfinishedRecords<'_>,
    ) -> Ending {
        let emit = &|severity, body: Structured<'_>| {
            unfinished.clear();
            send(client, severity, body);
        };

        let ending = loop {
            let item = queue.try_pop().or_else(|| {
                store_unfinished(client, &mut parsers, unfinished);
                queue.pop(parsers.iter().filter_map(PipeParser::deadline).min())
            });

            // Timeouts follow the times of the reads, so that a backlog splits no stack trace.
            let now = match item {
                Some(Item::Chunk(chunk)) => {
                    unfinished.set_busy_since(chunk.read.wall);
                    parsers[chunk.pipe].feed(&chunk.bytes, chunk.read, emit);
                    chunk.read.moment
                }
                Some(Item::End(ending)) => break ending,
                None => self.clock.moment(),
            };

            for parser in &mut parsers {
                parser.expire(now, emit);
            }
        };

        for parser in parsers {
            parser.finish(self.clock.moment(), emit);
        }
        ending
    }

    fn keep_tails(&self, queue: &Queue, text_bytes_max: usize) -> (Ending, Vec<Tail>) {
        let mut tails = Vec::from_iter(self.streams.iter().map(|it| Tail::new(it, text_bytes_max)));
        loop {
            match queue.pop(None) {
                Some(Item::Chunk(chunk)) => tails[chunk.pipe].feed(&chunk.bytes),
                Some(Item::End(ending)) => return (ending, tails),
                None => {}
            }
        }
    }

    fn send_ending(&self, client: &Client, ending: &Ending, tails: Vec<Tail>) {
        let mut attributes = ending.attributes();
        if ending.is_failure() {
            let sensitive = AdapterApi::of(client).options().sensitive.as_ref();
            for tail in tails {
                tail.add_to(&mut attributes, sensitive);
            }
        }

        let message = ending.message(&self.program);
        let time = Some(self.clock.wall_nanos());
        let body = Structured { fields: attributes.fields(), time, text: message.as_bytes() };
        send(client, ending.severity(), body);
    }

    /// Calls `close`, delivers what the program's own clients have left, and warns of the rest.
    fn deliver(&self, name: &str, close: impl FnOnce() -> bool) -> Result<(), Box<dyn Error>> {
        let mut config = self.config.clone();
        let _given_at_opening = client_kind::for_command(&mut config)?;

        // On a host, other names belong to other programs.
        let outputs = Outputs::of([config], (!is_process_one()).then_some(name));
        let is_delivered = OrphanRecovery::new(warn).drain(&outputs, self.extended_wait(), close);

        // The client has warned of those with its own name.
        for slot in outputs.undelivered().iter().filter(|it| is_delivered || it.service() != name) {
            let (message, _has_records) = orphans::describe_undelivered(slot);
            warn(&message);
        }
        for slot in outputs.of_other_destinations().iter().filter(|it| it.service() != name) {
            warn(&orphans::describe_other_destination(slot, "`logdrive run`"));
        }
        for (group, message) in advice::of_other_users(&outputs.of_other_users()) {
            if survey::claim_warning_of_other_user(&group) {
                warn(&message);
            }
        }
        Ok(())
    }
}

/// Keeps the records that wait for more lines where they survive a kill. That parses them a second
/// time, so it is done only when there is no other work.
fn store_unfinished(
    client: &Client,
    parsers: &mut [PipeParser],
    unfinished: &UnfinishedRecords<'_>,
) {
    let add = &|severity, body: Structured<'_>| {
        if let Some(route) = route(client, severity) {
            unfinished.add(route, body);
        }
    };

    for parser in parsers {
        if (1..=UnfinishedRecords::BYTES_MAX).contains(&parser.pending_bytes()) {
            parser.peek(add);
        }
    }
    unfinished.store();
}

/// By default, this waits for room in the rings during a burst, but not in an outage.
fn send(client: &Client, severity: Severity, body: Structured<'_>) {
    if let Some(route) = route(client, severity) {
        let adapter = AdapterApi::of(client);
        let _counted_and_reported = adapter.write_message(route, None, body, Tag::default());
    }
}

#[inline]
fn route(client: &Client, severity: Severity) -> Option<Route> {
    if !client.is_enabled(severity) {
        return None;
    }
    AdapterApi::of(client).route(severity, Call::default())
}
