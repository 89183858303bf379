//! Catches panics, so that none unwinds into the host language.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

use logdrive::Code;
use logdrive::internals::bindings::sys::cancel;

static CAUGHT: AtomicU64 = AtomicU64::new(0);

/// Returns the number of panics that this copy of the library has caught before they could unwind
/// into the host language.
pub fn caught() -> u64 {
    // Relaxed: a statistic.
    CAUGHT.load(Ordering::Relaxed)
}

/// Runs the body of an exported function, and returns its numeric result code. A panic is caught,
/// counted and reported as `Code::Internal`.
#[inline(always)]
pub fn code(body: impl FnOnce() -> Result<(), Code>) -> i32 {
    // Unwind safety: state that outlives a call is behind locks that tolerate poisoning.
    match catch_unwind(AssertUnwindSafe(body)) {
        Ok(Ok(())) => Code::Ok.number(),
        Ok(Err(code)) => code.number(),
        Err(payload) => count(payload).number(),
    }
}

/// Like [`code`], for a function that may block. Thread cancellation is deferred until it returns.
pub fn blocking(body: impl FnOnce() -> Result<(), Code>) -> i32 {
    let _held = cancel::hold_off();
    code(body)
}

/// Like [`code`], for a function that returns a handle. An error is returned as its negated code.
pub fn handle(body: impl FnOnce() -> Result<i64, Code>) -> i64 {
    let outcome = catch_unwind(AssertUnwindSafe(body));
    match outcome.unwrap_or_else(|payload| Err(count(payload))) {
        Ok(handle) => handle,
        Err(code) => -i64::from(code.number()),
    }
}

/// Like [`code`], for a function that returns a value. After a panic it returns `fallback`.
#[inline(always)]
pub fn value<T>(fallback: T, body: impl FnOnce() -> T) -> T {
    match catch_unwind(AssertUnwindSafe(body)) {
        Ok(value) => value,
        Err(payload) => {
            count(payload);
            fallback
        }
    }
}

#[cold]
fn count(payload: Box<dyn Any + Send>) -> Code {
    // Relaxed: a statistic.
    CAUGHT.fetch_add(1, Ordering::Relaxed);
    // The payload is leaked, because dropping it could panic again.
    std::mem::forget(payload);
    Code::Internal
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_becomes_a_code_and_is_counted() {
        let before = caught();
        assert_eq!(code(|| panic!("on purpose")), Code::Internal.number());
        assert_eq!(handle(|| panic!("on purpose")), -i64::from(Code::Internal.number()));
        assert_eq!(value(7, || panic!("on purpose")), 7);
        assert_eq!(caught(), before + 3);
        assert_eq!(code(|| Ok(())), 0);
        assert_eq!(code(|| Err(Code::Closed)), Code::Closed.number());
        assert_eq!(handle(|| Ok(5)), 5);
        assert_eq!(handle(|| Err(Code::Closed)), -i64::from(Code::Closed.number()));
    }
}
