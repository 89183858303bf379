//! The client's side of a GSSAPI security context (RFC 2744).

use std::ffi::c_int;
use std::ptr::null_mut;

use crate::sys::gssapi::library::{Buffer, Handle, KeyValues, Oid, OidSet};
use crate::sys::gssapi::{Error, Tickets};
use crate::sys::process::gate::Guard;

/// 1.2.840.113554.1.2.2.
const KERBEROS: Oid = oid(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");
/// 1.2.840.113554.1.2.2.1.
const PRINCIPAL_NAME: Oid = oid(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01");

const GSS_C_INITIATE: c_int = 1;
const GSS_C_GSS_CODE: c_int = 1;
const GSS_C_MECH_CODE: c_int = 2;
const GSS_C_MUTUAL_FLAG: u32 = 2;
const GSS_C_INTEG_FLAG: u32 = 32;
const GSS_S_COMPLETE: u32 = 0;
const GSS_S_CONTINUE_NEEDED: u32 = 1;
const GSS_S_FAILURE: u32 = 13 << 16;

/// A login to one server, which must prove its identity too. Each handle is live or null.
pub(crate) struct SecurityContext<'a> {
    tickets: &'a Tickets,
    credential: Handle,
    server: Handle,
    raw: Handle,
    is_established: bool,
}

impl<'a> SecurityContext<'a> {
    /// Obtains the service ticket, so that no later call needs the KDC.
    pub(crate) fn new(tickets: &'a Tickets, service: &str, host: &str) -> Result<Self, Error> {
        let _guard = Guard::acquire();
        let name = tickets.request(service, host)?;
        let none = null_mut();
        let mut context =
            Self { tickets, credential: none, server: none, raw: none, is_established: false };
        let mut minor = 0;

        let import = tickets.library.gss_import_name;
        let text = borrow(name.to_bytes());
        // SAFETY: the buffer points into `name`, which the call copies.
        let major = unsafe { import(&mut minor, &text, &PRINCIPAL_NAME, &mut context.server) };
        context.check(major, minor)?;

        // An empty keytab stops the library from logging in with the host's default one.
        let places = [
            [c"ccache".as_ptr(), tickets.cache_name.as_ptr()],
            [c"client_keytab".as_ptr(), c"MEMORY:logdrive".as_ptr()],
        ];
        let store = KeyValues { count: places.len() as u32, elements: places.as_ptr() };
        let mechanism = KERBEROS;
        let mechanisms = OidSet { count: 1, elements: &mechanism };
        // SAFETY: both sets point to locals. The name and the last two results may be null.
        let major = unsafe {
            (tickets.library.gss_acquire_cred_from)(
                &mut minor,
                none,
                0,
                &mechanisms,
                GSS_C_INITIATE,
                &store,
                &mut context.credential,
                none,
                none,
            )
        };
        context.check(major, minor)?;
        Ok(context)
    }

    pub(crate) fn is_established(&self) -> bool {
        self.is_established
    }

    /// Takes the server's token, which is empty at first, and returns the next one to send.
    pub(crate) fn step(&mut self, token: &[u8]) -> Result<Vec<u8>, Error> {
        let _guard = Guard::acquire();
        let mut minor = 0;
        let mut output = Buffer::default();
        // SAFETY: the handles are ours, and the input points into `token`. The channel bindings
        // and the results that we do not need may be null.
        let major = unsafe {
            (self.tickets.library.gss_init_sec_context)(
                &mut minor,
                self.credential,
                &mut self.raw,
                self.server,
                &KERBEROS,
                GSS_C_MUTUAL_FLAG | GSS_C_INTEG_FLAG,
                0,
                null_mut(),
                &borrow(token),
                null_mut(),
                &mut output,
                null_mut(),
                null_mut(),
            )
        };

        self.is_established = major == GSS_S_COMPLETE;
        self.result(major, minor, output)
    }

    /// Verifies a message from the server, and returns its content.
    pub(crate) fn verify(&mut self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let _guard = Guard::acquire();
        let open = self.tickets.library.gss_unwrap;
        let mut minor = 0;
        let mut output = Buffer::default();
        // SAFETY: the context is ours, the input is only read, and the last results may be null.
        let major = unsafe {
            open(&mut minor, self.raw, &borrow(message), &mut output, null_mut(), null_mut())
        };
        self.result(major, minor, output)
    }

    /// Returns `content` as a signed message.
    pub(crate) fn sign(&mut self, content: &[u8]) -> Result<Vec<u8>, Error> {
        let _guard = Guard::acquire();
        let wrap = self.tickets.library.gss_wrap;
        let mut minor = 0;
        let mut output = Buffer::default();
        // SAFETY: the context is ours, the input is only read, and the state may be null.
        let major =
            unsafe { wrap(&mut minor, self.raw, 0, 0, &borrow(content), null_mut(), &mut output) };
        self.result(major, minor, output)
    }

    fn result(&self, major: u32, minor: u32, output: Buffer) -> Result<Vec<u8>, Error> {
        let bytes = self.take(output);
        self.check(major, minor)?;
        Ok(bytes)
    }

    fn check(&self, major: u32, minor: u32) -> Result<(), Error> {
        match major {
            GSS_S_COMPLETE | GSS_S_CONTINUE_NEEDED => Ok(()),
            GSS_S_FAILURE => Err(self.describe(minor, GSS_C_MECH_CODE)),
            _ => Err(self.describe(major, GSS_C_GSS_CODE)),
        }
    }

    fn describe(&self, status: u32, kind: c_int) -> Error {
        let display = self.tickets.library.gss_display_status;
        let mut output = Buffer::default();
        // SAFETY: takes any status, and leaves the buffer empty if it fails.
        unsafe { display(&mut 0, status, kind, &KERBEROS, &mut 0, &mut output) };
        Error::new(String::from_utf8_lossy(&self.take(output)).replace(char::is_control, " "))
    }

    /// Copies and frees a call's output.
    fn take(&self, mut output: Buffer) -> Vec<u8> {
        if output.value.is_null() {
            return Vec::new();
        }
        // SAFETY: each caller passes a buffer that the library has allocated with this length.
        unsafe {
            let bytes = std::slice::from_raw_parts(output.value, output.length).to_vec();
            (self.tickets.library.gss_release_buffer)(&mut 0, &mut output);
            bytes
        }
    }
}

impl Drop for SecurityContext<'_> {
    fn drop(&mut self) {
        let _guard = Guard::acquire();
        let library = self.tickets.library;
        // SAFETY: each call frees a live handle of ours, and ignores a null one.
        unsafe {
            (library.gss_delete_sec_context)(&mut 0, &mut self.raw, null_mut());
            (library.gss_release_name)(&mut 0, &mut self.server);
            (library.gss_release_cred)(&mut 0, &mut self.credential);
        }
    }
}

const fn oid(bytes: &'static [u8]) -> Oid {
    Oid { length: bytes.len() as u32, elements: bytes.as_ptr() }
}

fn borrow(bytes: &[u8]) -> Buffer {
    Buffer { length: bytes.len(), value: bytes.as_ptr() }
}
