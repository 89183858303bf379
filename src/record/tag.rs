//! A record's *tag*: what an adapter knows about the call, but does not send.
//!
//! It is the last word of a record with flag 128. The low 16 bits identify the call site, and the
//! others the request. Both numbers have a meaning only in the process that logged.

use std::io::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::record::directives::Origin;
use crate::record::request::Ids;
use crate::record::site::label::{self, Label};
use crate::record::site::{SiteId, captions};
use crate::record::value::Fields;
use crate::record::{Body, FLAG_TAG, HEAD_BYTES};
use crate::sys::memory::intern::Interner;

pub(crate) const BYTES: usize = size_of::<u64>();
/// The maximum length of a site's logger name, path or template. Of a path, the end is kept.
pub(crate) const TEXT_BYTES_MAX: usize = 200;
const SITE_BITS: u64 = u16::MAX as u64;
/// Set if the number is that of exactly one request.
const EXACT_BIT: u64 = 1 << 63;
const CACHE_ENTRIES: usize = 4096;

/// The labels of the tagged sites, in at most 1 MiB: a u32 line, the lengths of the logger name and
/// the path in one byte each, and then the logger name, path and template.
static LABELS: Interner<32_768> = Interner::new();
/// The high bits of a label's hash, above its [`SiteTag`].
static CACHE: [AtomicU64; CACHE_ENTRIES] = [const { AtomicU64::new(0) }; _];

/// Identifies a call site that has no descriptor. The default stands for an unknown one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct SiteTag(pub u16);

impl SiteTag {
    /// Returns the tag of a call site, or the default if there is no room for another. It neither
    /// locks nor allocates. Pass an empty string or 0 for anything unknown.
    #[inline]
    pub fn new(origin: Origin<'_>, line: u32, template: &[u8]) -> Self {
        let label = Label::of_call(origin, line, template);
        let key = label::hash(label.site_hash(), label.name()) & !SITE_BITS;
        let entry = &CACHE[(key >> 32) as usize % CACHE_ENTRIES];

        // Relaxed, both: an entry is self-contained, and `LABELS` publishes its own content.
        let cached = entry.load(Ordering::Relaxed);
        if cached & !SITE_BITS == key {
            return Self(cached as u16);
        }

        let tag = Self::of_label(&label);
        // Relaxed: as above.
        entry.store(key | u64::from(tag.0), Ordering::Relaxed);
        tag
    }

    /// Like [`SiteTag::new`], for a call without a location. From now on, reports show `caption`
    /// for all calls with this origin and template. It must hold no run-time text.
    pub fn with_caption(origin: Origin<'_>, template: &[u8], caption: &[u8]) -> Self {
        let label = Label::of_call(origin, 0, template);
        let shown = Label::of_call(origin, 0, caption).constant();
        captions::insert(label.site_hash(), Self::of_label(&shown));
        Self::of_label(&label)
    }

    /// Like [`SiteTag::new`], without the cache.
    // Not inlined, so that its buffer is not on the stack of a call that hits the cache.
    #[cold]
    #[inline(never)]
    pub(crate) fn of_label(label: &Label<'_>) -> Self {
        let [logger, file, template] = label.texts();
        let lengths = [logger.len() as u8, file.len() as u8];

        let mut buffer = [0; 6 + 3 * TEXT_BYTES_MAX];
        let mut rest = &mut buffer[..];
        for piece in [&label.line.to_le_bytes()[..], &lengths, logger, file, template] {
            let _fits = rest.write_all(piece);
        }

        let unused = rest.len();
        Self(LABELS.intern(&buffer[..buffer.len() - unused]).map_or(0, |index| index + 1))
    }

    pub(crate) fn label(self) -> Option<Label<'static>> {
        let (line, rest) = LABELS.get(self.0.checked_sub(1)?)?.split_first_chunk()?;
        let (&[logger_bytes, file_bytes], rest) = rest.split_first_chunk()?;
        let (logger, rest) = rest.split_at_checked(logger_bytes.into())?;
        let (file, template) = rest.split_at_checked(file_bytes.into())?;

        let origin = Origin { logger, module: b"", file };
        Some(Label::of_call(origin, u32::from_le_bytes(*line), template).constant())
    }

    /// Iterates over the labels of all tagged sites.
    pub(crate) fn labels() -> impl Iterator<Item = Label<'static>> {
        LABELS.indexes().filter_map(|index| Self(index + 1).label())
    }
}

/// A record's call site and request. The default has neither, and takes no space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tag(u64);

