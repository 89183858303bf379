//! The native half of the Python package `logdrive`: calls, conversions and the logging fast path.
//!
//! `lazy` starts the core's client at the first record, `logger` and `client` are what Python
//! holds, `attributes`, `values` and `text` convert Python objects, `records` converts
//! `logging.LogRecord`s, `notices` says what would else go unseen. What needs no speed is Python,
//! in `python/logdrive`. Invariants: no thread of ours touches the interpreter; whatever may wait
//! waits detached from it; a log call raises no `Exception`.

use pyo3::prelude::*;

mod attributes;
mod bound;
mod client;
mod errors;
mod lazy;
mod logger;
mod notices;
mod origin;
mod records;
mod shapes;
mod stats;
mod text;
mod trace;
mod values;

/// The module `logdrive._native`.
#[pymodule]
mod _native {
    #[pymodule_export]
    use crate::client::Client;
    #[pymodule_export]
    use crate::logger::Logger;
    #[pymodule_export]
    use crate::records::RecordHandler;

    /// The version of the package.
    #[pymodule_export]
    const VERSION: &str = env!("CARGO_PKG_VERSION");

    /// Says whether the interpreter is ending: clients that are collected then wait for nothing.
    #[pyo3::pyfunction]
    fn _set_end(is_end: bool) {
        crate::lazy::set_end(is_end);
    }
}
