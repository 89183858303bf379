//! The FATAL record with which recovery reports the crash of a process that had a flight recorder.

use std::sync::Arc;

use crate::primitives::clock::{Calibration, UtcMillis};
use crate::primitives::ids::{PartId, SourceId, SourcePosition, StreamId};
use crate::record::{Record, Severity};
use crate::ring::{Arena, Slice, slice};

/// A dummy read position that is committed to the spool atomically with the record that reports a
/// crash. If recovery is interrupted and starts again, it finds this position and does not repeat
/// the report.
const REPORTED: SourcePosition =
    SourcePosition { part: PartId { source: SourceId::CRASH, index: 0 }, place: 1 };

/// A crash that is not yet reported to a destination.
pub(super) struct Crash {
    arena: Arc<Arena>,
    destination: usize,
    pid: u64,
    /// The latest time, in clock ticks, at which the process is known to have run.
    ticks: u64,
}

impl Crash {
    /// Returns the crash to report if the process that owned `arena` had a flight recorder and died
    /// without closing its client. Returns `None` otherwise, or if the crash was already reported
    /// to the destination with index `destination`.
    ///
    /// `committed` holds the read positions in that destination's spool, which show whether the
    /// spool has the report.
    pub(super) fn of(
        arena: &Arc<Arena>,
        destination: usize,
        committed: &[SourcePosition],
    ) -> Option<Self> {
        let (pid, ticks) = arena.recorder().crash()?;
        let crash = Self { arena: arena.clone(), destination, pid, ticks };
        crash.unless_in(committed).filter(|_| !arena.progress(destination).is_crash_reported())
    }

    /// Must be called with each slice of records recovered from the dead process's rings. It tracks
    /// the newest timestamp, as the last time at which the process is known to have run.
    ///
    /// If `is_last` is set, it appends the FATAL record that reports the crash to `slice`.
    pub(super) fn report(&mut self, slice: &mut Slice, is_last: bool, calibration: &Calibration) {
        let times = slice.encoded_records().filter_map(slice::ticks_of);
        self.ticks = times.fold(self.ticks, u64::max);
        if !is_last {
            return;
        }
        // A process that died before its batcher ran has left no time, so use the current one.
        let ticks = if self.ticks == 0 { calibration.ticks } else { self.ticks };
        let time = UtcMillis((calibration.wall_nanos_of(ticks) / 1_000_000).cast_signed());
        let (pid, instance) = (self.pid, self.arena.instance());
        let body = format!(
            "logdrive: process {pid} (instance {instance}) died without closing its client; it \
             last ran at {time}"
        );
        slice.push(&Record {
            severity: Severity::Fatal,
            stream: StreamId(0),
            ticks,
            key: None,
            attributes: &[("crashed_pid", pid.to_string().as_bytes())],
            body: body.as_bytes(),
        });
        slice.note(REPORTED);
    }

    /// Returns `None`, and marks the crash as reported in the arena, if the spool's read positions
    /// `committed` include `REPORTED`. Otherwise the crash is still unreported, and this returns
    /// `self`.
    pub(super) fn unless_in(self, committed: &[SourcePosition]) -> Option<Self> {
        if committed.contains(&REPORTED) {
            self.arena.progress(self.destination).mark_crash_reported();
            return None;
        }
        Some(self)
    }
}
