//! The logging frameworks that filter calls before a client sees them.
//!
//! A *temporary level*, which is one set by `logdrive level`, has an effect only if they pass the
//! calls on. So each adapter registers its framework, applies the level to it, and says whether
//! that has worked.
//!
//! The rules for users are in `docs/control.md`.
//!
//! These rules apply to a temporary level too:
//!
//! * A descendant of the logger has its own level: it is lowered too.
//! * The application has turned a logger off: it changes only if a rule has its exact name, and
//!   never in spdlog and Quill.
//! * The application sets a different level meanwhile: that level wins, and stays. Outside Python's
//!   `logging`, a temporary level that is stricter keeps filtering our outputs until it ends.
//! * The application has dropped a spdlog logger that had logged: the command may report it as
//!   unregistered, although the change applies to the others.
//! * A call goes directly to a Python or Java client: rules match its attribute `logger`.
//! * A forked child logs only through a C++ or Rust framework: the change reaches it once it has
//!   logged a record.

use std::panic::RefUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use once_cell::race::OnceBox;

use crate::pipeline::control::Effect;
use crate::record::directives::{Directives, DirectivesExt};
use crate::sys::sync::mutex::Mutex;

/// Whether a framework passes on the calls that a temporary level enables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    /// It passes them on.
    Complete,
    /// It has not applied the level yet.
    Pending,
    /// A filter discards them. The text says which, and what to change.
    ///
    /// Without a temporary level, it is the flight recorder's warning. If that starts with
    /// `logdrive has`, it names a side effect, and the calls do arrive.
    Hidden(String),
}

/// A logging framework, as its adapter presents it to the client.
pub trait Framework: Send + Sync + RefUnwindSafe {
    /// Makes the framework pass on the calls that `directives` enable. Empty directives restore the
    /// application's levels.
    ///
    /// It is called when the framework is added. A background thread then calls it at least once a
    /// second while there is a temporary level or a flight recorder, and afterwards until the
    /// result is no longer [`Reach::Pending`].
    fn follow(&self, directives: &Directives) -> Reach;

    /// Returns whether `follow` takes a lock whose holder may be waiting for the batcher. Another
    /// thread then calls it.
    fn may_block(&self) -> bool {
        false
    }

    /// Restores the application's levels, because the client is closed.
    fn release(&self) {}
}

/// A framework that only a thread of its own runtime may change. That thread polls the temporary
/// level, and reports here.
#[derive(Debug, Default)]
pub struct PolledFramework(Mutex<Option<(Directives, Reach)>>);

impl PolledFramework {
    /// Notes that the framework has applied `directives`, with the result `reach`.
    pub fn report(&self, directives: Directives, reach: Reach) {
        // The thread reports again, and the holder may not exist in a forked child.
        if let Some(mut report) = self.0.try_lock() {
            *report = Some((directives, reach));
        }
    }
}

impl Framework for PolledFramework {
    fn follow(&self, directives: &Directives) -> Reach {
        match self.0.try_lock().as_deref() {
            Some(Some((applied, reach))) if applied == directives => reach.clone(),
            Some(None) if directives.is_empty() => Reach::Complete,
            Some(_) | None => Reach::Pending,
        }
    }
}

/// The frameworks of one client. Nothing here waits for a lock, so a forked child can use it.
#[derive(Default)]
pub(super) struct Frameworks {
    first: OnceBox<Entry>,
    /// Whether a framework may still have a temporary level.
    is_engaged: AtomicBool,
    may_block: AtomicBool,
}

/// The place of one framework. It is reused once that is dropped.
#[derive(Default)]
struct Entry {
    framework: Mutex<Option<Weak<dyn Framework>>>,
    /// The latest answer of a framework that may block.
    answer: PolledFramework,
    next: OnceBox<Entry>,
}

impl Frameworks {
    /// Adds `framework` for as long as it exists, and applies the temporary level `directives`.
    pub(super) fn add(&self, framework: &Arc<dyn Framework>, directives: &Directives) {
        let mut link = &self.first;
        let entry = loop {
            let Some(entry) = link.get() else {
                let _set_by_another_thread = link.set(Box::default());
                continue;
            };
            if let Some(mut place) = entry.framework.try_lock()
                && place.as_ref().is_none_or(|other| other.strong_count() == 0)
            {
                *place = Some(Arc::downgrade(framework));
                break entry;
            }
            link = &entry.next;
        };

        // Relaxed: the flag guards no other data.
        self.is_engaged.fetch_or(!directives.is_empty(), Ordering::Relaxed);
        // Relaxed: as above.
        self.may_block.fetch_or(framework.may_block(), Ordering::Relaxed);

        let reach = framework.follow(directives);
        if let Reach::Hidden(_) = reach {
            entry.answer.report(directives.clone(), reach);
        }
    }

    /// Tells the frameworks that the client is closed.
    pub(super) fn release(&self) {
        for entry in self.entries() {
            let framework = entry.framework.try_lock().and_then(|mut place| place.take());
            if let Some(framework) = framework.as_ref().and_then(Weak::upgrade) {
                framework.release();
            }
        }
    }

    /// Returns whether any framework may block.
    pub(super) fn may_block(&self) -> bool {
        // Relaxed: see `add`.
        self.may_block.load(Ordering::Relaxed)
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        std::iter::successors(self.first.get(), |entry| entry.next.get())
    }

    /// Passes the temporary level `directives` to all frameworks, and adds their answers to
    /// `effect`. Unless the caller `may_wait`, returns whether it has left out one that may block.
    pub(super) fn follow(
        &self,
        directives: &Directives,
        has_recorder: bool,
        may_wait: bool,
        effect: &mut Effect,
    ) -> bool {
        // Relaxed, here and below: see `add`.
        let was_engaged = self.is_engaged.swap(false, Ordering::Relaxed);
        if !was_engaged && directives.is_empty() && !has_recorder {
            return false;
        }

        let mut has_skipped = false;
        for entry in self.entries() {
            let Some(place) = entry.framework.try_lock() else {
                effect.is_pending = true;
                continue;
            };
            let framework = place.as_ref().and_then(Weak::upgrade);
            drop(place);
            let Some(framework) = framework else { continue };

            let reach = if !framework.may_block() {
                framework.follow(directives)
            } else if may_wait {
                let reach = framework.follow(directives);
                entry.answer.report(directives.clone(), reach.clone());
                reach
            } else {
                has_skipped = true;
                entry.answer.follow(directives)
            };

            match reach {
                Reach::Pending => effect.is_pending = true,
                Reach::Hidden(reason) if !effect.hidden_by.contains(&reason) => {
                    effect.hidden_by.push(reason);
                }
                Reach::Complete | Reach::Hidden(_) => {}
            }
        }

        if effect.is_pending || !directives.is_empty() {
            // Relaxed: as above.
            self.is_engaged.store(true, Ordering::Relaxed);
        }
        has_skipped
    }
}
