//! A producer's connection to a broker, without I/O.
//!
//! `session` is the state machine, `event` and `error` define what it reports, and `versions`
//! negotiates the API versions.

mod error;
mod event;
mod session;
mod versions;

pub(crate) use error::{CommandError, SessionError};
pub(crate) use event::{
    Answer, BrokerView, ClusterView, Event, Leader, Outcome, Produced, TopicView,
};
pub use session::Acks;
pub(crate) use session::{Authentication, ProduceRequest, Session, SessionOptions};
