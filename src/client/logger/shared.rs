//! The state that all loggers of a client share, and their access to the calling thread's ring.

use std::time::Duration;

use crate::client::fork_chain::ForkChain;
use crate::client::logger::levels::Levels;
use crate::config::{RingFull, Template};
use crate::pipeline::control::{Controlled, Overrides};
use crate::primitives::error::Code;
use crate::primitives::ids::StreamId;
use crate::record::redact::Names;
use crate::record::volume::parse_rate;
use crate::record::{Record, Severity};
use crate::ring::{Producer, Refusal, Registry};
use crate::sys::cancel;

/// The polling interval of a call that waits under `ring.full=block`.
const BLOCK_POLL: Duration = Duration::from_micros(200);

/// The state that all loggers of a client share. Log calls read it without a lock.
///
/// `levels` is the first field, because the level check is inlined into every call site with its
/// offset, and the fast path reads only its first cache line.
#[repr(C, align(64))]
pub(crate) struct LoggerCore {
    pub(super) levels: Levels,
    /// Whether every record gets the thread's ID and name (the option `record.thread`).
    pub(super) sends_thread: bool,
    /// Whether a record carries the format string of its log call, as the attribute `template`.
    pub(super) sends_templates: bool,
    /// Whether the output keeps the types of attributes.
    pub(super) sends_types: bool,
    fork_chain: ForkChain,
    /// How long a call may wait for room. `None` under `ring.full=refuse`.
    block: Option<Duration>,
    pub(super) redacted: Option<Names>,
}

impl LoggerCore {
    pub(crate) fn new(fork_chain: ForkChain) -> Self {
        let settings = fork_chain.settings();
        let ring = &settings.ring;
        let block = (ring.full == RingFull::Block).then_some(ring.full_deadline);
        let sends_templates = settings.batch.template != Template::None;
        let (sends_types, sends_thread) = (settings.sends_types(), ring.record_thread);
        let redacted = settings.batch.redact.as_deref().map(Names::new);
        let levels = Levels::new(
            &settings.client.directives,
            [settings.level_floor(), ring.recorder],
            sends_thread,
        );
        levels.set_rate_max(parse_rate(&settings.client.site_rate_max).unwrap_or(0));
        Self { levels, sends_thread, sends_templates, sends_types, fork_chain, block, redacted }
    }

    #[inline(always)]
    pub(crate) fn fork_chain(&self) -> &ForkChain {
        &self.fork_chain
    }

    /// Replaces the default level, and keeps the rules of the directives.
    pub(crate) fn set_level(&self, level: Severity) {
        self.levels.set_default(level);
    }

    /// Calls `write` with the producer of this thread's ring, and counts the refusal if it fails.
    /// With `ring.full=block`, a write that finds no space is retried until `ring.full_deadline`.
    #[inline(always)]
    pub(super) fn offer(
        &self,
        mut write: impl FnMut(&mut Producer) -> Result<(), Refusal>,
    ) -> Result<(), Code> {
        let Some(process) = self.fork_chain.process_for_record() else {
            return Err(Code::Starting);
        };
        let mut is_waiting = false;
        let outcome = process.registry().with(|producer| match write(producer) {
            // The call will be retried, so it is not counted as refused yet.
            Err(Refusal::RingFull | Refusal::SpoolFull) if self.block.is_some() => {
                is_waiting = true;
                Ok(())
            }
            outcome => outcome,
        });
        match outcome {
            Ok(()) if is_waiting => self.write_when_there_is_room(process.registry(), &mut write),
            Ok(()) => Ok(()),
            Err(refusal) => Err(code_of(refusal)),
        }
    }

    /// Calls `write` to store a record in one of this thread's buffers. That is the flight recorder
    /// buffer if `stream` has the flag `StreamId::RECORDED`, and otherwise the ring (see
    /// [`LoggerCore::offer`]).
    ///
    /// If the flight recorder cannot take the record, the result is still `Ok`. The recorder's
    /// count of skipped records then increases if `is_last_try` is set, which means that the caller
    /// will not try to write the record another way.
    #[inline(always)]
    pub(super) fn offer_to(
        &self,
        stream: StreamId,
        is_last_try: bool,
        mut write: impl FnMut(&mut Producer) -> Result<(), Refusal>,
    ) -> Result<(), Code> {
        if !stream.is_recorded() {
            return self.offer(write);
        }
        // The call is below the client's level and goes only to the flight recorder, so it counts
        // as neither accepted nor refused.
        if let Some(registry) =
            self.fork_chain.process_for_record().map(|process| process.registry())
            && !registry.record(&mut write)
            && is_last_try
            && !registry.arena().is_closed()
        {
            registry.arena().recorder().count_skipped();
        }
        Ok(())
    }

    /// Retries `write` until it no longer fails for lack of space, or until `ring.full_deadline`
    /// has passed. This implements `ring.full=block`.
    #[cold]
    fn write_when_there_is_room(
        &self,
        registry: &Registry,
        write: &mut dyn FnMut(&mut Producer) -> Result<(), Refusal>,
    ) -> Result<(), Code> {
        let _held = cancel::hold_off();
        let clock = self.fork_chain.clock();
        let start = clock.moment();
        let patience = self.block.unwrap_or_default();
        loop {
            registry.arena().wake_consumer();
            std::thread::sleep(BLOCK_POLL);
            let mut outcome = Ok(());
            let is_last_try = clock.moment().since(start) >= patience;
            let called = registry.with(|producer| {
                outcome = write(producer);
                match outcome {
                    // Only the refusal that the caller gets is counted.
                    Err(Refusal::RingFull | Refusal::SpoolFull) if !is_last_try => Ok(()),
                    outcome => outcome,
                }
            });
            match called.and(outcome) {
                Err(Refusal::RingFull | Refusal::SpoolFull) if !is_last_try => {}
                other => return other.map_err(code_of),
            }
        }
    }

