//! Checks a file or standard stream.

use logdrive::internals::cli::config::LocalTarget;

use crate::commands::doctor::{Findings, MEBIBYTE, file_system};
use crate::shared::target;

pub(super) fn check(findings: &mut Findings, place: &LocalTarget) {
    if let Err(error) = target::probe(place) {
        return findings.bad(format!("{place} is not writable: {error}"));
    }

    let system = match place {
        LocalTarget::File(path) => path.parent().and_then(file_system),
        LocalTarget::Stdout | LocalTarget::Stderr => None,
    };
    let free = system.map(|it| format!(": {} MiB free", it.free_bytes / MEBIBYTE));
    findings.good(format!("{place} is writable{}", free.unwrap_or_default()));
}
