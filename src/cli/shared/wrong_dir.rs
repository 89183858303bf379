//! Diagnostics for directories without receiver data, and for segments that readers skip.

use std::path::{Path, PathBuf};

use logdrive::internals::cli::segments::layout;
use logdrive::internals::cli::segments::layout::TopicPartition;
use logdrive::internals::cli::slots;

use crate::shared::Outcome;
use crate::stdio;

/// Explains why each directory has no matching data. Returns `Bad` if the user evidently meant
/// another directory or command.
pub(crate) fn explain(dirs: &[PathBuf], topic: Option<&str>) -> Outcome {
    let mut outcome = Outcome::Good;
    for dir in dirs {
        let shown = dir.display();
        let topics = layout::partitions(dir).unwrap_or_default();

        if let Some(whole) = receiver_dir(dir) {
            outcome = Outcome::Bad;
            stdio::remark(format_args!(
                "logdrive: {shown} is inside a receiver's data directory; use {}",
                whole.display()
            ));
        } else if slots::find(dir).is_ok_and(|slots| !slots.is_empty()) {
            outcome = Outcome::Bad;
            stdio::remark(format_args!(
                "logdrive: {shown} is a spool: inspect it with `logdrive spool {shown}`"
            ));
        } else if let Some(topic) = topic
            && !topics.is_empty()
        {
            let mut topics: Vec<_> = topics.into_iter().map(|partition| partition.topic).collect();
            topics.dedup();
            let topics = topics.join(", ");
            stdio::remark(format_args!("logdrive: no topic {topic} in {shown}, only {topics}"));
        } else {
            stdio::remark(format_args!("logdrive: no receiver data in {shown}"));
        }
    }
    outcome
}

/// Warns about segments that are not read because another program renamed them.
pub(crate) fn warn_of_renamed(dirs: &[PathBuf]) {
    // Errors are ignored, because reading the directory reports them.
    for path in dirs.iter().flat_map(|dir| layout::renamed_segments(dir).unwrap_or_default()) {
        stdio::remark(format_args!(
            "logdrive: skipped a segment without the .log extension: {}",
            path.display()
        ));
    }
}

/// Returns the receiver's directory if `dir` is one of its partition directories.
fn receiver_dir(dir: &Path) -> Option<PathBuf> {
    let dir = std::path::absolute(dir).ok()?;
    TopicPartition::parse(dir.file_name()?.to_str()?)?;
    let has_segments = layout::segments(&dir).is_ok_and(|segments| !segments.is_empty());
    if has_segments { dir.parent().map(Path::to_owned) } else { None }
}
