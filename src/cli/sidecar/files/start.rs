//! Describes where the files of a glob are read from, for the log at startup and after a reload.

use std::sync::Arc;

use logdrive::internals::cli::util::counted;

use crate::sidecar::files::rules::Rule;
use crate::sidecar::files::table::Table;

/// Returns a log line that says how many files of `rule` are read from their checkpoint, their end
/// and their beginning, or `None` if it has no files.
///
/// Call it after the first scan with `rule`. `last_known` is the highest checkpoint number from
/// before that scan.
pub(super) fn describe(rule: &Arc<Rule>, table: &Table, last_known: Option<u32>) -> Option<String> {
    let (resumed, new): (Vec<_>, Vec<_>) = table
        .iter()
        .filter(|known| known.is_followed())
        .filter(|known| known.rule.as_ref().is_some_and(|own| Arc::ptr_eq(own, rule)))
        .partition(|known| Some(known.saved.number) <= last_known);
    let (skipped, whole): (Vec<_>, Vec<_>) =
        new.iter().map(|known| known.cursor.offset).partition(|offset| *offset > 0);

    let end = format!("the end ({} skipped; see --start)", counted(skipped.iter().sum(), "byte"));
    let groups = [
        (resumed.len(), "the checkpoint (--start does not apply)"),
        (skipped.len(), &end),
        (whole.len(), "the beginning"),
    ];
    let groups = groups.into_iter().filter(|(count, _)| *count > 0);
    let groups =
        groups.map(|(count, from)| format!("{} from {from}", counted(count as u64, "file")));
    let text = Vec::from_iter(groups).join(", ");
    (!text.is_empty()).then(|| format!("{}: following {text}", rule.pattern))
}
