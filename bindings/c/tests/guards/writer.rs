//! Implements `writer.h` with the Rust macros. The layout must list the attributes.
//! The program's `main` is in C.
#![no_main]

use std::ffi::{CStr, c_char, c_int};
use std::sync::OnceLock;
use std::time::Duration;

use logdrive::{Client, Logger};

static CLIENT: OnceLock<Client> = OnceLock::new();
static LOGGERS: OnceLock<Vec<Logger>> = OnceLock::new();

fn client() -> &'static Client {
    CLIENT.get().expect("the writer is open")
}

#[unsafe(no_mangle)]
unsafe extern "C" fn writer_open(url: *const c_char, loggers_count: usize) {
    // SAFETY: the caller passes a C string.
    let url = unsafe { CStr::from_ptr(url) }.to_string_lossy();
    let client = CLIENT.get_or_init(|| Client::open(&url).expect("the URL is valid"));
    let mut loggers = vec![Logger::clone(client)];
    loggers.extend((1..loggers_count).map(|index| client.named(&index.to_string())));
    assert!(LOGGERS.set(loggers).is_ok());
}

#[unsafe(no_mangle)]
extern "C" fn writer_flush() {
    client().flush(Duration::from_secs(60)).expect("the file is writable");
}

#[unsafe(no_mangle)]
extern "C" fn writer_renew_identity() {
    client().renew_identity().expect("the client is open");
}

#[unsafe(no_mangle)]
extern "C" fn writer_refused() -> u64 {
    client().stats().refused_total()
}

#[unsafe(no_mangle)]
unsafe extern "C" fn writer_log(logger: usize, number: c_int, text: *const u8, length: usize) {
    let log = &LOGGERS.get().expect("the writer is open")[logger];
    // SAFETY: the caller passes `length` bytes of ASCII.
    let text = unsafe { str::from_utf8_unchecked(std::slice::from_raw_parts(text, length)) };
    let negative = -number;
    let real = f64::from(number) + 0.5;
    let long = i64::from(number) * 7;
    // Attributes take the same leaf as format arguments, whose types an unoptimized crate would
    // need thousands of steps to find.
    logdrive::info!(log, negative, real, long, first = text, second = text, "");
}
