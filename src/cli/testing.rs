//! The private items that integration tests, benchmarks and fuzz targets use.
//!
//! The dead-code lint cannot see what is exported, so list single items.
#![allow(missing_docs, reason = "its modules only group what they export")]

pub mod account {
    pub use crate::inspect::account::Account;
}

pub mod catalogue {
    pub use crate::inspect::catalogue::{Catalogue, Entry};
}

pub mod consumer {
    pub use crate::consumer::wire::{
        FETCH_VERSIONS, FetchRequest, Fetched, LIST_OFFSETS_VERSIONS, Listed, Wanted, decode_fetch,
        decode_list_offsets, encode_fetch, encode_list_offsets,
    };
}

#[cfg(any(test, fuzzing))]
pub mod fuzz {
    pub use crate::sidecar::files::fuzz::{checkpoint_file, log_file};
    pub use crate::sidecar::listen::fuzz::{otlp_request, relp_session, syslog_stream};
}

#[cfg(not(fuzzing))]
pub mod references {
    pub use crate::commands::command;
    pub use crate::shared::metrics::definitions::GROUPS;
}

pub mod records {
    pub use crate::inspect::records::{ReadError, for_each};
}

#[cfg(test)]
#[path = "../../tests/support/mutations.rs"]
mod mutations;

#[test]
fn harnesses_accept_truncated_and_mutated_seeds() {
    let seeds = |target| format!("{}/../../fuzz/seeds/{target}", env!("CARGO_MANIFEST_DIR"));
    mutations::replay(&seeds("checkpoint_file"), fuzz::checkpoint_file);
    mutations::replay(&seeds("log_file"), fuzz::log_file);
    mutations::replay(&seeds("otlp_request"), fuzz::otlp_request);
    mutations::replay(&seeds("relp_session"), fuzz::relp_session);
    mutations::replay(&seeds("syslog_stream"), fuzz::syslog_stream);
}
