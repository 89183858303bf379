//! A producer's connection to a broker, without I/O.
//!
//! `session` is the state machine, `event` and `error` define what it reports, and `versions`
//! negotiates the API versions.

mod error;
mod event;
mod session;
mod versions;

pub(crate) use error::CommandError;
pub(crate) use event::Answer;
pub(crate) use event::BrokerView;
pub(crate) use event::ClusterView;
pub(crate) use event::Event;
pub(crate) use event::Leader;
pub(crate) use event::Outcome;
pub(crate) use event::Produced;
pub(crate) use event::TopicView;
pub use session::Acks;
pub(crate) use session::Authentication;
pub(crate) use session::ProduceRequest;
pub(crate) use session::Session;
pub(crate) use session::SessionOptions;
