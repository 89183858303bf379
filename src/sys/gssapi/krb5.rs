//! Owners of libkrb5's objects. Whoever calls or drops one must hold a [`gate::Guard`].
//!
//! Each handle here is live: it comes from a successful call, only its owner's `drop` frees it, and
//! the owner borrows the context.

use std::ffi::{CStr, CString};
use std::ptr::{null, null_mut};

use crate::sys::gssapi::library::{Creds, Handle, KeytabEntry, text};
use crate::sys::gssapi::{Error, Library, c_string};
use crate::sys::process::gate;

/// How the host in a service's principal is treated.
#[derive(Clone, Copy)]
pub(super) enum HostName {
    /// `KRB5_NT_UNKNOWN`: it is used as it is.
    Literal = 0,
    /// `KRB5_NT_SRV_HST`: `krb5.conf` says whether DNS completes it.
    Canonical = 3,
}

/// The library's configuration and latest error, for one thread at a time.
pub(super) struct Context {
    library: &'static Library,
    raw: Handle,
}

// SAFETY: the library lets a context move between threads.
unsafe impl Send for Context {}

impl Context {
    pub(super) fn new(library: &'static Library) -> Result<Self, Error> {
        let mut context = Self { library, raw: null_mut() };
        // SAFETY: writes a new context, or null.
        let code = unsafe { (library.krb5_init_context)(&mut context.raw) };
        context.check(code)?;

        // SAFETY: the context is live, and the hooks neither unwind nor use their pointers.
        unsafe {
            (library.krb5_set_kdc_send_hook)(context.raw, before_kdc, null_mut());
            (library.krb5_set_kdc_recv_hook)(context.raw, after_kdc, null_mut());
        }
        Ok(context)
    }

    /// Returns the time in seconds since 1970, by the KDC's clock if that is known.
    pub(super) fn now(&self) -> Result<u32, Error> {
        let mut now = 0;
        // SAFETY: the context is live.
        self.check(unsafe { (self.library.krb5_timeofday)(self.raw, &mut now) })?;
        Ok(now)
    }

    pub(super) fn principal(&self, name: &CStr) -> Result<Principal<'_>, Error> {
        let mut raw = null_mut();
        // SAFETY: the context is live, and the name is a C string.
        self.check(unsafe { (self.library.krb5_parse_name)(self.raw, name.as_ptr(), &mut raw) })?;
        Ok(Principal { context: self, raw })
    }

    pub(super) fn service(
        &self,
        service: &CStr,
        host: &CStr,
        kind: HostName,
    ) -> Result<Principal<'_>, Error> {
        let build = self.library.krb5_sname_to_principal;
        let mut raw = null_mut();
        // SAFETY: the context is live, and both names are C strings.
        let code =
            unsafe { build(self.raw, host.as_ptr(), service.as_ptr(), kind as i32, &mut raw) };
        self.check(code)?;
        Ok(Principal { context: self, raw })
    }

    pub(super) fn keytab(&self, name: &CStr) -> Result<Keytab<'_>, Error> {
        let mut raw = null_mut();
        // SAFETY: the context is live, and the name is a C string.
        self.check(unsafe { (self.library.krb5_kt_resolve)(self.raw, name.as_ptr(), &mut raw) })?;
        Ok(Keytab { context: self, raw })
    }

    /// Opens a ticket cache, by default the user's.
    pub(super) fn cache(&self, name: Option<&CStr>) -> Result<Cache<'_>, Error> {
        let mut raw = null_mut();
        // SAFETY: the context is live, and the name is a C string.
        self.check(unsafe {
            match name {
                Some(name) => (self.library.krb5_cc_resolve)(self.raw, name.as_ptr(), &mut raw),
                None => (self.library.krb5_cc_default)(self.raw, &mut raw),
            }
        })?;
        Ok(Cache { context: self, raw })
    }

    /// Creates a cache that lasts until [`Cache::destroy`], and returns its name.
    pub(super) fn create_memory_cache(&self) -> Result<CString, Error> {
        let create = self.library.krb5_cc_new_unique;
        let mut raw = null_mut();
        // SAFETY: the context is live, and the hint may be null.
        self.check(unsafe { create(self.raw, c"MEMORY".as_ptr(), null(), &mut raw) })?;
        let cache = Cache { context: self, raw };

        // SAFETY: the cache is live, and owns the C string.
        let name = unsafe { text((self.library.krb5_cc_get_name)(self.raw, cache.raw)) };
        c_string(format!("MEMORY:{name}").as_bytes())
    }

    /// # Safety
    ///
    /// `principal` must be live.
    unsafe fn name_of(&self, principal: Handle) -> Result<CString, Error> {
        let mut raw = null();
        // SAFETY: both handles are live. Success gives a C string, which is copied and then freed.
        unsafe {
            self.check((self.library.krb5_unparse_name)(self.raw, principal, &mut raw))?;
            let name = CStr::from_ptr(raw).to_owned();
            (self.library.krb5_free_unparsed_name)(self.raw, raw);
            Ok(name)
        }
    }

    fn check(&self, code: i32) -> Result<(), Error> {
        if code == 0 {
            return Ok(());
        }
        // SAFETY: both calls allow a null context. The C string is copied and then freed.
        unsafe {
            let raw = (self.library.krb5_get_error_message)(self.raw, code);
            let message = text(raw);
            (self.library.krb5_free_error_message)(self.raw, raw);
            Err(Error { code, message })
        }
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: the context is live or null, and nothing borrows it.
        unsafe { (self.library.krb5_free_context)(self.raw) };
    }
}

