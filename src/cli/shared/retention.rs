//! Logs a receiver's effective retention and what it deletes.

use std::time::Duration;

use logdrive::internals::cli::util::counted;
use logdrive::receiver::Options;

use crate::service;

/// The smallest segment size. A lower `--keep-bytes` cannot hold one full segment.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;
const UNITS: [(u64, &str); 4] = [(86_400, "day"), (3_600, "hour"), (60, "minute"), (1, "second")];

pub(crate) struct RetentionLog {
    limits: String,
    deleted_bytes: u64,
}

impl RetentionLog {
    /// Logs the limits, if any, and warns about those that keep almost nothing.
    pub(crate) fn start(options: &Options) -> Self {
        if options.keep == Some(Duration::ZERO) {
            service::warn("--keep 0 deletes all records within seconds; omit it to keep them");
        }
        if let Some(bytes @ ..SEGMENT_BYTES_MIN) = options.keep_bytes {
            service::warn(&format!(
                "--keep-bytes {bytes} is below 1MiB and may delete all records within seconds; \
                 use a size such as 200GiB, or omit it for no limit"
            ));
        }

        let age = options.keep.map(|age| format!("older than {} (--keep)", spell(age)));
        let size = options
            .keep_bytes
            .map(|bytes| format!("beyond a total of {} (--keep-bytes)", counted(bytes, "byte")));
        let limits = Vec::from_iter(age.into_iter().chain(size)).join(" or ");
        if !limits.is_empty() {
            service::info(&format!("retention: deleting segments {limits}"));
        }
        Self { limits, deleted_bytes: 0 }
    }

    /// Logs the deletions since the last call, given the total since startup.
    pub(crate) fn update(&mut self, deleted_bytes: u64) {
        let bytes = deleted_bytes - self.deleted_bytes;
        self.deleted_bytes = deleted_bytes;
        if bytes > 0 {
            service::info(&format!("retention: deleted {bytes} bytes of segments {}", self.limits));
        }
    }
}

/// Warns if `text`, which was parsed as `age`, was probably meant as days or months.
pub(crate) fn warn_if_ambiguous(text: &str, age: Duration) {
    if age.is_zero() {
        return;
    }

    let (meaning, fix) = match (text.parse::<u64>(), text.trim().strip_suffix('M')) {
        (Ok(count), _) => (counted(count, "second"), format!("{count}s, or {count}d for days")),
        (_, Some(count)) => {
            (spell(age), format!("{count}m, or days for months, such as 180d for six"))
        }
        _ => return,
    };
    service::warn(&format!("--keep {text} deletes records after {meaning}; write {fix}"));
}

/// Formats `age` in the largest unit that divides it.
fn spell(age: Duration) -> String {
    let seconds = age.as_secs();
    let unit =
        UNITS.into_iter().find(|(size, _)| seconds >= *size && seconds.is_multiple_of(*size));
    match unit {
        Some((size, name)) if age.subsec_nanos() == 0 => counted(seconds / size, name),
        _ => format!("{} seconds", age.as_secs_f64()),
    }
}
