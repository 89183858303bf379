//! AWS's Signature Version 4, for the requests of the HTTP outputs and for logging in to MSK.
//!
//! Each request and each login is signed when it is made, so only the keys can expire. They come
//! from `pipeline::credentials`, as does the clock.

mod canonical;
pub(crate) mod host;
pub(crate) mod msk;
pub(crate) mod refusal;
pub(crate) mod request;
pub(crate) mod signer;
#[cfg(test)]
mod tests;
