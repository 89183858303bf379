//! The index of the orphans that pile up in an outage. With it, a short run reads a bounded number
//! of slots, however many wait.
//!
//! It lists the *settled* orphans of one destination, oldest first. Those have records that it may
//! deliver, no arena, and nothing to warn of. Such a slot can only shrink or vanish, so its row
//! stays an upper bound for the quota. A scan skips all but the oldest. Adoption reads them all
//! once they can be sent or must be evicted.
//!
//! The index is only a cache: a slot without a row is read as usual. Its first line is the CRC-32C
//! of the others. Each of those has a slot's instance, its creation time in nanoseconds since 1970,
//! the bytes of its segments, those of its other files, and the CRC-32C of each ancestor's token.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use crate::primitives::checksum::crc32c;
use crate::primitives::ids::InstanceId;
use crate::primitives::sort;
use crate::storage::slots::files::{SCAN_MARK_PREFIX, read_bounded};
use crate::storage::slots::inventory::claim::Claimant;
use crate::storage::slots::inventory::entry::Entry;
use crate::storage::slots::listing::Listing;
use crate::sys::fs::file;
use crate::sys::process;

/// A directory of up to this many slots has no index. They may be the workers of one server.
pub(super) const UNINDEXED_MAX: usize = 64;
/// The number of the oldest rows whose slots a scan reads all the same. They are the next to be
/// sent or evicted.
const READ_MAX: usize = 16;
/// The read limit, which is enough for 100,000 rows.
const BYTES_MAX: u64 = 16 << 20;

/// The rows whose slots a scan skips.
#[derive(Default)]
pub(super) struct Index {
    pub(super) rows: Vec<Row>,
}

#[derive(Clone)]
pub(super) struct Row {
    pub(super) instance: InstanceId,
    pub(super) created_nanos: u128,
    pub(super) segment_bytes: u64,
    pub(super) overhead_bytes: u64,
    /// The checksums, in hexadecimal and separated by commas.
    ancestors: String,
}

impl Index {
    /// Returns the path of the index of `client` in the directory of `listing`, if it needs one.
    pub(super) fn path(client: Claimant<'_>, listing: &Listing) -> Option<PathBuf> {
        let adopter = client.adopter?;
        if listing.names.len() <= UNINDEXED_MAX || adopter.destination().is_local() {
            return None;
        }

        let destination = adopter.destination().id();
        let keys = (adopter.key.as_ref().map(|key| key.hash.id()), &adopter.chosen_key);
        let Claimant { name, program, .. } = client;
        let user = file::effective_user();
        let scope = crc32c(format!("{name} {destination} {keys:?} {program:?} {user}").as_bytes());

        // Any release removes a file with this prefix together with the last slot.
        Some(listing.dir.join(format!("{SCAN_MARK_PREFIX}index-{scope:08x}")))
    }

    /// Reads the index at `path`, without the slots that `listing` lacks. A damaged one is empty.
    pub(super) fn read(path: &Path, listing: &Listing) -> Self {
        let text = read_bounded(path, BYTES_MAX).unwrap_or_default();
        let (stored, lines) = text.split_once('\n').unwrap_or_default();
        if stored != checksum(lines) {
            return Self::default();
        }

        let present = HashSet::<InstanceId>::from_iter(listing.instances());
        let rows = lines.lines().filter_map(Row::parse);
        let rows = rows.filter(|row| present.contains(&row.instance)).skip(READ_MAX);

        // A close answers for the records of this process's descendants, so it must see them.
        let own = checksum(&process::token());
        Self { rows: rows.filter(|row| !row.ancestors.contains(&own)).collect() }
    }

    /// Replaces the index at `path`. A concurrent writer may damage it, which the checksum shows.
    pub(super) fn write(path: &Path, mut rows: Vec<Row>) -> io::Result<()> {
        sort::by_key(&mut rows, |row| row.created_nanos);

        let mut lines = String::new();
        for Row { instance, created_nanos, segment_bytes, overhead_bytes, ancestors } in rows {
            let _infallible = writeln!(
                lines,
                "{instance} {created_nanos} {segment_bytes} {overhead_bytes} {ancestors}"
            );
        }

        let text = format!("{}\n{lines}", checksum(&lines));
        let mut file = file::open_private(path, OpenOptions::new().write(true).create(true))?;
        file.write_all(text.as_bytes())?;
        file.set_len(text.len() as u64)
    }
}

impl Row {
    pub(super) fn of(slot: &Entry, overhead_bytes: u64) -> Self {
        let ancestors = Vec::from_iter(slot.slot_notes().ancestors.iter().map(|it| checksum(it)));
        Self {
            instance: slot.instance,
            created_nanos: created_nanos(slot),
            segment_bytes: slot.segment_bytes(),
            overhead_bytes,
            ancestors: ancestors.join(","),
        }
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        Some(Self {
            instance: InstanceId::parse(words.next()?)?,
            created_nanos: words.next()?.parse().ok()?,
            segment_bytes: parse_bytes(words.next()?)?,
            overhead_bytes: parse_bytes(words.next()?)?,
            ancestors: words.next()?.to_owned(),
        })
    }
}

/// Returns 0 if that is unknown.
pub(super) fn created_nanos(slot: &Entry) -> u128 {
    let since_epoch = slot.created().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    since_epoch.unwrap_or_default().as_nanos()
}

/// Refuses a size so large that the sum of all rows could overflow.
fn parse_bytes(word: &str) -> Option<u64> {
    word.parse().ok().filter(|bytes| *bytes <= u64::MAX / BYTES_MAX)
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc32c(text.as_bytes()))
}
