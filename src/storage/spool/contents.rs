//! Lists the contents of a segment for indexing.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::storage::spool::compact::Summary;
use crate::storage::spool::disk::Directory;
use crate::storage::spool::format::Address;
use crate::storage::spool::frame::Frame;
use crate::storage::spool::scan::{Found, Item, Sections, Trust, next_item};
use crate::storage::spool::segment::{Segment, SegmentBytes};

/// The maximum number of times that a recovered file is mapped. A page that failed to load stays
/// zeroed in its mapping, so retrying the read needs a new mapping.
pub(super) const MAPPINGS_MAX: u32 = 3;

/// The valid group headers and stored batches that were found in a part of a segment.
pub(super) struct Scan {
    pub(super) bytes: SegmentBytes,
    pub(super) items: Vec<Found>,
    /// The byte ranges between the valid items.
    pub(super) corrupt: Vec<Range<usize>>,
    pub(super) summary: Option<Summary>,
}

impl Scan {
    pub(super) fn of(
        bytes: SegmentBytes,
        sections: impl IntoIterator<Item = Range<usize>>,
        trust: Trust,
    ) -> Self {
        let mut items = Vec::new();
        let mut corrupt = Vec::new();
        for mut rest in sections {
            while !rest.is_empty() {
                let found = next_item(&bytes, &bytes.segment.address, rest.clone(), trust);

                let skipped = rest.start..found.map_or(rest.end, |found| found.offset);
                if !skipped.is_empty() {
                    corrupt.push(skipped);
                }

                let Some(found) = found else { break };
                rest.start = found.end();
                items.push(found);
            }
        }
        Self { bytes, items, corrupt, summary: None }
    }

    pub(super) fn frames(&self) -> impl Iterator<Item = Frame> {
        self.items.iter().filter_map(|found| match found.item {
            Item::Frame(header) => Some(Frame::new(self.bytes.clone(), found.offset, header)),
            Item::Group(_) => None,
        })
    }

    /// Opens a segment file and scans all of it, verifying every checksum.
    pub(super) fn of_file(
        directory: &Directory,
        path: &Path,
        address: Address,
    ) -> io::Result<Self> {
        let mut mappings = 0;
        loop {
            let segment = Arc::new(Segment::open(directory, path.to_owned(), address)?);
            let bytes = segment.load(0..segment.view.len())?;
            let sections = Sections::of(&bytes, &address, segment.committed()).ranges;
            let summary = Summary::read(&bytes);
            let scan = Self { summary, ..Self::of(bytes, sections, Trust::Nothing) };

            mappings += 1;
            if !segment.is_dead() || mappings == MAPPINGS_MAX {
                return Ok(scan);
            }
        }
    }
}