    /// Enables the fast path for this thread's later calls to `stream`. Call this after the thread
    /// has logged, so that it has a ring.
    pub(super) fn bind(&self, stream: StreamId) {
        if let Some(process) = self.fork_chain.process() {
            process.registry().bind(self.levels.key(), stream, *self.fork_chain.clock());
        }
    }

    #[inline]
    pub(super) fn finish_recorded(&self, room: *const u8, bytes: Option<usize>) -> bool {
        self.levels.has_recorder()
            && self
                .fork_chain
                .process()
                .is_some_and(|it| it.registry().finish_recorded(room, bytes))
    }

    /// Releases a reservation in the ring if the client has been closed. `room` is the address of
    /// the reserved space, and `code` is the error of the last operation on it. Nothing happens
    /// unless that is `Closed`.
    ///
    /// A closed client fails `Logger::commit` and `Logger::discard` before they reach the ring, so
    /// the reservation would otherwise keep the arena mapped.
    pub(super) fn forget_if_closed(&self, code: Code, room: *const u8) {
        if code == Code::Closed
            && let Some(process) = self.fork_chain.process_for_record()
        {
            process.registry().forget_claim(room);
        }
    }

    /// Starts the background threads, unless a record has already done so.
    pub(super) fn start_threads(&self) {
        let arena = self.fork_chain.process().map(|process| process.registry().arena());
        if arena.is_none_or(|arena| !arena.has_rings() && !arena.is_closed()) {
            let _retried_by_the_next_record = self.offer(|_| Ok(()));
        }
    }

    /// Reads and applies the temporary settings that an operator has made with the `logdrive level`
    /// command. Does nothing if the background threads are running, since they do this themselves.
    pub(super) fn refresh_override(&self) {
        if !self.has_threads() {
            self.apply(&Overrides::current(self.fork_chain.settings()));
        }
    }

    fn has_threads(&self) -> bool {
        let pipeline = self.fork_chain.process().and_then(|process| process.pipeline());
        pipeline.is_some_and(|pipeline| pipeline.has_threads())
    }
}

/// Lets an operator control a running client from the command line. For example, the
/// `logdrive level` command temporarily overrides the client's levels and rate limit.
impl Controlled for LoggerCore {
    fn apply(&self, overrides: &Overrides) -> bool {
        let configured = || parse_rate(&self.fork_chain.settings().client.site_rate_max);
        self.levels.set_rate_max(overrides.rate_max.or_else(configured).unwrap_or(0));
        self.levels.set_override(overrides.level.as_ref())
    }

    fn effective(&self) -> [String; 2] {
        let level = self.levels.directives().overridden_by(&self.levels.override_directives());
        let rate_max = self.levels.rate_max();
        [level.to_string(), if rate_max == 0 { "off".to_owned() } else { format!("{rate_max}/s") }]
    }

    fn dump(&self) -> bool {
        self.fork_chain
            .process()
            .iter()
            .for_each(|it| it.registry().arena().recorder().request_dump());
        self.levels.has_recorder()
    }

    fn log_change(&self, text: &str) -> bool {
        let Some(registry) = self.fork_chain.process().map(|process| process.registry()) else {
            return false;
        };
        let (severity, stream, ticks) =
            (Severity::Warn, StreamId(0), self.fork_chain.clock().ticks());
        let body = text.as_bytes();
        let record = Record { severity, stream, ticks, key: None, attributes: &[], body };
        // The caller retries this record, so a failure must not count as a refusal.
        let mut is_logged = false;
        let _same = (!registry.arena().is_closed()).then(|| {
            registry.with(|producer| {
                is_logged = producer.push(&record).is_ok();
                Ok(())
            })
        });
        is_logged
    }
}

fn code_of(refusal: Refusal) -> Code {
    match refusal {
        Refusal::RingFull => Code::RingFull,
        Refusal::TooLarge => Code::RecordTooLarge,
        Refusal::Closed => Code::Closed,
        Refusal::Reentrant => Code::Reentrant,
        Refusal::TooManyThreads => Code::TooManyThreads,
        Refusal::Invalid => Code::InvalidArgument,
        Refusal::SpoolFull => Code::SpoolFull,
        Refusal::Starting => Code::Starting,
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::Config;

    #[test]
    fn a_blocked_call_counts_only_the_refusal_that_it_returns() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().display();
        let options =
            "ring.full=block&ring.full_deadline=1m&ring.bytes_max=1MiB&spool.bytes_max=16MiB";
        let url = format!("receivers://127.0.0.1:9/topic?ring.dir={dir}&{options}");
        let settings = Config::from_url(&url).unwrap().settings().unwrap();
        let core = LoggerCore::new(ForkChain::start(Arc::new(settings), Vec::new()).unwrap());
        let mut answers = [Refusal::SpoolFull, Refusal::RingFull, Refusal::TooLarge].into_iter();
        let outcome = core.offer(|_| answers.next().map_or(Ok(()), Err));
        assert_eq!(outcome, Err(Code::RecordTooLarge));
        let pipeline = core.fork_chain().process().unwrap().pipeline().unwrap();
        assert_eq!(pipeline.snapshot().refused, [("record_too_large", 1)]);
    }
}
