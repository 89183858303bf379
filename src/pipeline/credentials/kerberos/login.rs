//! The client's side of GSSAPI (RFC 4752) without a security layer, as Kafka uses it.
//!
//! The Kerberos library blocks while it asks the KDC for a service ticket. Each login therefore has
//! a short-lived thread, which makes all its calls. A ticket that comes too late for its connection
//! is kept for the next.

use std::fmt;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};

use zeroize::Zeroizing;

use crate::outputs::sasl::{Initiator, Login, SaslError, Step};
use crate::primitives::own_thread;
use crate::sys::gssapi::{self, SecurityContext, Tickets};

/// The limit on the threads that use one ticket-granting ticket. They accumulate if the KDC hangs.
const LOGINS_MAX: usize = 64;
/// The bit with which a server offers, and a client chooses, to protect no later message.
const NO_SECURITY_LAYER: u8 = 1;

/// The credentials for GSSAPI.
#[derive(Clone)]
pub(super) struct Kerberos {
    pub tickets: Arc<Tickets>,
    /// The first component of the brokers' principals.
    pub service: String,
}

impl fmt::Debug for Kerberos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kerberos").field("service", &self.service).finish_non_exhaustive()
    }
}

impl Initiator for Kerberos {
    fn start(&self, host: &str) -> Result<Box<dyn Login>, SaslError> {
        if Arc::strong_count(&self.tickets) > LOGINS_MAX {
            return Err(failure("too many logins are waiting; check the KDC"));
        }

        let (challenges, from_server) = mpsc::channel();
        let (to_server, replies) = mpsc::channel();
        let kerberos = self.clone();
        let host = host.to_owned();
        let started = own_thread::start("logdrive-login", move || {
            let outcome = negotiate(&kerberos, &host, |token| {
                to_server.send(Reply::Next(token)).map_err(failure)?;
                from_server.recv().map_err(failure)
            });
            let _may_be_closed = to_server.send(outcome.map_or_else(Reply::Failed, Reply::Last));
        });

        started.map_err(|error| failure(format!("cannot start a thread: {error}")))?;
        Ok(Box::new(LoginThread { challenges, replies, has_sent_last: false }))
    }
}

/// What the thread has for the server.
enum Reply {
    Next(Vec<u8>),
    Last(Vec<u8>),
    Failed(SaslError),
}

/// One login. Dropping it lets its thread end.
struct LoginThread {
    challenges: Sender<Vec<u8>>,
    replies: Receiver<Reply>,
    has_sent_last: bool,
}

impl Login for LoginThread {
    fn answer(&mut self, message: &[u8]) -> Step {
        if self.has_sent_last {
            return Step::Done;
        }
        let _reported_by_poll = self.challenges.send(message.to_vec());
        Step::Wait
    }

    fn poll(&mut self) -> Result<Option<Zeroizing<Vec<u8>>>, SaslError> {
        match self.replies.try_recv() {
            Ok(Reply::Next(message)) => Ok(Some(Zeroizing::new(message))),
            Ok(Reply::Last(message)) => {
                self.has_sent_last = true;
                Ok(Some(Zeroizing::new(message)))
            }
            Ok(Reply::Failed(error)) => Err(error),
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => Err(failure("the login panicked")),
        }
    }
}

/// Returns the client's last message. `exchange` sends each earlier one, and returns the answer.
fn negotiate(
    kerberos: &Kerberos,
    host: &str,
    exchange: impl Fn(Vec<u8>) -> Result<Vec<u8>, SaslError>,
) -> Result<Vec<u8>, SaslError> {
    let Kerberos { tickets, service } = kerberos;
    let explain = |error: gssapi::Error| {
        let advice = if error.is_unknown_server() {
            "; check sasl.kerberos.service_name, and use the host in the broker's principal"
        } else {
            ""
        };
        failure(format!("cannot log in to {service}/{host}: {error}{advice}"))
    };

    let mut context = SecurityContext::new(tickets, service, host).map_err(explain)?;
    let mut challenge = Vec::new();
    while !context.is_established() {
        challenge = exchange(context.step(&challenge).map_err(explain)?)?;
    }

    let offer = context.verify(&challenge).map_err(explain)?;
    if !matches!(offer[..], [layers, _, _, _] if layers & NO_SECURITY_LAYER != 0) {
        return Err(SaslError::Malformed("it requires a GSSAPI security layer"));
    }
    context.sign(&[NO_SECURITY_LAYER, 0, 0, 0]).map_err(explain)
}

fn failure(cause: impl fmt::Display) -> SaslError {
    SaslError::Kerberos(cause.to_string())
}
