//! A private ticket cache in memory.

use std::ffi::{CString, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use crate::sys::gssapi::krb5::{Cache, Context, HostName};
use crate::sys::gssapi::{Error, Library, c_string};
use crate::sys::process::gate::Guard;
use crate::sys::sync::mutex::Mutex;

/// One ticket-granting ticket, and the service tickets that were obtained with it.
pub(crate) struct Tickets {
    pub(super) library: &'static Library,
    pub(super) cache_name: CString,
    /// For `drop`, which must not block. A new context would read files.
    context: Mutex<Option<Context>>,
    /// When the ticket-granting ticket expires, in seconds since 1970 by the KDC's clock.
    pub(crate) ends_at: u32,
    /// Whether [`Tickets::renew`] can extend that time.
    pub(crate) is_renewable: bool,
}

impl Tickets {
    /// Logs in to the KDC as `principal`, by default the keytab's first.
    pub(crate) fn from_keytab(
        library: &'static Library,
        keytab: &OsStr,
        principal: Option<&str>,
    ) -> Result<Self, Error> {
        Self::create(library, |context, cache| {
            let keytab = context.keytab(&c_string(keytab.as_bytes())?)?;
            // The login would report an unreadable keytab as a failed preauthentication.
            let first = keytab.first_name()?;
            let name = principal.map_or(Ok(first), |name| c_string(name.as_bytes()))?;
            cache.store(&keytab.log_in(&context.principal(&name)?)?)
        })
    }

    /// Copies a ticket cache, by default the user's. It must belong to `principal`, if given.
    pub(crate) fn from_cache(
        library: &'static Library,
        name: Option<&str>,
        principal: Option<&str>,
    ) -> Result<Self, Error> {
        let name = name.map(|name| c_string(name.as_bytes())).transpose()?;
        Self::create(library, |context, cache| {
            cache.copy_from(&context.cache(name.as_deref())?)?;

            let Some(principal) = principal else { return Ok(()) };
            let owner = cache.client()?.name()?;
            if owner != context.principal(&c_string(principal.as_bytes())?)?.name()? {
                return Err(Error::new(format!("it belongs to {owner:?}, not to {principal:?}")));
            }
            Ok(())
        })
    }

    /// Asks the KDC to extend the ticket-granting ticket, as `kinit -R` does.
    pub(crate) fn renew(&self) -> Result<Self, Error> {
        Self::create(self.library, |context, cache| {
            cache.store(&context.cache(Some(&self.cache_name))?.renew()?)
        })
    }

    pub(crate) fn time_left(&self) -> Result<Duration, Error> {
        let _guard = Guard::acquire();
        let context = Context::new(self.library)?;
        // Opening the cache tells the context how far the KDC's clock differs from ours.
        context.cache(Some(&self.cache_name))?;
        Ok(Duration::from_secs(self.ends_at.saturating_sub(context.now()?).into()))
    }

    /// Obtains a ticket for `service` on `host`, and returns the name under which it is stored.
    ///
    /// The name that a broker advertises is normally that in its principal, and reverse DNS often
    /// gives another. It is therefore canonicalized only if the KDC does not know it.
    pub(super) fn request(&self, service: &str, host: &str) -> Result<CString, Error> {
        let service = c_string(service.as_bytes())?;
        let host = c_string(host.to_ascii_lowercase().as_bytes())?;

        let _guard = Guard::acquire();
        let context = Context::new(self.library)?;
        let cache = context.cache(Some(&self.cache_name))?;
        let request = |kind| {
            let server = context.service(&service, &host, kind)?;
            cache.request(&server)?;
            server.name()
        };

        match request(HostName::Literal) {
            Err(error) if error.is_unknown_server() => request(HostName::Canonical),
            outcome => outcome,
        }
    }

    fn create(
        library: &'static Library,
        fill: impl FnOnce(&Context, &Cache<'_>) -> Result<(), Error>,
    ) -> Result<Self, Error> {
        let _guard = Guard::acquire();
        let context = Context::new(library)?;
        let cache_name = context.create_memory_cache()?;
        let cache = context.cache(Some(&cache_name))?;

        let granting = match fill(&context, &cache).and_then(|()| cache.granting_ticket()) {
            Ok(ticket) => ticket,
            Err(error) => {
                cache.destroy();
                return Err(error);
            }
        };
        let ends_at = granting.ends_at();
        let is_renewable = granting.is_renewable();
        drop(granting);
        drop(cache);

        Ok(Self { library, cache_name, context: Mutex::new(Some(context)), ends_at, is_renewable })
    }
}

impl Drop for Tickets {
    fn drop(&mut self) {
        let guard = Guard::try_acquire();
        let Some(context) = self.context.get_mut().take() else { return };
        if guard.is_none() {
            // The caller may be the sender, which must not wait for a fork or the exit.
            std::mem::forget(context);
            return;
        }

        if let Ok(cache) = context.cache(Some(&self.cache_name)) {
            cache.destroy();
        }
    }
}
