//! Fields that many records share: bound to a logger, or to a scope on the current thread.
//!
//! The fields are stored with the records, so they survive a crash, and `redact` applies to them.
//! [`Context`] documents their precedence and their limits.

use std::fmt;
use std::marker::PhantomData;

pub use crate::client::logger::context::scoped::Scoped;
use crate::client::to_value::{ToValue, ValueWriter};
use crate::primitives::names::is_reserved;
use crate::record::context::ContextBuf;
use crate::record::json::hexadecimal_id;
use crate::record::value::{Fields, FieldsBuf, Value};
use crate::ring::registry::scope;

/// Fields to add to many records, with [`Logger::with`](crate::Logger::with), [`Context::enter`] or
/// [`Context::scope`].
///
/// ```
/// use logdrive::Context;
///
/// # let log = logdrive::Client::for_tests()?;
/// let db = log.named("db").with(&Context::new().with("shard", 3));
/// let _request = Context::new().with("request_id", "r-17").enter();
/// logdrive::info!(db, rows = 2, "query finished");
///
/// let record = &log.logged()[0];
/// let values = ["rows", "logger", "shard", "request_id"].map(|name| record.attribute(name));
/// assert_eq!(values, [Some("2"), Some("db"), Some("3"), Some("r-17")]);
/// # Ok::<(), logdrive::Error>(())
/// ```
///
/// If names collide, the call's own attribute wins, then the logger's, then the innermost scope's.
///
/// A context, a logger and a thread's scopes each hold up to 64 fields in 4 KiB. A value that does
/// not fit becomes `[truncated]`, and the field `_truncated` marks omitted fields. A name that
/// starts with the reserved `logdrive.` gets the prefix `_`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Context(ContextBuf);

impl Context {
    /// Creates an empty context.
    pub const fn new() -> Self {
        Self(ContextBuf::new())
    }

    /// Returns the fields of the current thread's scopes, to pass them to another thread or task.
    pub fn current() -> Self {
        Self(scope::current())
    }

    /// Adds a field, replacing any of the same name.
    #[must_use]
    pub fn with(self, name: &str, value: impl ToValue) -> Self {
        let mut field = FieldsBuf::default();
        value.write_value(ValueWriter { name, out: &mut field });
        self.with_fields(field.fields())
    }

    /// Adds the fields `trace_id` and `span_id` in hexadecimal. Outputs such as OTLP map them to
    /// their own trace fields. An ID of all zeros is invalid and is not added.
    #[must_use]
    pub fn with_trace(self, trace_id: [u8; 16], span_id: [u8; 8]) -> Self {
        let mut fields = FieldsBuf::default();
        for (name, id) in [("trace_id", &trace_id[..]), ("span_id", &span_id)] {
            let is_valid = id.iter().any(|byte| *byte != 0);
            if is_valid {
                fields.push(name, Value::String(hexadecimal_id(id, &mut [[0; 2]; _])));
            }
        }
        self.with_fields(fields.fields())
    }

    /// Adds the fields to every record that this thread logs, with any client, until the result is
    /// dropped. Scopes nest up to 256 deep; a deeper one adds nothing.
    ///
    /// Do not hold the result across `.await`, because other tasks on the thread would get the
    /// fields. Use [`Context::scope`] instead.
    pub fn enter(&self) -> Scope {
        Scope { token: scope::enter(&self.0), not_send: PhantomData }
    }

    /// Runs a future in this context, on any runtime. The context is entered during each poll, and
    /// while the future is dropped, so destructors that run at a cancellation have it too.
    pub fn scope<F: IntoFuture>(self, future: F) -> Scoped<F::IntoFuture> {
        Scoped::new(self, future.into_future())
    }

    #[inline(always)]
    pub(super) fn fields(&self) -> Fields<'_> {
        self.0.fields()
    }

    pub(super) fn with_fields(&self, fields: Fields<'_>) -> Self {
        let mut combined = ContextBuf::new();
        with_legal_names(fields, &mut |fields| combined.set(self.fields(), fields));
        Self(combined)
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Context").field(&self.fields()).finish()
    }
}

fn with_legal_names(fields: Fields<'_>, then: &mut dyn FnMut(Fields<'_>)) {
    if !fields.pairs().any(|(name, _)| is_reserved(name)) {
        return then(fields);
    }

    let mut renamed = FieldsBuf::default();
    for (name, value) in fields {
        let prefix: &[u8] = if is_reserved(name) { b"_" } else { b"" };
        renamed.push([prefix, name].concat(), value);
    }
    then(renamed.fields());
}

/// An entered [`Context`]. Dropping it ends the scope, and any scope that was entered after it.
///
/// ```
/// # let log = logdrive::Client::for_tests()?;
/// let scope = logdrive::Context::new().with("user", "ada").enter();
/// log.info("signed in");
/// drop(scope);
/// assert_eq!(log.logged()[0].attribute("user"), Some("ada"));
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Debug)]
#[must_use = "the scope ends when this is dropped"]
pub struct Scope {
    token: Option<u64>,
    /// The scope belongs to the thread that entered it.
    not_send: PhantomData<*const ()>,
}

impl Drop for Scope {
    fn drop(&mut self) {
        if let Some(token) = self.token {
            scope::exit(token);
        }
    }
}

pub(crate) mod binding;
mod scoped;
#[cfg(test)]
#[cfg(not(any(loom, miri)))]
mod tests;
