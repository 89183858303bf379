//! The call sites of `sites.h` as Rust statements, in a static library for `with_rust.cpp`.
#![allow(unsafe_code, missing_docs, reason = "these functions are called from C++")]

use std::ffi::{CStr, c_char};
use std::sync::OnceLock;
use std::time::Duration;

use logdrive::{Client, info};

const PATHS: [&str; 4] =
    ["/api/v1/cart/items", "/api/v1/orders/checkout", "/healthz", "/static/app.js"];
const USERS: [&str; 7] = ["ada", "grace", "edsger", "barbara", "donald", "frances", "ken"];

static CLIENT: OnceLock<Client> = OnceLock::new();

type Site = extern "C" fn(u32);

macro_rules! site {
    ($number:ident, $($statement:tt)+) => {{
        extern "C" fn site($number: u32) {
            if let Some(log) = CLIENT.get() {
                info!(log, $($statement)+);
            }
        }
        site as Site
    }};
}

macro_rules! component {
    () => {
        [
            site!(
                n,
                "order {} of customer {} took {} us, {} of the limit",
                n + 1_000_000,
                n * 3,
                n % 1000,
                f64::from(n) * 0.37
            ),
            site!(
                n,
                "GET {} returned {} in {:.2} ms",
                path(n),
                200 + n % 3,
                f64::from(n % 9973) * 0.013
            ),
            site!(n, "user {} opened session {:08x}", user(n), n.wrapping_mul(2_654_435_761)),
            site!(n, "queue depth is {}", n % 512),
            site!(n, "wrote {} bytes at offset {}", n % 65536, u64::from(n) * 4096),
            site!(
                n,
                "load {:.1}, hit ratio {:.3}",
                f64::from(n % 640) * 0.1,
                f64::from(n % 997) / 997.0
            ),
            site!(n, "{:<10} was denied access to {}", user(n), path(n)),
            site!(n, "attempt {} of {} failed with code {}", n % 3 + 1, 3, -i64::from(n % 111)),
            site!(
                n,
                "filled {:5} at {:10.4} for {}",
                n % 9000,
                100.0 + f64::from(n % 7919) * 0.0025,
                user(n)
            ),
            site!(
                n,
                "{} sent {} bytes to {} on port {} in {} packets",
                user(n),
                n % 100_003,
                path(n),
                32768 + n % 28232,
                n % 71
            ),
        ]
    };
}

/// Each component has a line of its own, and so its own descriptors.
#[unsafe(no_mangle)]
pub static RUST_SITES: [[Site; 10]; 5] = [
    component!(), // gateway
    component!(), // billing
    component!(), // search
    component!(), // storage
    component!(), // matcher
];

fn path(number: u32) -> &'static str {
    PATHS[number as usize % PATHS.len()]
}

fn user(number: u32) -> &'static str {
    USERS[number as usize % USERS.len()]
}

/// # Safety
/// `url` is a C string.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn rust_open(url: *const c_char) -> bool {
    // SAFETY: promised by the caller.
    let url = unsafe { CStr::from_ptr(url) }.to_string_lossy();
    Client::open(&url).is_ok_and(|client| CLIENT.set(client).is_ok())
}

/// Returns whether every call was accepted and delivered.
#[unsafe(no_mangle)]
pub extern "C" fn rust_flush() -> bool {
    let is_whole = |client: &Client| {
        client.flush(Duration::from_secs(60)).is_ok() && client.stats().refused_total() == 0
    };
    CLIENT.get().is_some_and(is_whole)
}
