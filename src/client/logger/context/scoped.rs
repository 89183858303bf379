//! The future of [`Context::scope`].

use std::pin::Pin;
use std::task::{self, Poll};

use pin_project_lite::pin_project;

use crate::client::logger::context::Context;

pin_project! {
    /// A future that runs in a [`Context`]. It is the result of [`Context::scope`].
    ///
    /// ```
    /// async fn serve(log: &logdrive::Logger) {
    ///     let request = logdrive::Context::new().with("user", "ada");
    ///     request.scope(async { log.info("signed in") }).await;
    /// }
    /// ```
    #[derive(Debug)]
    #[must_use = "futures do nothing unless they are awaited"]
    pub struct Scoped<F> {
        context: Context,
        // It is `None` only during the drop.
        #[pin]
        future: Option<F>,
    }

    impl<F> PinnedDrop for Scoped<F> {
        fn drop(this: Pin<&mut Self>) {
            let mut this = this.project();
            let _entered = this.context.enter();
            this.future.set(None);
        }
    }
}

impl<F> Scoped<F> {
    pub(super) fn new(context: Context, future: F) -> Self {
        Self { context, future: Some(future) }
    }
}

impl<F: Future> Future for Scoped<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, task: &mut task::Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _entered = this.context.enter();
        this.future.as_pin_mut().map_or(Poll::Pending, |future| future.poll(task))
    }
}
