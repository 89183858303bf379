//! Delivers warnings to standard error, a callback, or a binding that polls.
//!
//! Standard error and callbacks can block, so they are served by a thread (`logdrive-warn`) that
//! exists only while warnings are pending.

use std::collections::VecDeque;
use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use crate::config::Settings;
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::{advice, ring_budget};
use crate::primitives::warning::{Warning, WarningKind, WarningSink};
use crate::ring::Refusal;
use crate::stats::monitor::{Check, Monitor};
use crate::stats::outage::Outage;
use crate::stats::{Counters, Health};
use crate::storage::slots::{SlotDirs, volume};
use crate::sys::fs::stderr;
use crate::sys::signal::signals;
use crate::sys::sync::mutex::Mutex;
use crate::sys::thread;

/// The maximum number of distinct warnings about the flight recorder.
const RECORDER_REASONS_MAX: usize = 16;
/// While this many warnings wait to be delivered, periodic checks generate no new ones. Records
/// that are lost meanwhile are covered by a later warning.
const PENDING_MAX: usize = 16;
/// How long close and exit wait for the final warnings to be written.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Warnings {
    is_enabled: bool,
    /// Whether the configured sink is standard error, which replaces any other at exit.
    has_default_sink: bool,
    counters: Arc<Counters>,
    state: Mutex<State>,
    /// Those that have had their warning.
    recorder_reasons: Mutex<Vec<String>>,
}

struct State {
    sink: WarningSink,
    /// One monitor per destination.
    monitors: Vec<Monitor>,
    pending: VecDeque<Warning>,
    /// The pending warnings of outages, each with the index of its destination.
    outages: Vec<(usize, Warning)>,
    /// For each destination, the outage that has had a warning and is not over.
    lasting: Vec<Option<Outage>>,
    /// For each destination, the line that ends its last outage, until a binding polls for it.
    resumptions: Vec<Option<String>>,
    /// The client's refused log calls, which only the health of its main destination has.
    refused: u64,
    is_dispatching: bool,
    dispatcher: Option<u64>,
    /// The handle of the `logdrive-warn` thread. It is not dropped implicitly, because a forked
    /// child must not detach its parent's thread.
    thread: ManuallyDrop<Option<thread::Thread<()>>>,
}

impl State {
    /// Replaces the pending warnings of an outage that is over with one that says so. A binding
    /// that polls in its log calls may take them hours later.
    ///
    /// If the records have been left to an heir, the warnings are only removed.
    fn retract_ended_outages(&mut self, of: &DestinationContext, health: &Health) {
        let Self { pending, outages, .. } = self;
        outages.retain(|(_, warning)| pending.contains(warning));

        let is_delayed = health.problems.iter().any(|problem| problem.delay.is_some());
        if is_delayed && health.stats.sender.stored > 0 && !health.has_heir {
            return;
        }

        let count = pending.len();
        for (_, ended) in outages.extract_if(.., |(index, _)| *index == of.destination) {
            pending.retain(|warning| *warning != ended);
        }
        if pending.len() < count && !health.has_heir {
            let message = of.settings.labelled("an outage has delayed delivery, and is over");
            let notice = Warning { kind: WarningKind::Resumed, count: 0, message };
            pending.retain(|earlier| *earlier != notice);
            pending.push_back(notice);
        }
    }

    /// Returns the line that ends an outage of the destination `of`, once.
    fn take_end_of_outage(&mut self, of: &DestinationContext, health: &Health) -> Option<String> {
        self.refused = self.refused.max(health.stats.refused_total());
        let outage = self.lasting[of.destination].take_if(|outage| outage.is_over(health))?;
        Some(of.settings.labelled(&outage.describe_end(health, self.refused, of.clock.moment())))
    }
}

