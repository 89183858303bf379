//! A record's context: the attributes that it inherits from its logger, from its thread's current
//! scope, and from its thread.
//!
//! A thread writes them once per chunk, and its records there share them, also in a slice. The slow
//! path writes them to the record's context section instead. The reader resolves name collisions:
//! the record's own attributes win, then the first context field of each name.

use crate::record::site::SiteId;
use crate::record::value::{FIELD_HEAD_BYTES, Fields, FieldsBuf, Kind};
use crate::record::{Body, FLAG_CONTEXT, FLAG_KEY, HEAD_BYTES};

/// The maximum encoded size of the attributes that are attached to one logger. The same limit
/// applies separately to the attributes of a thread's current scope.
const BYTES_MAX: usize = 4096;
/// The maximum number of attributes that are attached to one logger, and separately to a thread's
/// current scope. The `_truncated` field that marks omitted attributes is not counted.
const FIELDS_MAX: usize = 64;
/// The maximum size in bytes of a record's context fields. They have three sources of up to
/// `BYTES_MAX` each: the logger, the thread's current scope, and the attributes that identify the
/// thread.
const SECTION_BYTES_MAX: usize = 3 * BYTES_MAX;
/// The size of the length prefix that precedes the context fields in an encoded record.
const LENGTH_BYTES: usize = size_of::<u16>();

/// The text that replaces a context value that does not fit.
const TRUNCATED: &[u8] = b"[truncated]";
/// The name of the field that is added when other fields were omitted.
const OMITTED_NAME: &[u8] = b"_truncated";
/// The number of bytes that the attributes of a logger or scope may use. It leaves room within
/// `BYTES_MAX` for the `_truncated` field, which marks that some were omitted.
const ROOM_BYTES: usize = BYTES_MAX - (FIELD_HEAD_BYTES + OMITTED_NAME.len() + TRUNCATED.len());
/// The space that is set aside for the attributes of an inner scope or logger when they are merged
/// with those of an outer one. It keeps large outer attributes from displacing a trace ID, for
/// example. If the inner attributes are smaller than this, only their size is set aside.
const RESERVED_BYTES: usize = 512;

/// The encoded attributes that a record inherits from its logger, from its thread's current scope,
/// and from its thread. If a name occurs more than once, the first in this order wins.
#[derive(Clone, Copy, Debug, Default)]
pub struct Section<'a>(pub(crate) [&'a [u8]; 3]);

impl Section<'_> {
    pub(crate) const EMPTY: Self = Self([&[]; 3]);

    #[inline(always)]
    pub(crate) fn field_bytes(&self) -> usize {
        self.0[0].len() + self.0[1].len() + self.0[2].len()
    }

    #[inline(always)]
    pub(crate) fn is_empty(&self) -> bool {
        self.field_bytes() == 0
    }

    /// Returns the encoded size, including the length prefix. An empty section is not written, so
    /// its size is 0.
    #[inline(always)]
    pub(crate) fn encoded_bytes(&self) -> usize {
        if self.is_empty() { 0 } else { LENGTH_BYTES + self.field_bytes() }
    }

    #[inline(always)]
    pub(crate) fn encode(&self, mut put: impl FnMut(&[u8])) {
        if !self.is_empty() {
            put(&(self.field_bytes() as u16).to_le_bytes());
            for part in self.0 {
                if !part.is_empty() {
                    put(part);
                }
            }
        }
    }
}

/// A context that the records of a slice share. The default stands for none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Shared<'a> {
    /// Identifies the context within its slice.
    pub(crate) number: u32,
    /// The encoded attributes, which are untrusted.
    pub(crate) fields: &'a [u8],
}

/// Validates the untrusted `bytes` of a context's attributes.
#[inline]
pub(crate) fn parse(bytes: &[u8]) -> Option<Fields<'_>> {
    if bytes.len() > SECTION_BYTES_MAX {
        return None;
    }
    Fields::parse(bytes)
}

/// Parses the length-prefixed context fields at the start of the untrusted `bytes`. Returns them
/// with the remaining bytes, or `None` if they are malformed.
#[inline]
pub(super) fn split(bytes: &[u8]) -> Option<(Fields<'_>, &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<LENGTH_BYTES>()?;
    let length = usize::from(u16::from_le_bytes(*length));
    let (section, rest) = rest.split_at_checked(length)?;
    Some((parse(section)?, rest))
}

/// Appends a copy of an encoded record to `out`, with the encoded `fields` inserted before the
/// attributes that it inherits from its logger and thread. `head` is the record's fixed header and
/// `rest` the bytes after it. A malformed record is appended unchanged.
pub(crate) fn write_extended(
    mut head: [u8; HEAD_BYTES],
    rest: &[u8],
    fields: [&[u8]; 2],
    out: &mut Vec<u8>,
) {
    let parts = || {
        let key_bytes = match head[1] & FLAG_KEY {
            0 => 0,
            _ => 4 + u32::from_le_bytes(*rest.first_chunk()?) as usize,
        };

        let (key, rest) = rest.split_at_checked(key_bytes)?;
        let has_context = head[1] & FLAG_CONTEXT != 0;
        let (context, rest) = if has_context { split(rest)? } else { (Fields::default(), rest) };
        Some((key, Section([fields[0], fields[1], context.0]), rest))
    };
    let (key, context, rest) = parts().unwrap_or((&[], Section::EMPTY, rest));
    if !context.is_empty() {
        head[1] |= FLAG_CONTEXT;
    }

    out.extend_from_slice(&head);
    out.extend_from_slice(key);
    context.encode(|piece| out.extend_from_slice(piece));
    out.extend_from_slice(rest);
}

/// A record body together with its context: the attributes that the record inherits from its logger
/// and its thread.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InContext<'a, B> {
    pub(crate) context: Section<'a>,
    pub(crate) body: B,
}

