//! The contents of the files and variables that a destination's options name.

use std::sync::Arc;

use once_cell::race::OnceBox;

use crate::outputs::request::CustomHeader;
use crate::outputs::sasl::Secret;
use crate::outputs::transport::tls::Material;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Secrets {
    pub tls: Material,
    pub sasl: Option<Secret>,
    pub http: HttpSecrets,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct HttpSecrets {
    pub headers: Vec<CustomHeader>,
    /// The proxy's `user:password`.
    pub proxy: Option<Secret>,
}

/// The secrets as they were when the client was opened. A forked child may be unable to read them
/// itself, because it has dropped root or cleared its environment.
///
/// They are no option, and so take no part in comparisons.
#[derive(Clone, Debug, Default)]
pub(crate) struct InitialSecrets(Arc<OnceBox<Secrets>>);

impl InitialSecrets {
    pub(crate) fn get(&self) -> Option<&Secrets> {
        self.0.get()
    }

    pub(crate) fn set(&self, secrets: Secrets) {
        let _the_first_stay = self.0.set(Box::new(secrets));
    }
}

impl PartialEq for InitialSecrets {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
