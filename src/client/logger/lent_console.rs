//! Lets a binding write a console's lines to a stream of its own language, in the log call.
//!
//! The core still filters, redacts and renders each record. The binding writes the result after the
//! core has returned, because that runs the application's code, which may log or fork.

use std::cell::Cell;

use crate::client::lifecycle::fork_chain::ForkChain;
use crate::client::lifecycle::process::ProcessState;
use crate::client::logger::levels::Levels;
use crate::client::logger::route::Route;
use crate::client::logger::wait_hook;
use crate::pipeline::flush::Occasion;
use crate::pipeline::{ConsoleLine, DirectOutcome, DirectWriter};
use crate::record::Severity;
use crate::ring::Slice;
use crate::sys::signal::signals;
use crate::sys::thread::cancel;

thread_local! {
    static LOAN: Cell<Option<Loan>> = const { Cell::new(None) };
}

/// A call of [`lend`] that is in progress on this thread.
struct Loan {
    /// The address of the client's [`ForkChain`]. Other clients write their lines as usual.
    client: usize,
    line: Option<ConsoleLine>,
}

/// What a binding must write to its stream for one log call.
#[derive(Default)]
#[must_use]
pub struct ConsoleLines {
    bytes: Vec<u8>,
    own: Option<ConsoleLine>,
}

impl ConsoleLines {
    /// Returns the flight recorder's lines, if any, and the call's own line.
    pub fn bytes(&self) -> &[u8] {
        match &self.own {
            Some(own) if self.bytes.is_empty() => &own.bytes,
            Some(_) | None => &self.bytes,
        }
    }

    /// Counts the call's record as delivered if the stream has taken it, and otherwise as dropped.
    pub fn count(self, is_written: bool) {
        if let Some(own) = self.own {
            own.count(is_written);
        }
    }
}

/// Runs `log`, which logs at most one record of this `severity`, and returns the console's lines.
pub(super) fn lend(
    chain: &ForkChain,
    levels: &Levels,
    severity: Severity,
    log: &mut dyn FnMut(),
) -> ConsoleLines {
    // Only the background threads can read the flight recorder.
    let ships_trail = severity >= Severity::Error && levels.has_recorder();
    let writer = if ships_trail { chain.direct_writer() } else { None };
    let diversion = writer.and_then(|it| it.console_diversion());
    if let Some(diversion) = diversion {
        diversion.begin();
    }

    let loan = Loan { client: address(chain), line: None };
    let outer = LOAN.try_with(|it| it.replace(Some(loan))).ok().flatten();
    log();
    let loan = LOAN.try_with(|it| it.replace(outer)).ok().flatten();
    let mut lines = ConsoleLines { bytes: Vec::new(), own: loan.and_then(|it| it.line) };

    if let Some(diversion) = diversion {
        wait_for_trail(chain);
        lines.bytes = diversion.end();
        if let Some(own) = &lines.own {
            lines.bytes.extend_from_slice(&own.bytes);
        }
    }
    lines
}

fn wait_for_trail(chain: &ForkChain) {
    let Some(flusher) = chain.running().and_then(ProcessState::flusher) else { return };
    wait_hook::run(|| {
        let _else_written_to_the_descriptor = flusher.flush_local(Occasion::Framework);
    });
}

/// Renders the record that `encode` adds to a slice, if this thread is in [`lend`].
pub(super) fn render(
    chain: &ForkChain,
    route: Route,
    encode: &dyn Fn(&mut Slice),
) -> DirectOutcome {
    let mut loan = LOAN.try_with(Cell::take).ok().flatten();
    let mut outcome = DirectOutcome::default();
    if let Some(loan) = loan.as_mut().filter(|it| it.client == address(chain)) {
        let render = |writer: &DirectWriter| writer.render(route.severity, route.stream, encode);
        (outcome, loan.line) = match started_writer(chain) {
            Some(writer) => render(writer),
            // The console needs neither files nor threads, so it works without a pipeline.
            None => render(&DirectWriter::new(chain.settings().clone().into(), *chain.clock())),
        };
    }

    let _none_while_the_thread_ends = LOAN.try_with(|it| it.set(loan));
    outcome
}

/// Starts the pipeline as any direct write does, because `logdrive level` and `top` need it.
fn started_writer(chain: &ForkChain) -> Option<&DirectWriter> {
    if let Some(writer) = chain.direct_writer().filter(|it| it.has_threads()) {
        return Some(writer);
    }
    if chain.is_closed() {
        return None;
    }

    let _held = cancel::hold_off();
    let _blocked = signals::block_all();
    chain.start_direct_writer().ok()?.map(|it| &**it)
}

fn address(chain: &ForkChain) -> usize {
    std::ptr::from_ref(chain).addr()
}
