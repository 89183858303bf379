//! Passes the bytes of a log file to the parser. It skips holes, recognizes a container's log, and
//! says where the records are from.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use logdrive::internals::cli::record::names::FILE_NAME;

use crate::parser::emitter::Sink;
use crate::parser::read_time::Now;
use crate::parser::{Boundary, Format, Framing, Input, Parser, Progress, containers};
use crate::sidecar::files::holes::{self, HOLE};
use crate::sidecar::files::pod;
use crate::sidecar::kubernetes::PodMetadata;

const UTF_8_BOM: &[u8] = "\u{feff}".as_bytes();

/// Unread bytes of one file.
#[derive(Clone, Copy)]
pub(crate) struct Block<'a> {
    pub(crate) path: &'a Path,
    /// Returns the paths that `path` leads through if it is a symlink. They contain the pod and
    /// container names, so it is called only for container logs.
    pub(crate) links: &'a dyn Fn() -> Arc<[PathBuf]>,
    pub(crate) pod: Option<&'a PodMetadata>,
    /// The first bytes of the file, which give its encoding.
    pub(crate) prefix: &'a [u8],
    pub(crate) offset: u64,
    pub(crate) bytes: &'a [u8],
    pub(crate) boundary: Boundary,
    /// NULs from this offset on are text, because no power failure can have left them.
    pub(crate) holes_until: u64,
}

impl<'a> Block<'a> {
    /// Returns the block without its first `bytes`.
    pub(crate) fn after(self, bytes: usize) -> Self {
        Self { offset: self.offset + bytes as u64, bytes: &self.bytes[bytes..], ..self }
    }

    /// Returns the length of the hole with which the block begins. A power failure leaves one, and
    /// so does a writer without O_APPEND at the start of its file, when that is truncated.
    fn leading_hole_bytes(&self) -> usize {
        let nuls = || self.bytes.iter().take_while(|byte| **byte == 0).count();
        if self.prefix.starts_with(&[0, 0]) {
            return nuls();
        }
        if self.offset >= self.holes_until || !self.bytes.starts_with(HOLE) {
            return 0;
        }

        // The next block must still begin with a hole, however few NULs follow.
        let nuls = nuls();
        let may_go_on = nuls == self.bytes.len() && self.boundary != Boundary::Final;
        if may_go_on { nuls - HOLE.len() } else { nuls }
    }

    /// Returns the attributes of the container whose log this is.
    fn resource(&self, links: &'a [PathBuf], format: &Format) -> Vec<(&'a str, &'a str)> {
        let is_taken = |name: &str| {
            name == FILE_NAME || format.attributes.iter().any(|(taken, _)| taken == name)
        };

        let mut resource: Vec<(&str, &str)> = pod::attributes(self.path, links);
        for (name, value) in self.pod.iter().flat_map(|pod| &pod.attributes) {
            if !is_taken(name) {
                resource.push((name, value));
            }
        }
        resource
    }
}

/// Parses any number of files.
pub(crate) struct FileParser {
    pub(crate) lines: Parser,
    /// The offset of the last hole that was skipped, until the caller takes it.
    pub(crate) hole: Option<u64>,
    scratch: containers::Scratch,
}

impl FileParser {
    pub(crate) fn new(record_bytes_max: usize) -> Self {
        Self { lines: Parser::new(record_bytes_max), hole: None, scratch: Default::default() }
    }

    /// Emits the complete records of `block` until `sink` is full. Returns the bytes consumed.
    pub(crate) fn parse(
        &mut self,
        block: Block<'_>,
        format: &Format,
        progress: &mut Progress,
        sink: &mut dyn Sink,
        now: Now,
    ) -> usize {
        // The lines that a power failure has turned into a hole end the record before them.
        let mut consumed = 0;
        while let Some(length) = holes::find(block.after(consumed), format) {
            let bytes = &block.bytes[consumed..consumed + length];
            let before = Block { bytes, boundary: Boundary::Final, ..block.after(consumed) };
            let parsed = self.parse_lines(before, format, progress, sink, now);
            consumed += parsed;
            if parsed < length || sink.is_full() {
                return consumed;
            }
        }

        consumed + self.parse_lines(block.after(consumed), format, progress, sink, now)
    }

    /// Does that for a `block` that has no hole, except at its start.
    fn parse_lines(
        &mut self,
        block: Block<'_>,
        format: &Format,
        progress: &mut Progress,
        sink: &mut dyn Sink,
        now: Now,
    ) -> usize {
        let charset = format.charset(block.prefix, block.bytes);
        let nuls = block.leading_hole_bytes();
        if nuls > 0 && block.offset < block.holes_until && block.bytes.starts_with(HOLE) {
            self.hole = Some(block.offset);
        }
        let skipped = nuls - nuls % charset.unit_bytes();
        let block = block.after(skipped);

        let text = block.bytes.strip_prefix(UTF_8_BOM).unwrap_or(block.bytes);
        let links = self.is_container_log(block, text).then(block.links);
        let resource = links.as_ref().map(|links| block.resource(links, format));

        // The first entry of a container's log must not be taken for a long line of text.
        let can_wait = !matches!(block.boundary, Boundary::Final | Boundary::BufferFull);
        let awaits_entry = resource.is_none() && can_wait && containers::is_unfinished(text);

        let path = block.path.to_string_lossy();
        let input = Input {
            bytes: if awaits_entry { &[] } else { block.bytes },
            offset: block.offset,
            charset,
            framing: resource
                .as_ref()
                .map_or(Framing::Bare, |it| Framing::Entries { resource: it }),
            boundary: block.boundary,
            origin: Some((FILE_NAME, path.as_bytes())),
            is_excluded: block.pod.is_some_and(|pod| pod.is_excluded),
        };

        self.lines.change_input();
        skipped + self.lines.parse(input, format, progress, sink, now)
    }

    fn is_container_log(&mut self, block: Block<'_>, text: &[u8]) -> bool {
        let is_expected = || pod::is_container_path(block.path);
        containers::is_log(text, is_expected, &mut self.scratch)
            || containers::is_log(block.prefix, is_expected, &mut self.scratch)
                && text.contains(&b'\n')
    }
}

#[cfg(test)]
mod tests;
