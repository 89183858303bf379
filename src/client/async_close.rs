//! Closes a client on a `logdrive-close` thread, for a future that needs no particular runtime.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::client::Client;
use crate::client::lifecycle::closers;
use crate::primitives::error::Error;
use crate::stats::Snapshot;
use crate::sys::sync::mutex::Mutex;

#[derive(Default)]
struct State {
    /// Whether the thread has ended, or will never run.
    is_over: bool,
    result: Option<Result<Snapshot, Error>>,
    waker: Option<Waker>,
}

impl State {
    fn poll(&mut self, context: &Context<'_>) -> Poll<Option<Result<Snapshot, Error>>> {
        if self.is_over {
            return Poll::Ready(self.result.take());
        }
        self.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

/// Wakes the future when it is dropped, with or without a result.
struct Completion(Arc<Mutex<State>>);

impl Completion {
    fn finish(self, result: Result<Snapshot, Error>) {
        self.0.lock().result = Some(result);
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.is_over = true;
        let waker = state.waker.take();
        drop(state);

        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

pub(super) async fn close(client: Client, deadline: Duration) -> Result<Snapshot, Error> {
    let state = Arc::<Mutex<State>>::default();
    let completion = Completion(state.clone());
    let closing = client.clone();
    closers::start(move || completion.finish(closing.close(deadline)));

    let result = poll_fn(|context| state.lock().poll(context)).await;
    // Without a thread, blocking is better than leaving the records undelivered.
    result.unwrap_or_else(|| client.close(deadline))
}
