//! What several subcommands share: their clients, the search for slots and processes, delivery
//! reports, metrics and the printing of records.

pub(crate) mod client_kind;
pub(crate) mod control;
pub(crate) mod dead_letters;
pub(crate) mod delivery;
pub(crate) mod empty_answer;
pub(crate) mod figures;
pub(crate) mod filter;
pub(crate) mod finder;
pub(crate) mod gap_report;
pub(crate) mod health;
pub(crate) mod input;
pub(crate) mod json;
pub(crate) mod level_filters;
pub(crate) mod metrics;
pub(crate) mod option_file;
pub(crate) mod orphans;
pub(crate) mod plain_text;
pub(crate) mod printer;
pub(crate) mod processes;
pub(crate) mod progress;
pub(crate) mod prometheus;
pub(crate) mod published;
pub(crate) mod record_json;
pub(crate) mod record_origin;
pub(crate) mod registration;
pub(crate) mod retention;
pub(crate) mod sites;
pub(crate) mod stored;
pub(crate) mod summary;
pub(crate) mod target;
pub(crate) mod terminal_view;
pub(crate) mod toml_file;
pub(crate) mod totals;
pub(crate) mod units;
pub(crate) mod usage;
pub(crate) mod wrong_dir;

/// The result of a subcommand that ran to completion.
pub(crate) enum Outcome {
    /// No problem was found.
    Good,
    /// Records are missing or damaged, or a check failed.
    Bad,
    /// No problem was found, but one cannot be ruled out.
    Unknown,
}
