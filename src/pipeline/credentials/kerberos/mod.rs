//! Keeps a Kerberos ticket-granting ticket current, from a keytab or a ticket cache. `login` uses
//! it for each connection.

mod login;

use std::ffi::{OsStr, OsString};
use std::sync::Arc;

use super::error::CredentialsError;
use super::renewer::{Fetched, Source};
use crate::config::SaslSettings;
use crate::outputs::sasl::{Credentials, Gssapi};
use crate::outputs::transport::private_file;
use crate::sys::gssapi::{self, Library, Tickets};
use login::Kerberos;

const KINIT: &str = "run kinit, or set sasl.kerberos.keytab";

pub(super) struct TicketSource {
    library: &'static Library,
    keytab: Option<OsString>,
    cache: Option<String>,
    principal: Option<String>,
    service: String,
    /// When the ticket that was last seen in the cache expires.
    cached_ends_at: Option<u32>,
    current: Option<Arc<Tickets>>,
}

impl TicketSource {
    pub(super) fn new(sasl: &SaslSettings) -> Result<Self, CredentialsError> {
        let library = Library::load().map_err(failure)?;
        let keytab = match &sasl.kerberos_keytab {
            Some(path) => {
                // Like any other missing secret, this fails the set-up.
                private_file::read(path)?;
                Some(path.clone().into_os_string())
            }
            None if sasl.kerberos_ticket_cache.is_some() => None,
            None => std::env::var_os("KRB5_CLIENT_KTNAME").filter(|name| !name.is_empty()),
        };

        Ok(Self {
            library,
            keytab,
            cache: sasl.kerberos_ticket_cache.clone(),
            principal: sasl.kerberos_principal.clone(),
            service: sasl.kerberos_service_name.clone(),
            cached_ends_at: None,
            current: None,
        })
    }

    fn log_in(&self, keytab: &OsStr) -> Result<Tickets, CredentialsError> {
        Tickets::from_keytab(self.library, keytab, self.principal.as_deref()).map_err(|error| {
            failure(format!("cannot log in with the keytab {}: {error}", keytab.display()))
        })
    }

    fn read_cache(&self) -> Result<Tickets, CredentialsError> {
        Tickets::from_cache(self.library, self.cache.as_deref(), self.principal.as_deref())
            .map_err(|error| failure(format!("cannot use the ticket cache: {error}; {KINIT}")))
    }

    /// Takes the cache's ticket if someone has replaced it, and otherwise extends our own copy.
    fn adopt_or_renew(&mut self, cached: Tickets) -> Result<Arc<Tickets>, gssapi::Error> {
        let is_unchanged = self.cached_ends_at == Some(cached.ends_at);
        self.cached_ends_at = Some(cached.ends_at);

        if is_unchanged && let Some(own) = &self.current {
            if own.is_renewable && !own.time_left()?.is_zero() {
                return own.renew().map(Arc::new);
            }
            // An earlier renewal has extended our copy, but not the cache's.
            if own.ends_at > cached.ends_at {
                return Ok(own.clone());
            }
        }
        Ok(Arc::new(cached))
    }
}

impl Source<Credentials> for TicketSource {
    fn fetch(&mut self) -> Result<Fetched<Credentials>, CredentialsError> {
        let tickets = match &self.keytab {
            Some(keytab) => Arc::new(self.log_in(keytab)?),
            None => self
                .adopt_or_renew(self.read_cache()?)
                .map_err(|error| failure(format!("cannot renew the ticket: {error}")))?,
        };

        let lifetime = tickets.time_left().map_err(failure)?;
        if lifetime.is_zero() {
            return Err(failure(format!("the ticket has expired; {KINIT}")));
        }
        self.current = Some(tickets.clone());

        let kerberos = Kerberos { tickets, service: self.service.clone() };
        let value = Credentials::Gssapi(Gssapi(Arc::new(kerberos)));
        Ok(Fetched { value, lifetime: Some(lifetime) })
    }

    fn name(&self) -> &'static str {
        "the Kerberos KDC"
    }
}

fn failure(cause: impl std::fmt::Display) -> CredentialsError {
    CredentialsError::Issuer(format!("Kerberos: {cause}"))
}
