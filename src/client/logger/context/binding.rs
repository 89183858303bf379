//! What the bindings need of a [`Context`] and a [`Scope`], beyond their public API.

use crate::client::logger::context::{Context, Scope, scope};
use crate::record::value::Fields;

/// Creates a context from typed fields.
pub fn from_fields(fields: Fields<'_>) -> Context {
    Context::new().with_fields(fields)
}

/// Returns the size of the fields.
pub fn encoded_bytes(context: &Context) -> usize {
    context.fields().as_bytes().len()
}

/// Consumes the guard without ending its scope, and returns the number with which [`exit`] ends it.
/// Returns `None` if the scope could not be entered.
pub fn into_token(mut scope: Scope) -> Option<u64> {
    scope.token.take()
}

/// Ends a scope of this thread. Returns `false` if it is not open.
pub fn exit(token: u64) -> bool {
    scope::exit(token)
}
