//! The thread that turns the program's output and its end into records, and delivers them.

use std::error::Error;
use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::time::Duration;

use logdrive::internals::cli::client::{
    AdapterApi, ClientExt, EXTENDED_END, Start, UnfinishedRecords,
};
use logdrive::internals::cli::config::ConfigExt;
use logdrive::internals::cli::record::{Structured, Value};
use logdrive::internals::cli::slots::{advice, survey};
use logdrive::internals::cli::sys::thread;
use logdrive::internals::cli::time::Clock;
use logdrive::{Client, Config};

use super::ending::Ending;
use super::events::{Event, Events};
use super::gate::Gate;
use super::output::Output;
use super::queue::{Item, Queue};
use super::tail::Tail;
use super::{is_process_one, warn, warn_of_no_logging};
use crate::parser::Format;
use crate::parser::filter::Kind;
use crate::parser::pipe::PipeParser;
use crate::shared::orphans::{OrphanRecovery, Outputs};
use crate::shared::{client_kind, orphans};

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
    pub(super) fn start(&self, queue: Arc<Queue>, gate: Option<Gate>, events: &mut Events) {
        let logger = self.clone();
        let queue = CloseOnDrop(queue);
        let ended = events.on_drop(Event::LoggerEnded);
        events.is_logging = true;

        let started = thread::start("logdrive-log", move || {
            let (_ended, queue) = (ended, queue);
            if let Err(error) = logger.run(&queue.0, gate) {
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
        logger.start(queue.clone(), None, events);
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

    fn run(&self, queue: &Queue, gate: Option<Gate>) -> Result<(), Box<dyn Error>> {
        if let Some(gate) = &gate {
            gate.await_fork();
        }

        let settings = self.config.settings()?;
        let text_bytes_max = settings.part_bytes_max() - ATTRIBUTES_BYTES;

        // A panic must not close the client, which would state that the run has all lines.
        let client = ManuallyDrop::new(Client::start_as(&self.config, Start::NowAwaitingSecrets)?);
        // A verifier thus knows of the run even if the program prints nothing.
        AdapterApi::of(&client).levels().start_threads();

        let unfinished = UnfinishedRecords::begin(&client);
        drop(gate);

        let output = Output::new(&client);
        let parsers = self.parsers(&client, text_bytes_max);
        let mut tails = Vec::new();
        if self.sends_all_lines() {
            output.report_program_level();
        } else {
            tails.extend(self.streams.iter().map(|stream| Tail::new(stream, text_bytes_max)));
        }

        let (ending, filtered) = self.read(queue, parsers, &mut tails, &output, &unfinished);
        self.send_ending(&client, &output, &ending, tails, filtered);
        unfinished.end();

        let client = ManuallyDrop::into_inner(client);
        let close = || client.close_default().is_ok();
        self.deliver(&settings.client.name, close)
    }

    /// If not, the last record has the end of the output after a failure.
    fn sends_all_lines(&self) -> bool {
        self.format.as_ref().is_some_and(|format| format.filter.kind == Kind::Any)
    }

    /// Returns one for each stream, or none with `--exit-only`.
    fn parsers(&self, client: &Client, text_bytes_max: usize) -> Vec<PipeParser> {
        let Some(format) = &self.format else { return Vec::new() };
        let options = AdapterApi::of(client).options();
        let sensitive = options.sensitive.clone();
        let format = Format { sends_types: options.sends_types, sensitive, ..format.clone() };
        let parser = |&stream| PipeParser::new(stream, format.clone(), text_bytes_max);
        self.streams.iter().map(parser).collect()
    }

    /// Passes the output to the `parsers` and the `tails`, until the program has ended. Also
    /// returns the number of records that the parsers have left out.
    fn read(
        &self,
        queue: &Queue,
        mut parsers: Vec<PipeParser>,
        tails: &mut [Tail],
        output: &Output<'_>,
        unfinished: &UnfinishedRecords<'_>,
    ) -> (Ending, u64) {
        let emit = &|severity, body: Structured<'_>| {
            unfinished.clear();
            output.send_printed(severity, body);
        };

        let ending = loop {
            let item = queue.try_pop().or_else(|| {
                store_unfinished(output, &mut parsers, unfinished);
                queue.pop(parsers.iter().filter_map(PipeParser::deadline).min())
            });

            // Timeouts follow the times of the reads, so that a backlog splits no stack trace.
            let now = match item {
                Some(Item::Chunk(chunk)) => {
                    if let Some(tail) = tails.get_mut(chunk.pipe) {
                        tail.feed(&chunk.bytes);
                    }
                    if let Some(parser) = parsers.get_mut(chunk.pipe) {
                        unfinished.set_busy_since(chunk.read.wall);
                        parser.feed(&chunk.bytes, chunk.read, emit);
                    }
                    chunk.read.moment
                }
                Some(Item::End(ending)) => break ending,
                None => self.clock.moment(),
            };

            for parser in &mut parsers {
                parser.expire(now, emit);
            }
        };

        let counts = parsers.into_iter().map(|parser| parser.finish(self.clock.moment(), emit));
        (ending, counts.sum())
    }

    fn send_ending(
        &self,
        client: &Client,
        output: &Output<'_>,
        ending: &Ending,
        tails: Vec<Tail>,
        filtered: u64,
    ) {
        let mut attributes = ending.attributes();
        if filtered > 0 && self.sends_all_lines() {
            attributes.push("filtered_records", Value::Unsigned(filtered));
        }
        if ending.is_failure() {
            let sensitive = AdapterApi::of(client).options().sensitive.as_ref();
            for tail in tails {
                tail.add_to(&mut attributes, sensitive);
            }
        }

        let message = ending.message(&self.program);
        let time = Some(self.clock.wall_nanos());
        let body = Structured { fields: attributes.fields(), time, text: message.as_bytes() };
        output.send(ending.severity(), body);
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
    output: &Output<'_>,
    parsers: &mut [PipeParser],
    unfinished: &UnfinishedRecords<'_>,
) {
    let add = &|severity, body: Structured<'_>| {
        output.preview(severity, body, |route, body| unfinished.add(route, body));
    };

    for parser in parsers {
        if (1..=UnfinishedRecords::BYTES_MAX).contains(&parser.pending_bytes()) {
            parser.peek(add);
        }
    }
    unfinished.store();
}