impl Warnings {
    pub(in crate::pipeline) fn new(settings: &Arc<Settings>, counters: Arc<Counters>) -> Arc<Self> {
        let destinations = settings.each_destination().iter();
        let risk = |it: &Settings| match it.spool.dir {
            Some(_) => "",
            None => volume::risk(&SlotDirs::of(it)),
        };
        let monitors = destinations.map(|it| Monitor::new(risk(it))).collect();
        let lasting = settings.each_destination().iter().map(|_| None).collect();
        let resumptions = vec![None; settings.each_destination().len()];

        let settings = &settings.client;
        let messages = settings.config_warnings.iter().filter(|_| settings.warnings).cloned();
        let kind = WarningKind::Configuration;
        let state = Mutex::new(State {
            sink: settings.warning_sink.clone(),
            monitors,
            pending: messages.map(|message| Warning { kind, count: 0, message }).collect(),
            outages: Vec::new(),
            lasting,
            resumptions,
            refused: 0,
            is_dispatching: false,
            dispatcher: None,
            thread: ManuallyDrop::new(None),
        });

        Arc::new(Self {
            is_enabled: settings.warnings,
            has_default_sink: settings.warning_sink == WarningSink::Stderr,
            counters,
            state,
            recorder_reasons: Mutex::default(),
        })
    }

    /// Queues a warning. It is delivered by the next call to `check`, which the batcher makes once
    /// a second.
    pub(crate) fn add(&self, kind: WarningKind, message: String) {
        self.extend(vec![Warning { kind, count: 0, message }]);
    }

    /// Queues `warnings`, as [`Warnings::add`] does.
    pub(in crate::pipeline) fn extend(&self, warnings: Vec<Warning>) {
        if !self.is_enabled {
            return;
        }

        let mut state = self.state.lock();
        let room = PENDING_MAX.saturating_sub(state.pending.len());
        state.pending.extend(warnings.into_iter().take(room));
    }

    /// Warns that the flight recorder misses calls or affects the application, once for each
    /// `reason`.
    pub(crate) fn add_for_recorder(&self, reason: &str) {
        let reasons = &mut self.recorder_reasons.lock();
        if reasons.len() >= RECORDER_REASONS_MAX || reasons.iter().any(|known| known == reason) {
            return;
        }
        reasons.push(reason.to_owned());

        let message = format!(
            "flight recorder: {reason}. To record calls through the framework's own dispatch, set \
             the logger to DEBUG and open `level=info&recorder=debug`"
        );
        self.add(WarningKind::Configuration, message);
    }

    /// Generates warnings for the problems in `health`, the state of the destination `of`, and
    /// starts delivering all queued warnings.
    ///
    /// If `check` is `Check::Final`, as at close or exit, the call also waits briefly until the
    /// warnings have reached standard error or the callback.
    pub(in crate::pipeline) fn check(
        self: &Arc<Self>,
        of: &DestinationContext,
        health: &Health,
        check: Check,
    ) {
        let is_periodic = check == Check::Periodic;
        let mut state = self.state.lock();

        state.retract_ended_outages(of, health);
        if let Some(message) = state.take_end_of_outage(of, health) {
            self.announce_resumption(&mut state, of.destination, message);
        }

        let has_room = state.pending.len() < PENDING_MAX || !is_periodic;
        if self.is_enabled && has_room {
            let found = state.monitors[of.destination].check(health, of.clock.moment(), check);
            for warning in found {
                let warning = with_context(warning, of);
                if warning.kind == WarningKind::Outage {
                    state.outages.push((of.destination, warning.clone()));
                    let outage = || Outage::new(health, of.clock.moment());
                    state.lasting[of.destination].get_or_insert_with(outage);
                    state.resumptions[of.destination] = None;
                }
                state.pending.push_back(warning);
            }
        }

        let is_notified = self.notify(&mut state);
        if is_periodic {
            return;
        }

        if !is_notified {
            // This is the last chance to report a loss. The callback is bypassed, because the
            // caller may hold a lock that it takes.
            let pending = std::mem::take(&mut state.pending);
            drop(state);
            let _no_other_channel =
                stderr::write_within(&String::from_iter(pending.iter().map(line)), DRAIN_TIMEOUT);
        } else if state.dispatcher.is_none_or(|id| id != thread::current_id()) {
            // The thread is joined, so that it outlives neither an unloaded plugin nor a leak check
            // at exit.
            let thread = state.thread.take();
            drop(state);
            if let Some(thread) = thread {
                thread.join_within(DRAIN_TIMEOUT);
            }
        }
    }