extern "C" fn before_kdc(_: Handle, _: Handle, _: Handle, _: Handle, _: Handle, _: Handle) -> i32 {
    gate::begin_request();
    0
}

/// The library calls it after a failure too, and takes its result in place of `code`.
extern "C" fn after_kdc(
    _: Handle,
    _: Handle,
    code: i32,
    _: Handle,
    _: Handle,
    _: Handle,
    _: Handle,
) -> i32 {
    gate::end_request();
    code
}

pub(super) struct Principal<'a> {
    context: &'a Context,
    raw: Handle,
}

impl Principal<'_> {
    pub(super) fn name(&self) -> Result<CString, Error> {
        // SAFETY: the principal is live.
        unsafe { self.context.name_of(self.raw) }
    }
}

impl Drop for Principal<'_> {
    fn drop(&mut self) {
        // SAFETY: both handles are live.
        unsafe { (self.context.library.krb5_free_principal)(self.context.raw, self.raw) };
    }
}

pub(super) struct Ticket<'a> {
    context: &'a Context,
    raw: Creds,
}

impl Ticket<'_> {
    pub(super) fn ends_at(&self) -> u32 {
        self.raw.endtime
    }

    pub(super) fn is_renewable(&self) -> bool {
        self.raw.renew_till > self.raw.endtime
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        // SAFETY: a successful call has filled the structure.
        unsafe { (self.context.library.krb5_free_cred_contents)(self.context.raw, &mut self.raw) };
    }
}

pub(super) struct Keytab<'a> {
    context: &'a Context,
    raw: Handle,
}

impl<'a> Keytab<'a> {
    pub(super) fn first_name(&self) -> Result<CString, Error> {
        let context = self.context;
        let library = context.library;
        let mut cursor = null_mut();
        let mut entry = KeytabEntry::default();

        // SAFETY: the handles are live. The cursor and the entry are each used only after the call
        // that fills them has succeeded, and then freed once.
        unsafe {
            context.check((library.krb5_kt_start_seq_get)(context.raw, self.raw, &mut cursor))?;
            let code = (library.krb5_kt_next_entry)(context.raw, self.raw, &mut entry, &mut cursor);
            (library.krb5_kt_end_seq_get)(context.raw, self.raw, &mut cursor);
            context.check(code)?;

            let name = context.name_of(entry.principal);
            (library.krb5_free_keytab_entry_contents)(context.raw, &mut entry);
            name
        }
    }

    /// Asks the KDC for a ticket-granting ticket.
    pub(super) fn log_in(&self, client: &Principal<'_>) -> Result<Ticket<'a>, Error> {
        let context = self.context;
        let get = context.library.krb5_get_init_creds_keytab;
        let mut raw = Creds::default();
        // SAFETY: the handles are live, and the service and options may be null.
        let code =
            unsafe { get(context.raw, &mut raw, client.raw, self.raw, 0, null(), null_mut()) };
        context.check(code)?;
        Ok(Ticket { context, raw })
    }
}

impl Drop for Keytab<'_> {
    fn drop(&mut self) {
        // SAFETY: both handles are live.
        unsafe { (self.context.library.krb5_kt_close)(self.context.raw, self.raw) };
    }
}

