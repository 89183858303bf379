//! Stands in for an issuer that a forked child cannot set up, for example without its keytab.
//!
//! If that failed the start, the child's records would be lost. They wait in the spool instead.

use super::error::CredentialsError;
use super::issuer;
use super::renewer::{Fetched, Source};
use crate::config::Settings;
use crate::outputs::sasl::Credentials;

pub(super) struct LateIssuer(pub Settings);

impl Source<Credentials> for LateIssuer {
    fn fetch(&mut self) -> Result<Fetched<Credentials>, CredentialsError> {
        let mut issuer = issuer(&self.0)?.expect("only the set-up of an issuer can have failed");
        issuer.fetch()
    }
}
