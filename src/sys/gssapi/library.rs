//! Loads the library, and declares what we use of `krb5.h`, `gssapi.h` and `gssapi_ext.h`.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};

use once_cell::race::OnceBox;

use crate::sys::gssapi::Error;
use crate::sys::process::gate;

/// It depends on libkrb5, so its handle also finds that library's functions.
const FILE: &CStr = c"libgssapi_krb5.so.2";
const PACKAGES: &str = "MIT Kerberos 1.15 or newer: the package libgssapi-krb5-2 (Debian, Ubuntu) \
    or krb5-libs (Red Hat, Alpine)";

static LOADED: OnceBox<Library> = OnceBox::new();

/// A pointer to something that only the library reads.
pub(super) type Handle = *mut c_void;
type Text = *const c_char;
type SendHook = extern "C" fn(Handle, Handle, Handle, Handle, Handle, Handle) -> i32;
type ReceiveHook = extern "C" fn(Handle, Handle, i32, Handle, Handle, Handle, Handle) -> i32;

/// `krb5_data`.
#[derive(Default)]
#[repr(C)]
pub(super) struct Data {
    magic: i32,
    length: c_uint,
    data: Handle,
}

/// `krb5_keyblock`.
#[derive(Default)]
#[repr(C)]
pub(super) struct Keyblock {
    magic: i32,
    enctype: i32,
    length: c_uint,
    contents: Handle,
}

/// `krb5_creds`. Times are seconds since 1970, which the library treats as unsigned.
#[derive(Default)]
#[repr(C)]
pub(super) struct Creds {
    pub magic: i32,
    pub client: Handle,
    pub server: Handle,
    pub keyblock: Keyblock,
    pub authtime: u32,
    pub starttime: u32,
    pub endtime: u32,
    pub renew_till: u32,
    pub is_skey: c_uint,
    pub ticket_flags: i32,
    pub addresses: Handle,
    pub ticket: Data,
    pub second_ticket: Data,
    pub authdata: Handle,
}

/// `krb5_keytab_entry`.
#[derive(Default)]
#[repr(C)]
pub(super) struct KeytabEntry {
    magic: i32,
    pub principal: Handle,
    timestamp: u32,
    vno: c_uint,
    key: Keyblock,
}

/// `gss_buffer_desc`.
#[derive(Default)]
#[repr(C)]
pub(super) struct Buffer {
    pub length: usize,
    pub value: *const u8,
}

/// `gss_OID_desc`.
#[repr(C)]
pub(super) struct Oid {
    pub length: u32,
    pub elements: *const u8,
}

/// `gss_OID_set_desc`.
#[repr(C)]
pub(super) struct OidSet {
    pub count: usize,
    pub elements: *const Oid,
}

/// `gss_key_value_set_desc`.
#[repr(C)]
pub(super) struct KeyValues {
    pub count: u32,
    pub elements: *const [Text; 2],
}

macro_rules! functions {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)+) => {
        /// The library's functions. It is never unloaded.
        pub(crate) struct Library {
            $(pub(super) $name: unsafe extern "C" fn($($argument),*) $(-> $result)?,)+
        }

        impl Library {
            fn open(file: &CStr) -> Result<Self, Error> {
                // SAFETY: the name is a C string. The library's symbols stay local.
                let module = loaded(unsafe { libc::dlopen(file.as_ptr(), libc::RTLD_NOW) })?;
                Ok(Self {$(
                    // SAFETY: the module is open, the name ends in NUL, and the address is that of
                    // a function which MIT's headers declare with this type.
                    $name: unsafe {
                        type Function = unsafe extern "C" fn($($argument),*) $(-> $result)?;
                        let name = concat!(stringify!($name), "\0");
                        let address = loaded(libc::dlsym(module, name.as_ptr().cast()))?;
                        std::mem::transmute::<Handle, Function>(address)
                    },
                )+})
            }
        }
    };
}

