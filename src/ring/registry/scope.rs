//! The calling thread's context: its stack of scopes, and its ID and name.
//!
//! A forked child keeps the scopes of the forking thread, and reads its own ID.

use std::cell::RefCell;
use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicU64, Ordering, compiler_fence};

use crate::record::context::{ContextBuf, Section};
use crate::record::value::{Fields, FieldsBuf, Value};
use crate::ring::registry::{THREAD_RINGS, close_thread_rings, set_in_scope};
use crate::sys::{fork, local, thread, thread_end};

/// The maximum nesting depth of scopes. A scope beyond this depth adds no fields.
const DEPTH_MAX: usize = 256;
/// Each thread reserves this many scope tokens at a time, so that tokens are unique across threads.
const TOKEN_BLOCK: u64 = 1 << 20;

static NEXT_TOKEN_BLOCK: AtomicU64 = AtomicU64::new(TOKEN_BLOCK);

thread_local! {
    /// The attributes that this thread adds to its records: its ID and name, and those of each
    /// scope that the application has entered on it. [`clear`] frees them after the destructors of
    /// other thread-locals have run, because those may log.
    static CONTEXT: ManuallyDrop<RefCell<ThreadContext>> =
        const { ManuallyDrop::new(RefCell::new(ThreadContext::new())) };
}

struct ThreadContext {
    /// The thread's nested scopes, outermost first. Each has a unique token, which the application
    /// passes to `exit` to end it, and its attributes, including those of the outer scopes. Only
    /// the first `depth` entries are open; the rest are kept to reuse their memory.
    scopes: Vec<(u64, ContextBuf)>,
    depth: usize,
    last_token: u64,
    /// A cache of the attributes `thread.id` and `thread.name`, preceded by the value of
    /// `fork::generation()` when they were read (0 if never). A fork changes that value, so the
    /// child process reads them again.
    identity: (u64, ContextBuf),
}

impl ThreadContext {
    const fn new() -> Self {
        let identity = (0, ContextBuf::new());
        Self { scopes: Vec::new(), depth: 0, last_token: TOKEN_BLOCK - 1, identity }
    }

    #[inline(always)]
    fn fields(&self) -> Fields<'_> {
        innermost(&self.scopes, self.depth)
    }

    fn push(&mut self, fields: Fields<'_>) -> Option<u64> {
        if self.depth == DEPTH_MAX {
            return None;
        }
        if self.depth == self.scopes.len() {
            thread_end::call_at_end(close_thread_rings);
            self.scopes.push(Default::default());
        }
        self.last_token += 1;
        if self.last_token.is_multiple_of(TOKEN_BLOCK) {
            // Relaxed: only uniqueness matters.
            self.last_token = NEXT_TOKEN_BLOCK.fetch_add(TOKEN_BLOCK, Ordering::Relaxed);
        }
        let (outer, unused) = self.scopes.split_at_mut(self.depth);
        unused[0].0 = self.last_token;
        unused[0].1.set(innermost(outer, self.depth), fields);
        self.depth += 1;
        Some(self.last_token)
    }

    #[cold]
    fn read_identity(&mut self) {
        thread_end::call_at_end(close_thread_rings);
        let (mut fields, mut buffer) = (FieldsBuf::default(), [0; _]);
        fields.push("thread.id", Value::Unsigned(thread::current_id()));
        fields.push("thread.name", Value::String(thread::current_name(&mut buffer)));
        self.identity.1.set(Fields::default(), fields.fields());
        self.identity.0 = fork::generation();
    }
}

#[inline(always)]
fn innermost(scopes: &[(u64, ContextBuf)], depth: usize) -> Fields<'_> {
    scopes.get(depth.wrapping_sub(1)).map(|(_, buffer)| buffer.fields()).unwrap_or_default()
}

/// Applies `change` to the thread's context scopes and returns its result. Returns `None` without
/// calling it if the thread is inside a log call or another update, as in a signal handler.
fn update<T>(change: impl FnOnce(&mut ThreadContext) -> Option<T>) -> Option<T> {
    CONTEXT.with(|context| {
        THREAD_RINGS.with(|thread_rings| {
            let mut thread_rings = thread_rings.try_borrow_mut().ok()?;
            let mut context = context.try_borrow_mut().ok()?;
            // SeqCst: a signal handler must see the borrows before anything changes.
            compiler_fence(Ordering::SeqCst);
            let outcome = change(&mut context);
            set_in_scope(&mut thread_rings, context.depth > 0);
            // SeqCst: a signal handler must see all changes before the borrows end.
            compiler_fence(Ordering::SeqCst);
            outcome
        })
    })
}

/// Opens a scope that adds `fields` to the thread's records. Returns a non-zero token for [`exit`].
///
/// Returns `None` beyond [`DEPTH_MAX`], and inside a log call.
pub(crate) fn enter(fields: Fields<'_>) -> Option<u64> {
    update(|context| context.push(fields))
}

/// Ends this thread's scope with `token`, and all scopes nested in it. Returns `false` if that
/// scope is not open.
pub(crate) fn exit(token: u64) -> bool {
    update(|context| {
        let open = &context.scopes[..context.depth];
        context.depth = open.iter().rposition(|(own, _)| *own == token)?;
        Some(())
    })
    .is_some()
}

/// Calls `then` with the attributes to add to a record: those of its logger (`bound`), those of the
/// thread's open scopes and, if `sends_thread` is set, the thread's ID and name.
///
/// Returns `None` in a signal handler that has interrupted an update of the thread's context.
#[inline(always)]
pub(crate) fn with_context<T>(
    bound: Fields<'_>,
    sends_thread: bool,
    then: impl FnOnce(Section<'_>) -> Option<T>,
) -> Option<T> {
    local::with(
        &CONTEXT,
        #[inline(always)]
        |cell| {
            if sends_thread && cell.try_borrow().ok()?.identity.0 != fork::generation() {
                cell.try_borrow_mut().ok()?.read_identity();
            }
            let context = cell.try_borrow().ok()?;
            let identity = if sends_thread { context.identity.1.fields().as_bytes() } else { &[] };
            then(Section([bound.as_bytes(), context.fields().as_bytes(), identity]))
        },
    )
}

/// Returns a copy of the fields of the thread's scopes.
pub(crate) fn current() -> ContextBuf {
    let mut copy = ContextBuf::new();
    CONTEXT.with(|context| {
        if let Ok(context) = context.try_borrow() {
            copy.set(context.fields(), Fields::default());
        }
    });
    copy
}

/// Returns whether the thread has entered a scope that adds attributes to its records. Also returns
/// `true` if that cannot be checked, because this call has interrupted an update of the scopes.
pub(super) fn is_active() -> bool {
    CONTEXT.with(|context| context.try_borrow().ok().is_none_or(|context| context.depth > 0))
}

/// Frees the thread's context when the thread exits.
pub(super) fn clear() {
    update(|context| Some(std::mem::replace(context, ThreadContext::new())));
}
