//! The time and the random numbers of a simulation, which replace the real ones on its thread.

use std::cell::Cell;

use crate::primitives::ids::{InstanceId, Moment};

thread_local! {
    static NOW: Cell<Option<Moment>> = const { Cell::new(None) };
    static SEED: Cell<u64> = const { Cell::new(0) };
}

/// Keeps the simulated values in effect until it is dropped.
pub(crate) struct Simulated(());

impl Simulated {
    pub(crate) fn begin(seed: u64) -> Self {
        NOW.set(Some(Moment(0)));
        SEED.set(seed);
        Self(())
    }

    pub(crate) fn set_now(&self, now: Moment) {
        NOW.set(Some(now));
    }
}

impl Drop for Simulated {
    fn drop(&mut self) {
        NOW.set(None);
    }
}

/// Returns the simulated time, or `None` outside a simulation.
pub(crate) fn now() -> Option<Moment> {
    NOW.get()
}

/// Returns the next instance ID of the simulation, or `None` outside one.
pub(crate) fn next_instance() -> Option<InstanceId> {
    now()?;
    let mut rng = fastrand::Rng::with_seed(SEED.get());
    SEED.set(rng.u64(..));
    Some(InstanceId(rng.u128(..).to_be_bytes()))
}
