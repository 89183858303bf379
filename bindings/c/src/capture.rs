//! Reads the records of a `memory://` client, for an application's tests.

use std::ffi::{c_char, c_void};

use logdrive_bindings::guard;
use logdrive_core::internals::bindings::sys::sanitizers;
use logdrive_core::{Code, LoggedRecord};

use crate::arguments::terminate;
use crate::attributes::Attribute;
use crate::codes;
use crate::handles::{self, ClientHandle};

/// A captured record. Valid only during the callback. All strings are NUL-terminated UTF-8.
#[repr(C)]
pub struct Record {
    /// The library's sizeof(logdrive_record).
    pub struct_size: u32,
    /// One of LOGDRIVE_SEVERITY_*.
    pub severity: i32,
    /// The stream that the record was written to.
    pub topic: *const c_char,
    /// The record key, or NULL.
    pub key: *const c_char,
    /// The formatted message.
    pub text: *const c_char,
    /// The length of `text` in bytes.
    pub text_length: u64,
    /// The attributes, all of LOGDRIVE_KIND_TEXT.
    pub attributes: *const Attribute,
    /// The number of attributes.
    pub attributes_count: u64,
}

/// Receives captured records. Must not throw or longjmp.
pub type RecordCallback =
    Option<unsafe extern "C" fn(record: *const Record, user_data: *mut c_void)>;

/// Removes the records of a client opened with "memory://", and passes each to `callback` on the
/// calling thread, in time order. Other clients have none.
///
/// # Safety
/// `callback` can be called with `user_data`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_take_records(
    client: *mut ClientHandle,
    callback: RecordCallback,
    user_data: *mut c_void,
) -> i32 {
    guard::blocking(|| {
        let callback = callback.ok_or(Code::InvalidArgument)?;
        for mut logged in handles::client(client)?.take_records() {
            let LoggedRecord { severity, topic, key, text, attributes, .. } = &mut logged;
            let attributes: Vec<_> = attributes.iter_mut().map(attribute).collect();
            let record = Record {
                struct_size: size_of::<Record>() as u32,
                severity: *severity as i32,
                topic: terminate(topic),
                key: key.as_mut().map_or(std::ptr::null(), terminate),
                text_length: text.len() as u64,
                text: terminate(text),
                attributes: attributes.as_ptr(),
                attributes_count: attributes.len() as u64,
            };

            // SAFETY: promised by the caller; `logged` and `attributes` outlive the call.
            sanitizers::call_host(|| unsafe { callback(&raw const record, user_data) });
        }
        Ok(())
    })
}

fn attribute((name, value): &mut (String, String)) -> Attribute {
    Attribute {
        struct_size: size_of::<Attribute>() as u32,
        kind: codes::LOGDRIVE_KIND_TEXT,
        name_length: name.len() as u64,
        name: terminate(name),
        text_length: value.len() as u64,
        text: terminate(value),
        integer: 0,
        real: 0.0,
    }
}
