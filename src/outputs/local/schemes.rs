//! The URL schemes of the local outputs, which have no sessions.

use std::time::Duration;

use crate::outputs::scheme::Scheme;
use crate::outputs::session::{Broken, Routing};

pub(crate) static FILE: Scheme = scheme("file");
pub(crate) static STDOUT: Scheme = scheme("stdout");
pub(crate) static STDERR: Scheme = scheme("stderr");

const fn scheme(name: &'static str) -> Scheme {
    Scheme {
        name,
        protocol: "lines",
        ports: [0, 0],
        routing: Routing::AnyServer,
        is_numbered: false,
        acknowledgement_deadline: Duration::from_secs(30),
        is_serial: true,
        makes_documents: false,
        dated: None,
        api: None,
        connect: |_| Box::new(|_| Err(Broken("a local output has no connections".to_owned()))),
    }
}