impl<B: Body> Body for InContext<'_, B> {
    const IS_STATEMENT: bool = B::IS_STATEMENT;

    #[inline(always)]
    fn encoded_bytes(&self) -> usize {
        self.body.encoded_bytes()
    }

    #[inline(always)]
    fn encode(&self, put: impl FnMut(&[u8])) {
        self.body.encode(put);
    }

    #[inline(always)]
    fn layout(&self) -> (u8, usize) {
        self.body.layout()
    }

    #[inline(always)]
    fn site(&self) -> Option<SiteId> {
        self.body.site()
    }

    #[inline(always)]
    fn context(&self) -> Section<'_> {
        self.context
    }
}

/// Iterates over the `context` fields that a record inherits. A field is skipped if its name occurs
/// in `own`, the record's own attributes, or earlier in `context`. Yields each field's index in
/// `context`, and a `Fields` with only that field.
pub(super) fn visible<'a>(
    own: Fields<'a>,
    context: Fields<'a>,
) -> impl Iterator<Item = (usize, Fields<'a>)> {
    let mut earlier_bytes = 0;
    each(context).enumerate().filter_map(move |(at, (name, field))| {
        let earlier = Fields(&context.0[..earlier_bytes]);
        earlier_bytes += field.len();
        (!has(own, name) && !has(earlier, name)).then_some((at, Fields(field)))
    })
}

/// Fills `out` with a record's `own` attributes, followed by the fields of `context`, and returns
/// the result. A context field is skipped if an earlier attribute has the same name.
// Not inlined, so that reading a record without a context does not pay for it.
#[inline(never)]
pub(crate) fn merge<'a>(
    own: Fields<'_>,
    context: Fields<'_>,
    out: &'a mut FieldsBuf,
) -> Fields<'a> {
    out.clear();
    out.extend(own);
    for (_, field) in visible(own, context) {
        out.extend(field);
    }
    out.fields()
}

/// Replaces `out` with the attributes of an `outer` scope or logger, overridden by those of an
/// `inner` one. A repeated name keeps its first position and gets its last value. If `inner` sets
/// `trace_id` but not `span_id`, the outer `span_id` is dropped, because it belongs to another
/// trace.
///
/// The result respects [`BYTES_MAX`] and [`FIELDS_MAX`]. A value that does not fit is replaced by
/// `[truncated]` and never shortened, because redaction may not recognize part of a secret.
fn combine(outer: Fields<'_>, inner: Fields<'_>, out: &mut Vec<u8>) {
    out.clear();
    out.reserve((outer.0.len() + inner.0.len()).min(BYTES_MAX));

    let mut count = 0;
    let mut has_omitted = false;
    for (name, field) in each(outer).chain(each(inner)) {
        let replacement = each(inner).filter(|(other, _)| *other == name).last();
        let is_stale = name == b"span_id" && replacement.is_none() && has(inner, b"trace_id");
        if is_stale || has(Fields(out), name) {
            continue;
        }

        // Large outer values must not displace the inner ones, such as a trace ID.
        let reserved = if replacement.is_none() { inner.0.len().min(RESERVED_BYTES) } else { 0 };
        let room = ROOM_BYTES.saturating_sub(out.len() + reserved);
        let field = replacement.map_or(field, |(_, field)| field);
        let truncated_bytes = FIELD_HEAD_BYTES + name.len() + TRUNCATED.len();
        let has_room = field.len().min(truncated_bytes) <= room;
        if count == FIELDS_MAX || name == OMITTED_NAME || !has_room {
            has_omitted = true;
            continue;
        }

        count += 1;
        if field.len() <= room {
            out.extend_from_slice(field);
        } else {
            push_truncated(out, name);
        }
    }

    if has_omitted {
        push_truncated(out, OMITTED_NAME);
    }
}

/// Iterates over `fields`, and yields each field's name and its encoded bytes. Those bytes include
/// the field's header, name and value.
fn each(mut fields: Fields<'_>) -> impl Iterator<Item = (&[u8], &[u8])> {
    std::iter::from_fn(move || {
        let from = fields.0;
        let (name, ..) = fields.next_encoded()?;
        Some((name, &from[..from.len() - fields.0.len()]))
    })
}

fn push_truncated(out: &mut Vec<u8>, name: &[u8]) {
    for piece in [&Kind::String.head(name.len(), TRUNCATED.len())[..], name, TRUNCATED] {
        out.extend_from_slice(piece);
    }
}

#[inline]
fn has(fields: Fields<'_>, name: &[u8]) -> bool {
    fields.pairs().any(|(other, _)| other == name)
}

/// The owned, encoded attributes of a logger or scope. They never exceed `BYTES_MAX` and
/// `FIELDS_MAX`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ContextBuf(Vec<u8>);

impl ContextBuf {
    pub(crate) const fn new() -> Self {
        Self(Vec::new())
    }

    /// Replaces the contents with the `outer` attributes, overridden and extended by the `inner`
    /// ones. The allocation is reused.
    pub(crate) fn set(&mut self, outer: Fields<'_>, inner: Fields<'_>) {
        combine(outer, inner, &mut self.0);
    }

    /// Replaces the contents with a copy of `other`'s. The allocation is reused.
    pub(crate) fn copy_from(&mut self, other: &Self) {
        self.0.clone_from(&other.0);
    }

    /// Empties the buffer, and makes room so that no later [`ContextBuf::set`] allocates.
    pub(crate) fn reserve(&mut self) {
        self.0.clear();
        self.0.reserve(BYTES_MAX);
    }

    #[inline(always)]
    pub(crate) fn fields(&self) -> Fields<'_> {
        Fields(&self.0)
    }
}
