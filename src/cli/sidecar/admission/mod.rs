//! The path into the pipeline that all listeners and the journal share.
//!
//! A source encodes messages under a [`Policy`], which filters them and enforces the size limits,
//! and pushes the resulting [`Records`] into the [`Queue`]. It acknowledges only after the queue
//! reports the commit, and nothing that the queue accepts is too large for a batch. Input that is
//! not admitted is counted through the [`Source`].

mod drops;
mod numbers;
mod policy;
mod queue;
mod saved_drops;
mod source;

pub(crate) use policy::{Attribute, Message, Model, Policy, RecordLimits, Records, char_boundary};
pub(crate) use queue::{InputKind, Queue};
pub(crate) use saved_drops::SavedDrops;
pub(crate) use source::{Refusal, Source};
