//! Kerberos through MIT's library, which is loaded at run time.
//!
//! [`Tickets`] is a private ticket cache in memory, and [`SecurityContext`] one login with it. The
//! host's configuration, keytabs and ticket caches are only read, and no default of the process or
//! the thread is changed.
//!
//! Any call except [`Library::load`] and dropping [`Tickets`] may block, and during exit for ever.
//! It must run in a thread that nothing joins. `process::gate` says why.

mod context;
mod krb5;
mod library;
mod tickets;

pub(crate) use context::SecurityContext;
pub(crate) use library::Library;
pub(crate) use tickets::Tickets;

/// `KRB5KDC_ERR_S_PRINCIPAL_UNKNOWN`.
const UNKNOWN_SERVER: i32 = -1_765_328_377;
/// `KRB5_REALM_UNKNOWN` and `KRB5_CONFIG_NODEFREALM`.
const UNKNOWN_REALM: [i32; 2] = [-1_765_328_230, -1_765_328_160];

/// A failure, in the library's words, which contain no key or ticket.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}{}", self.advice())]
pub(crate) struct Error {
    /// The library's error code, or 0.
    code: i32,
    message: String,
}

impl Error {
    /// Whether the KDC does not know the service's principal.
    pub(crate) fn is_unknown_server(&self) -> bool {
        self.code == UNKNOWN_SERVER
    }

    fn advice(&self) -> &'static str {
        if UNKNOWN_REALM.contains(&self.code) {
            "; check /etc/krb5.conf or set KRB5_CONFIG (java.security.krb5.conf is not read)"
        } else {
            ""
        }
    }

    fn new(message: impl Into<String>) -> Self {
        Self { code: 0, message: message.into() }
    }
}

fn c_string(bytes: &[u8]) -> Result<std::ffi::CString, Error> {
    std::ffi::CString::new(bytes).map_err(|_| Error::new("a name contains NUL"))
}