pub(super) struct Cache<'a> {
    context: &'a Context,
    raw: Handle,
}

impl<'a> Cache<'a> {
    pub(super) fn client(&self) -> Result<Principal<'a>, Error> {
        let context = self.context;
        let get = context.library.krb5_cc_get_principal;
        let mut raw = null_mut();
        // SAFETY: both handles are live.
        context.check(unsafe { get(context.raw, self.raw, &mut raw) })?;
        Ok(Principal { context, raw })
    }

    /// Makes `ticket` the only content.
    pub(super) fn store(&self, ticket: &Ticket<'_>) -> Result<(), Error> {
        let context = self.context;
        let library = context.library;
        // SAFETY: the handles are live, including the ticket's client. Both calls copy.
        unsafe {
            context.check((library.krb5_cc_initialize)(
                context.raw,
                self.raw,
                ticket.raw.client,
            ))?;
            context.check((library.krb5_cc_store_cred)(context.raw, self.raw, &ticket.raw))
        }
    }

    pub(super) fn copy_from(&self, source: &Cache<'_>) -> Result<(), Error> {
        let context = self.context;
        let library = context.library;
        let client = source.client()?;
        // SAFETY: the handles are live.
        unsafe {
            context.check((library.krb5_cc_initialize)(context.raw, self.raw, client.raw))?;
            context.check((library.krb5_cc_copy_creds)(context.raw, source.raw, self.raw))
        }
    }

    /// Returns the stored ticket-granting ticket, even if it has expired.
    pub(super) fn granting_ticket(&self) -> Result<Ticket<'a>, Error> {
        let context = self.context;
        let client = self.client()?;
        let name = client.name()?;
        let realm = name.to_bytes().rsplit(|byte| *byte == b'@').next().unwrap_or_default();
        let server = context.principal(&c_string(&[b"krbtgt/", realm, b"@", realm].concat())?)?;

        let retrieve = context.library.krb5_cc_retrieve_cred;
        let wanted = Creds { client: client.raw, server: server.raw, ..Creds::default() };
        let mut raw = Creds::default();
        // SAFETY: the handles are live, including both in `wanted`.
        context.check(unsafe { retrieve(context.raw, self.raw, 0, &wanted, &mut raw) })?;
        Ok(Ticket { context, raw })
    }

    /// Asks the KDC to extend the ticket-granting ticket. The cache keeps the old one.
    pub(super) fn renew(&self) -> Result<Ticket<'a>, Error> {
        let context = self.context;
        let client = self.client()?;
        let renew = context.library.krb5_get_renewed_creds;
        let mut raw = Creds::default();
        // SAFETY: the handles are live, and the service may be null.
        context.check(unsafe { renew(context.raw, &mut raw, client.raw, self.raw, null()) })?;
        Ok(Ticket { context, raw })
    }

    /// Adds a ticket for `server` from the KDC, unless the cache has a valid one.
    pub(super) fn request(&self, server: &Principal<'_>) -> Result<(), Error> {
        let context = self.context;
        let client = self.client()?;
        let get = context.library.krb5_get_credentials;
        let wanted = Creds { client: client.raw, server: server.raw, ..Creds::default() };
        let mut copy = null_mut();
        // SAFETY: the handles are live, including both in `wanted`. Success gives a copy to free.
        unsafe {
            context.check(get(context.raw, 0, self.raw, &wanted, &mut copy))?;
            (context.library.krb5_free_creds)(context.raw, copy);
        }
        Ok(())
    }

    pub(super) fn destroy(self) {
        // SAFETY: both handles are live. This frees the cache's, so it is not closed again.
        unsafe { (self.context.library.krb5_cc_destroy)(self.context.raw, self.raw) };
        std::mem::forget(self);
    }
}

impl Drop for Cache<'_> {
    fn drop(&mut self) {
        // SAFETY: both handles are live.
        unsafe { (self.context.library.krb5_cc_close)(self.context.raw, self.raw) };
    }
}
