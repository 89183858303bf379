//! The contents of the files and variables that a destination's options name.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::outputs::request::CustomHeader;
use crate::outputs::sasl::Secret;
use crate::outputs::transport::tls::Material;
use crate::sys::sync::atomic_arc::AtomicArc;

/// The last usable contents of each file and variable, for the destination's servers and issuer.
/// All runs of a client share them, because a later one may be unable to read them itself, after it
/// has dropped root or cleared its environment.
///
/// They are no option, and so take no part in comparisons.
#[derive(Default)]
pub(crate) struct AcceptedSecrets {
    pub authorities: LastAccepted<Material>,
    /// The certificate and its key, which are accepted only as a pair.
    pub identity: LastAccepted<Material>,
    pub sasl: LastAccepted<Option<Secret>>,
    pub headers: LastAccepted<Vec<CustomHeader>>,
    pub proxy: LastAccepted<Option<Secret>>,
    /// The token for STS or a container's endpoint.
    #[cfg(all(feature = "http", feature = "tls"))]
    pub aws_token: LastAccepted<Option<Secret>>,
    may_be_late: AtomicBool,
}

impl AcceptedSecrets {
    /// Whether a pipeline starts without its secrets, because no open would return the error.
    pub(crate) fn may_be_late(&self) -> bool {
        // Relaxed: it is set before other threads get the client.
        self.may_be_late.load(Ordering::Relaxed)
    }

    pub(crate) fn allow_late(&self) {
        // Relaxed: see `may_be_late`.
        self.may_be_late.store(true, Ordering::Relaxed);
    }
}

impl PartialEq for AcceptedSecrets {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for AcceptedSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcceptedSecrets").finish_non_exhaustive()
    }
}

/// The last usable value of one secret. It has no lock that a fork could leave locked.
#[derive(Default)]
pub(crate) struct LastAccepted<T>(AtomicArc<T>);

/// The value of a secret that is to be used now.
pub(crate) struct Current<T, E> {
    pub value: T,
    /// Why it is an earlier value.
    pub failure: Option<E>,
}

impl<T: Clone + PartialEq> LastAccepted<T> {
    /// Keeps a value that was just read, or else falls back to the last. Fails if there is none.
    pub(crate) fn update<E>(&self, read: Result<T, E>) -> Result<Current<T, E>, E> {
        match read {
            Ok(value) => {
                self.0.swap(Some(Arc::new(value.clone())));
                Ok(Current { value, failure: None })
            }
            Err(failure) => match self.0.load() {
                Some(last) => Ok(Current { value: T::clone(&last), failure: Some(failure) }),
                None => Err(failure),
            },
        }
    }

    pub(crate) fn holds(&self, value: &T) -> bool {
        self.0.load().is_some_and(|last| *last == *value)
    }
}

impl<T, E: fmt::Display> Current<T, E> {
    /// Extends the `cause` of a failed login with the reason why the value may be outdated.
    #[cfg(feature = "http")]
    pub(crate) fn explain(&self, cause: String) -> String {
        match &self.failure {
            Some(failure) => format!("{cause}; {failure}"),
            None => cause,
        }
    }
}