functions! {
    gss_acquire_cred_from(
        &mut u32, Handle, u32, &OidSet, c_int, &KeyValues, &mut Handle, Handle, Handle
    ) -> u32;
    gss_delete_sec_context(&mut u32, &mut Handle, Handle) -> u32;
    gss_display_status(&mut u32, u32, c_int, &Oid, &mut u32, &mut Buffer) -> u32;
    gss_import_name(&mut u32, &Buffer, &Oid, &mut Handle) -> u32;
    gss_init_sec_context(
        &mut u32, Handle, &mut Handle, Handle, &Oid, u32, u32, Handle, &Buffer, Handle,
        &mut Buffer, Handle, Handle
    ) -> u32;
    gss_release_buffer(&mut u32, &mut Buffer) -> u32;
    gss_release_cred(&mut u32, &mut Handle) -> u32;
    gss_release_name(&mut u32, &mut Handle) -> u32;
    gss_unwrap(&mut u32, Handle, &Buffer, &mut Buffer, Handle, Handle) -> u32;
    gss_wrap(&mut u32, Handle, c_int, u32, &Buffer, Handle, &mut Buffer) -> u32;
    krb5_cc_close(Handle, Handle) -> i32;
    krb5_cc_copy_creds(Handle, Handle, Handle) -> i32;
    krb5_cc_default(Handle, &mut Handle) -> i32;
    krb5_cc_destroy(Handle, Handle) -> i32;
    krb5_cc_get_name(Handle, Handle) -> Text;
    krb5_cc_get_principal(Handle, Handle, &mut Handle) -> i32;
    krb5_cc_initialize(Handle, Handle, Handle) -> i32;
    krb5_cc_new_unique(Handle, Text, Text, &mut Handle) -> i32;
    krb5_cc_resolve(Handle, Text, &mut Handle) -> i32;
    krb5_cc_retrieve_cred(Handle, Handle, i32, &Creds, &mut Creds) -> i32;
    krb5_cc_store_cred(Handle, Handle, &Creds) -> i32;
    krb5_free_context(Handle);
    krb5_free_cred_contents(Handle, &mut Creds);
    krb5_free_creds(Handle, *mut Creds);
    krb5_free_error_message(Handle, Text);
    krb5_free_keytab_entry_contents(Handle, &mut KeytabEntry) -> i32;
    krb5_free_principal(Handle, Handle);
    krb5_free_unparsed_name(Handle, Text);
    krb5_get_credentials(Handle, i32, Handle, &Creds, &mut *mut Creds) -> i32;
    krb5_get_error_message(Handle, i32) -> Text;
    krb5_get_init_creds_keytab(Handle, &mut Creds, Handle, Handle, i32, Text, Handle) -> i32;
    krb5_get_renewed_creds(Handle, &mut Creds, Handle, Handle, Text) -> i32;
    krb5_init_context(&mut Handle) -> i32;
    krb5_kt_close(Handle, Handle) -> i32;
    krb5_kt_end_seq_get(Handle, Handle, &mut Handle) -> i32;
    krb5_kt_next_entry(Handle, Handle, &mut KeytabEntry, &mut Handle) -> i32;
    krb5_kt_resolve(Handle, Text, &mut Handle) -> i32;
    krb5_kt_start_seq_get(Handle, Handle, &mut Handle) -> i32;
    krb5_parse_name(Handle, Text, &mut Handle) -> i32;
    krb5_set_kdc_recv_hook(Handle, ReceiveHook, Handle);
    krb5_set_kdc_send_hook(Handle, SendHook, Handle);
    krb5_sname_to_principal(Handle, Text, Text, i32, &mut Handle) -> i32;
    krb5_timeofday(Handle, &mut u32) -> i32;
    krb5_unparse_name(Handle, Handle, &mut Text) -> i32;
}

impl Library {
    /// Loads the library at the first call. This reads no Kerberos configuration.
    pub(crate) fn load() -> Result<&'static Self, Error> {
        if cfg!(target_feature = "crt-static") {
            return Err(Error::new(format!(
                "a static build, such as the image's, cannot load a library; use logdrive's build \
                 for glibc, with {PACKAGES}"
            )));
        }

        loop {
            if let Some(library) = LOADED.get() {
                return Ok(library);
            }
            gate::register_handlers();
            let _first_wins = LOADED.set(Box::new(Self::open(FILE)?));
        }
    }
}

/// Checks the result of `dlopen` or `dlsym`.
fn loaded(address: Handle) -> Result<Handle, Error> {
    if !address.is_null() {
        return Ok(address);
    }
    // SAFETY: the result is null, or a C string that lasts until this thread's next such call.
    let cause = unsafe { text(libc::dlerror()) };
    Err(Error::new(format!("{cause}; install {PACKAGES}")))
}

/// Copies a message, without its control characters.
///
/// # Safety
///
/// `message` must be null or a C string.
pub(super) unsafe fn text(message: Text) -> String {
    if message.is_null() {
        return String::new();
    }
    // SAFETY: the caller's promise.
    unsafe { CStr::from_ptr(message) }.to_string_lossy().replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_unsuitable_library_names_the_package() {
        for file in [c"libgssapi_absent.so.2", c"libc.so.6"] {
            let error = Library::open(file).map(drop).unwrap_err().to_string();
            assert!(error.contains("libgssapi-krb5-2") && error.contains("krb5-libs"), "{error}");
        }
    }
}