impl From<SiteTag> for Tag {
    fn from(site: SiteTag) -> Self {
        Self(site.0.into())
    }
}

impl Tag {
    /// Returns the tag of an encoded record.
    #[inline(always)]
    pub(crate) fn of_record(encoded: &[u8]) -> Self {
        match (encoded.first_chunk::<HEAD_BYTES>(), encoded.last_chunk()) {
            (Some(head), Some(word)) if head[1] & FLAG_TAG != 0 => Self(u64::from_le_bytes(*word)),
            _ => Self::default(),
        }
    }

    /// Adds a number that identifies the request, such as the ID of its span.
    #[must_use]
    pub fn in_span(self, id: u64) -> Self {
        Self(label::mix(0, id) & !(SITE_BITS | EXACT_BIT) | self.0 & SITE_BITS)
    }

    /// Adds the number of exactly one request. It tells that request from others with the same IDs.
    #[must_use]
    pub fn in_exact_request(self, number: u64) -> Self {
        Self(self.in_span(number).0 | EXACT_BIT)
    }

    /// Adds the request that `attributes` identify, if any. It is for attributes that are not sent.
    #[must_use]
    pub fn in_request(self, attributes: Fields<'_>) -> Self {
        Ids::of(attributes).first().map_or(self, |id| self.in_span(id))
    }

    pub(crate) fn site(self) -> SiteTag {
        SiteTag(self.0 as u16)
    }

    /// Returns a hash of the number that identifies the request, or 0.
    pub(crate) fn span(self) -> u64 {
        self.0 & !SITE_BITS
    }

    /// Returns whether a result of [`Tag::span`] stands for exactly one request.
    pub(crate) fn is_exact(span: u64) -> bool {
        span & EXACT_BIT != 0
    }

    #[inline(always)]
    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }
}

/// The body of a formatted or composed record, followed by its tag.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tagged<B> {
    pub(crate) body: B,
    pub(crate) tag: Tag,
}

impl<B> Tagged<B> {
    #[inline(always)]
    pub(crate) fn untagged(body: B) -> Self {
        Self { body, tag: Tag::default() }
    }
}

impl<B: Body> Body for Tagged<B> {
    const IS_STATEMENT: bool = B::IS_STATEMENT;

    #[inline(always)]
    fn encoded_bytes(&self) -> usize {
        self.body.encoded_bytes() + if self.tag.is_empty() { 0 } else { BYTES }
    }

    #[inline(always)]
    fn encode(&self, mut put: impl FnMut(&[u8])) {
        self.body.encode(&mut put);
        if !self.tag.is_empty() {
            put(&self.tag.0.to_le_bytes());
        }
    }

    #[inline(always)]
    fn layout(&self) -> (u8, usize) {
        let (flags, attribute_bytes) = self.body.layout();
        (flags | if self.tag.is_empty() { 0 } else { FLAG_TAG }, attribute_bytes)
    }

    #[inline(always)]
    fn site(&self) -> Option<SiteId> {
        self.body.site()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::ids::StreamId;
    use crate::record::{Record, RecordView, Severity};

    #[test]
    fn golden_bytes_with_a_tag_that_readers_do_not_see() {
        let body = Tagged { body: b"body".as_slice(), tag: Tag(0x0807_0605_0403_0201) };
        let (severity, stream) = (Severity::Warn, StreamId(7));
        let encoded =
            Record { severity, stream, ticks: 4, key: None, attributes: &[], body }.encoded();
        assert_eq!(
            encoded,
            b"\x03\x80\x07\0\0\0\0\0\x04\0\0\0\0\0\0\0body\x01\x02\x03\x04\x05\x06\x07\x08"
        );
        assert_eq!(RecordView::parse(&encoded).unwrap().body, b"body");
        assert_eq!(Tag::of_record(&encoded).site(), SiteTag(0x0201));
        assert!(RecordView::parse(&encoded[..HEAD_BYTES + BYTES - 1]).is_err());
    }

    #[test]
    fn a_site_keeps_its_tag_and_the_end_of_its_path() {
        let file = format!("{}/pool.rs", "x".repeat(300));
        let origin = Origin { logger: b"db", module: b"shop::db", file: file.as_bytes() };
        let tag = SiteTag::new(origin, 7, b"");
        assert_eq!(SiteTag::new(origin, 7, b""), tag);
        assert_ne!(SiteTag::new(origin, 8, b""), tag);
        let label = tag.label().unwrap();
        assert_eq!((label.name(), label.line), (&b"db"[..], 7));
        assert!(label.origin.file.ends_with(b"x/pool.rs"));
    }
}