    /// Only the default channel gets this line. A callback may take every warning for a failure.
    fn announce_resumption(&self, state: &mut State, destination: usize, message: String) {
        if self.has_default_sink {
            state.pending.push_back(Warning { kind: WarningKind::Resumed, count: 0, message });
        } else if let WarningSink::Polled(notify) = &state.sink {
            // Only the binding knows whether its application has set a callback.
            state.resumptions[destination] = Some(message);
            notify.call(&());
        }
    }

    /// Removes and returns the lines that end outages, for a language binding's default channel.
    pub(crate) fn take_resumptions(&self) -> Vec<String> {
        self.state.lock().resumptions.iter_mut().filter_map(Option::take).collect()
    }

    /// Removes and returns the pending warnings, for a language binding that polls for them.
    pub(crate) fn take(&self) -> Vec<Warning> {
        self.state.lock().pending.drain(..).collect()
    }

    /// Sends further warnings to standard error. This is used at exit, when a binding's runtime has
    /// shut down and static destructors may have freed what a callback uses.
    pub(crate) fn use_stderr(&self) {
        self.state.lock().sink = WarningSink::Stderr;
    }

    /// Starts the delivery of the pending warnings. Returns false if that needs a thread and none
    /// can be started.
    fn notify(self: &Arc<Self>, state: &mut State) -> bool {
        if state.pending.is_empty() || state.is_dispatching {
            return true;
        }
        if let WarningSink::Polled(notify) = &state.sink {
            notify.call(&());
            return true;
        }

        let warnings = self.clone();
        let _blocked = signals::block_all();
        // If the thread cannot be started, the next check retries.
        *state.thread = thread::start("logdrive-warn", move || warnings.dispatch()).ok();
        state.is_dispatching = state.thread.is_some();
        state.is_dispatching
    }

    fn dispatch(&self) {
        let mut state = self.state.lock();
        while let Some(warning) = state.pending.pop_front() {
            if let WarningSink::Callback(callback) = state.sink.clone() {
                state.dispatcher = Some(thread::current_id());
                drop(state);
                if catch_unwind(AssertUnwindSafe(|| callback.call(&warning))).is_err() {
                    self.counters.events.panics.add(1);
                }
            } else {
                drop(state);
                let _no_other_channel = stderr::write(line(&warning).as_bytes());
            }
            state = self.state.lock();
        }

        state.is_dispatching = false;
        state.dispatcher = None;
    }
}

/// Adds the destination's label to `warning`, and what only the slots show: the command that
/// delivers waiting records, or why the rings are full.
fn with_context(mut warning: Warning, of: &DestinationContext) -> Warning {
    if warning.kind == WarningKind::Undelivered && warning.count > 0 {
        // After a fallback, this is not the configured directory.
        let root = of.counters.storage_errors.lock().spool_root.clone();
        let command = advice::drain(Some(&root), &of.settings.client.name);
        warning.message = format!("{}; {}", warning.message, advice::to_deliver(&command));
    }

    if warning.kind == WarningKind::Refused && warning.message.contains(Refusal::RingFull.name()) {
        let dir = SlotDirs::of(&of.settings).location().ring_dir(of.instance);
        if let Some(cause) = ring_budget::describe_neighbours(&dir) {
            warning.message = format!("{}; {cause}", warning.message);
        }
    }

    // A refused call concerns all destinations.
    if warning.kind != WarningKind::Refused {
        warning.message = of.settings.labelled(&warning.message);
    }
    warning
}

/// Formats `warning` as one line for standard error.
fn line(warning: &Warning) -> String {
    format!("logdrive: {}\n", warning.message.replace(char::is_control, " "))
}
