//! A per-thread cache of loggers, so that a log call needs neither the handle table nor a lock.
//!
//! A closed client's logger stays cached until the thread's next miss, which is safe because it
//! refuses records.

use std::mem::ManuallyDrop;

use logdrive::internals::bindings::sys::stack_canary::MarkedCell;
use logdrive::internals::bindings::sys::thread_end::Purpose;
use logdrive::internals::bindings::sys::{cancel, thread_end};
use logdrive::{Code, Logger};

/// The maximum number of loggers in each thread's cache.
const RECENT_MAX: usize = 64;

thread_local! {
    /// The thread's loggers, each with its handle. It has no destructor; [`clear`] empties it.
    static RECENT: ManuallyDrop<MarkedCell<Vec<(u64, Logger)>>> =
        const { ManuallyDrop::new(MarkedCell::new(Vec::new(), recover)) };
}

/// Empties the cache when the thread ends.
fn clear() {
    // The last logger of a closed client closes its file descriptors.
    let _held = cancel::hold_off();
    let _dropped = RECENT.with(|recent| recent.write(std::mem::take));
}

/// Releases the cache if a call that was left with `siglongjmp` holds it.
fn recover() {
    RECENT.with(|recent| recent.end_abandoned(leak));
}

fn leak(loggers: &mut Vec<(u64, Logger)>) {
    std::mem::forget(std::mem::take(loggers));
}

/// Runs `body` with the logger for `handle`, calling `look_up` on a cache miss.
///
/// # Errors
///
/// Those of `look_up` and `body`, or [`Code::Reentrant`] in a signal handler that has interrupted
/// [`remember`].
#[inline(always)]
pub fn with_logger<T>(
    handle: u64,
    look_up: impl FnOnce() -> Result<Logger, Code>,
    body: impl FnOnce(&Logger) -> Result<T, Code>,
) -> Result<T, Code> {
    // Only a hit takes it, so that it is left for a miss.
    let mut body = Some(body);
    let tried = RECENT.with(|recent| {
        let tried = recent.read(|recent| {
            let (_, logger) = recent.iter().find(|(known, _)| *known == handle)?;
            Some(body.take()?(logger))
        });
        tried.unwrap_or(Some(Err(Code::Reentrant)))
    });

    match (tried, body) {
        (Some(outcome), _) => outcome,
        (_, Some(body)) => body(&look_up()?),
        (_, None) => Err(Code::Internal),
    }
}

/// Adds a logger to the calling thread's cache, and returns the entries that this evicts: those
/// whose handle fails `is_open`, and the oldest one if the cache is still full.
///
/// Drop the result outside all locks, because the last clone of a logger may unmap its arena.
#[must_use]
pub fn remember(handle: u64, logger: &Logger, is_open: impl Fn(u64) -> bool) -> Vec<(u64, Logger)> {
    let add = |recent: &mut Vec<(u64, Logger)>| {
        let mut forgotten: Vec<_> = recent.extract_if(.., |(known, _)| !is_open(*known)).collect();
        if recent.len() >= RECENT_MAX {
            forgotten.push(recent.remove(0));
        }
        recent.push((handle, logger.clone()));
        forgotten
    };

    thread_end::call_at_end(Purpose::Loggers, clear);
    RECENT.with(|recent| recent.write(add)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::OpenClient;
    use logdrive::Config;
    use std::time::Duration;

    #[test]
    fn cache_evicts_closed_loggers_and_the_oldest_when_full() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().display();
        let url = format!(
            "receivers://127.0.0.1:1/t?ring.dir={path}&spool.dir={path}/s&ring.bytes_max=1MiB"
        );
        let open = OpenClient::start(&Config::from_url(&url).unwrap()).unwrap();
        let logger: Logger = (*open.client).clone();
        let is_known = |handle| with_logger(handle, || Err(Code::Closed), |_| Ok(())).is_ok();
        let found = with_logger(1, || Ok(logger.clone()), |_| Ok(()));
        assert_eq!((found, is_known(1)), (Ok(()), false), "a look-up alone is not remembered");
        for handle in 1..=RECENT_MAX as u64 {
            assert!(remember(handle, &logger, |_| true).is_empty());
        }
        assert!(is_known(1) && is_known(RECENT_MAX as u64));
        let evicted = remember(100, &logger, |_| true);
        assert_eq!(evicted.iter().map(|(handle, _)| *handle).collect::<Vec<_>>(), [1]);
        let closed = remember(101, &logger, |handle| handle >= 100);
        assert_eq!(closed.len(), RECENT_MAX - 1, "what is closed is forgotten");
        assert!(!is_known(2) && is_known(100) && is_known(101));
        drop((evicted, closed));
        assert!(open.client.close(Duration::from_secs(60)).is_ok());
    }
}
