//! The native half of the Python package `logdrive`. Code that need not be fast is in
//! `python/logdrive`.
//!
//! `lazy` starts the core's client at the first record, and `logger` and `client` are the Python
//! classes. `attributes`, `values` and `text` convert Python objects, `records` converts
//! `logging.LogRecord`s, and `notices` reports warnings.
//!
//! Invariants: logdrive's threads never touch the interpreter, every blocking call detaches from
//! it, and a log call raises no `Exception`.
//!
//! A method or destructor first calls `forced_unwind::park_instead` if it can release the GIL or
//! run Python code, as any allocation of a container can. Finalization would otherwise unwind a
//! daemon thread through it.

use pyo3::prelude::*;

mod attributes;
mod bound;
mod client;
mod errors;
mod lazy;
mod logger;
mod notices;
mod origin;
mod originals;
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

    /// Marks the interpreter as shutting down, after which collected clients do not wait.
    #[pyo3::pyfunction]
    fn _set_end(is_end: bool) {
        crate::lazy::set_end(is_end);
    }
}
