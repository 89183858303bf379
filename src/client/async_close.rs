//! Runs a close or another long wait on a `logdrive-close` thread, for a future that needs no
//! particular runtime.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use crate::client::lifecycle::closers;
use crate::sys::sync::mutex::Mutex;

struct State<T> {
    /// Whether the thread has ended, or will never run.
    is_over: bool,
    result: Option<T>,
    waker: Option<Waker>,
}

impl<T> State<T> {
    fn poll(&mut self, context: &Context<'_>) -> Poll<Option<T>> {
        if self.is_over {
            return Poll::Ready(self.result.take());
        }
        self.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

/// Wakes the future when it is dropped, with or without a result.
struct Completion<T>(Arc<Mutex<State<T>>>);

impl<T> Completion<T> {
    fn finish(self, result: T) {
        self.0.lock().result = Some(result);
    }
}

impl<T> Drop for Completion<T> {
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

pub(super) async fn run<T: Send + 'static>(wait: impl FnOnce() -> T + Clone + Send + 'static) -> T {
    let state = Arc::new(Mutex::new(State { is_over: false, result: None, waker: None }));
    let completion = Completion(state.clone());
    let on_thread = wait.clone();
    closers::start(move || completion.finish(on_thread()));

    let result = poll_fn(|context| state.lock().poll(context)).await;
    // Without a thread, blocking is better than leaving the records undelivered.
    result.unwrap_or_else(wait)
}
