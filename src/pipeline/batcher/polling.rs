//! How long the batcher sleeps between two polls of its sources.

use std::time::Duration;

use crate::config::Settings;
use crate::pipeline::batcher::linger;
use crate::primitives::ids::Moment;
use crate::ring::Alarm;

/// The batcher is quiet once its drains have found few records for this long.
const QUIET_TIME: Duration = Duration::from_millis(200);

pub(super) struct Polling {
    pause: Duration,
    /// When a drain has last found many records.
    busy_at: Moment,
    /// Which records end the next sleep.
    alarm: Alarm,
}

impl Polling {
    pub(super) fn new(settings: &Settings, now: Moment) -> Self {
        Self { pause: settings.batch.poll_busy, busy_at: now, alarm: Alarm::Off }
    }

    /// `linger_at_rate` is zero unless the linger follows the rate.
    pub(super) fn pause(&self, settings: &Settings, linger_at_rate: Duration) -> Duration {
        if self.alarm < Alarm::Errors {
            return self.pause;
        }

        // A batch that reaches its limits must not wait for a long `linger` that the user has set.
        let pause = self.pause.max(linger::usual(settings).min(linger::FOR_SERVERS));
        // The flight recorder's crash report takes its time from the latest poll.
        if settings.ring.recorder.is_some() { pause } else { pause.max(linger_at_rate) }
    }

    /// Starts again from `pause`, after a drain that has found records.
    pub(super) fn reset(&mut self, pause: Duration) {
        self.pause = pause;
    }

    pub(super) fn back_off(&mut self, settings: &Settings) {
        self.pause = (self.pause * 2).min(settings.batch.poll_idle);
    }

    pub(super) fn on_busy(&mut self, now: Moment) {
        self.busy_at = now;
    }

    pub(super) fn is_quiet(&self, now: Moment) -> bool {
        now.since(self.busy_at) >= QUIET_TIME
    }

    pub(super) fn alarm(&self) -> Alarm {
        self.alarm
    }

    /// `alarm` must have been in effect since before the latest drain.
    pub(super) fn rely_on(&mut self, alarm: Alarm) {
        self.alarm = alarm;
    }
}
