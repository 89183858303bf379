//! The values of a call with a registered descriptor, and their encoding as a statement.
//!
//! ```text
//! 0   2  index of the descriptor     2  1  255, in place of a dialect     3  1  values
//! 4  ..  a u64 per value (the number or the length), then the variable-length values
//! ```

use crate::primitives::ids::StreamId;
use crate::record::argument::Raw;
use crate::record::site::SiteId;
use crate::record::tag::{SiteTag, Tag};
use crate::record::value::Fields;
use crate::record::{self, Body, FLAG_EVENT_TIME, FLAG_STATEMENT, RecordView, Severity, Time};

/// Marks an encoded statement as referring to a registered descriptor. The marker is the
/// statement's third byte. Older versions had no descriptors, and used that byte for the syntax
/// (`Dialect`) of the format string that followed.
pub(super) const REGISTERED_DIALECT: u8 = 255;
pub(super) const HEAD_BYTES: usize = 4;
pub(super) const WORD_BYTES: usize = 8;

/// A fixed-size value, or the length of another one.
type Word = [u8; WORD_BYTES];

/// A statement as it is stored in a ring, with only the index of its call-site descriptor and the
/// raw values of the log call. The values are not yet validated against the descriptor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'a> {
    pub(crate) severity: Severity,
    pub(crate) stream: StreamId,
    pub(crate) time: Time,
    pub(crate) key: Option<&'a [u8]>,
    /// The inherited attributes that the record holds itself, instead of sharing them.
    pub(crate) context: Fields<'a>,
    /// The index of the call site's descriptor in the descriptor table.
    pub(crate) index: u16,
    /// The call site, if the adapter has named it because its descriptor serves several.
    pub(crate) site: SiteTag,
    pub(crate) words: &'a [Word],
    /// The contents of the call's strings and other variable-length values, concatenated in order.
    /// Their lengths are in `words`.
    pub(crate) bytes: &'a [u8],
}

impl<'a> Call<'a> {
    /// Parses a statement of a registered call site. Returns `None` for any other record.
    #[inline(always)]
    pub(crate) fn parse(record: &'a [u8]) -> Option<Self> {
        if record.get(1)? & FLAG_STATEMENT == 0 {
            return None;
        }
        Self::parse_plain(record).or_else(|| Self::parse_parts(record))
    }

    /// Like [`Call::parse`], but only for a record without a key, context, event time or tag.
    #[inline(always)]
    pub(crate) fn parse_plain(record: &'a [u8]) -> Option<Self> {
        let (head, body) = record.split_first_chunk::<{ record::HEAD_BYTES }>()?;
        let &[severity, FLAG_STATEMENT, low, high, a, b, c, d, ticks @ ..] = head else {
            return None;
        };
        if u32::from_le_bytes([a, b, c, d]) != 0 {
            return None;
        }

        let (index, words, bytes) = split_body(body)?;
        Some(Self {
            severity: Severity::from_number(severity)?,
            stream: StreamId(u16::from_le_bytes([low, high])),
            time: Time::Ticks(u64::from_le_bytes(ticks)),
            key: None,
            context: Fields::default(),
            index,
            site: SiteTag::default(),
            words,
            bytes,
        })
    }

    /// Parses a statement that has a key, a context, an event time or a tag.
    // Not inlined, so that the path of `parse_plain` stays small.
    #[inline(never)]
    fn parse_parts(record: &'a [u8]) -> Option<Self> {
        let record::Unformatted { view, context, .. } = RecordView::split(record).ok()?;
        let (index, words, bytes) = split_body(view.body)?;
        if view.has_attributes() {
            return None;
        }

        let RecordView { severity, stream, key, .. } = view;
        let site = Tag::of_record(record).site();
        Some(Self { severity, stream, time: view.time(), key, context, index, site, words, bytes })
    }

    /// Returns the variable-length value at index `at`. `id` is the call's descriptor.
    pub(crate) fn text(&self, id: SiteId, at: usize) -> Option<&'a [u8]> {
        let mut rest = self.bytes;
        for index in id.variable() {
            let length = usize::try_from(u64::from_le_bytes(*self.words.get(index)?)).ok()?;
            let text = rest.split_off(..length)?;
            if index == at {
                return Some(text);
            }
        }
        None
    }
}

/// Splits a statement into its descriptor's index, its words and its variable-length values.
#[inline(always)]
fn split_body(body: &[u8]) -> Option<(u16, &[Word], &[u8])> {
    let (&[index @ .., REGISTERED_DIALECT, count], rest) =
        body.split_first_chunk::<HEAD_BYTES>()?
    else {
        return None;
    };
    let (words, bytes) = rest.split_at_checked(usize::from(count) * WORD_BYTES)?;
    Some((u16::from_le_bytes(index), words.as_chunks().0, bytes))
}

/// The values of one call, in the caller's memory layout.
pub trait Values: Copy {
    /// Returns one 64-bit word per value: the bits of a fixed-size value, or the length of a
    /// variable-length one.
    fn words(&self) -> impl ExactSizeIterator<Item = u64>;

    /// Returns the contents of the string or other variable-length value at index `at`. Returns
    /// `None` if that value is missing, invalid or of fixed size.
    fn bytes(&self, at: usize) -> Option<&[u8]>;
}

impl Values for &[Raw<'_>] {
    #[inline(always)]
    fn words(&self) -> impl ExactSizeIterator<Item = u64> {
        self.iter().map(|raw| match raw {
            Raw::Word(word) => *word,
            Raw::Bytes(bytes) => bytes.len() as u64,
        })
    }

    #[inline(always)]
    fn bytes(&self, at: usize) -> Option<&[u8]> {
        match self.get(at)? {
            Raw::Word(_) => None,
            Raw::Bytes(bytes) => Some(bytes),
        }
    }
}

/// Returns the first four bytes of a statement of the call site `id`, which has `count` values.
#[inline(always)]
pub(crate) fn call_head(id: SiteId, count: usize) -> u32 {
    u32::from(id.index()) | u32::from(REGISTERED_DIALECT) << 16 | (count as u32) << 24
}

#[inline(always)]
fn head(id: SiteId) -> [u8; HEAD_BYTES] {
    call_head(id, id.count()).to_le_bytes()
}

/// Returns the first four bytes of a statement's record, without the severity in the lowest.
#[inline(always)]
pub(crate) fn record_head(stream: StreamId) -> u32 {
    u32::from(FLAG_STATEMENT) << 8 | u32::from(stream.0) << 16
}

/// Encodes a whole statement record for the call site `id` into `out`, and returns its size in
/// bytes. Returns `None` if `out` is too small or the values do not match `id`.
///
/// This is the fast path of a log call. It writes the same bytes as the general encoder does for a
/// [`SiteBody`], but does not compute the size first.
#[inline(always)]
pub(crate) fn encode_record(
    out: &mut [u8],
    severity: Severity,
    stream: StreamId,
    ticks: u64,
    id: SiteId,
    values: impl Values,
) -> Option<usize> {
    let room = out.len();
    let count = values.words().len();
    if count != id.count() {
        return None;
    }

    let fixed_bytes = record::HEAD_BYTES + HEAD_BYTES + count * WORD_BYTES;
    let (fixed, mut rest) = out.split_at_mut_checked(fixed_bytes)?;

    let (heads, body) = fixed.split_first_chunk_mut::<{ record::HEAD_BYTES }>()?;
    let first = severity as u64 | u64::from(record_head(stream));
    heads[..8].copy_from_slice(&first.to_le_bytes());
    heads[8..].copy_from_slice(&ticks.to_le_bytes());
    let (site_head, words) = body.split_first_chunk_mut()?;
    *site_head = head(id);

    let (words, _) = words.as_chunks_mut();
    let variable = id.to_bits() >> SiteId::VARIABLE_SHIFT;
    for (at, word) in values.words().enumerate() {
        *words.get_mut(at)? = word.to_le_bytes();
        if variable >> at & 1 != 0 {
            let bytes = values.bytes(at)?;
            let (place, after) = rest.split_at_mut_checked(bytes.len())?;
            rest = after;
            copy(place, bytes);
        }
    }

    Some(room - rest.len())
}

/// Like `copy_from_slice`, but without a function call for the short strings of a typical record.
#[inline(always)]
fn copy(to: &mut [u8], from: &[u8]) {
    /// Copies the first `N` and the last `N` bytes, which covers all of a slice of `N` to `2 * N`
    /// bytes.
    #[inline(always)]
    fn ends<const N: usize>(to: &mut [u8], from: &[u8]) {
        if let (Some(to), Some(from)) = (to.first_chunk_mut::<N>(), from.first_chunk()) {
            *to = *from;
        }
        if let (Some(to), Some(from)) = (to.last_chunk_mut::<N>(), from.last_chunk()) {
            *to = *from;
        }
    }

    if from.len() > 32 {
        // Keeps the register spills around the call off the other paths.
        std::hint::cold_path();
        to.copy_from_slice(from);
    } else if from.len() >= 16 {
        ends::<16>(to, from);
    } else if from.len() >= 8 {
        ends::<8>(to, from);
    } else if from.len() >= 4 {
        ends::<4>(to, from);
    } else if from.len() >= 2 {
        ends::<2>(to, from);
    } else {
        ends::<1>(to, from);
    }
}

/// The body of a statement record: a reference to a registered call-site descriptor, and the values
/// of one log call.
#[derive(Clone, Copy)]
pub(crate) struct SiteBody<V> {
    id: SiteId,
    values: V,
    /// The event time in nanoseconds since 1970, if it is not the time of the call.
    time: Option<u64>,
    /// The total size of the variable-length values. It is limited to a `u32`, so that the
    /// record's total size can be computed in a `usize` without overflow checks.
    variable_bytes: u32,
}

impl<V: Values> SiteBody<V> {
    /// Creates the body of a record for the call site `id`. Returns `None` if `values` are not
    /// those that the site declares, or their variable-length data exceeds 4 GiB.
    #[inline(always)]
    pub(crate) fn new(id: SiteId, values: V) -> Option<Self> {
        let mut variable_bytes = 0;
        for at in id.variable() {
            let sum = variable_bytes as usize + values.bytes(at)?.len();
            variable_bytes = u32::try_from(sum).ok()?;
        }

        (values.words().len() == id.count()).then_some(Self {
            id,
            values,
            time: None,
            variable_bytes,
        })
    }

    #[inline(always)]
    pub(crate) fn with_time(self, time: Option<u64>) -> Self {
        Self { time, ..self }
    }
}

impl<V: Values> Body for SiteBody<V> {
    const IS_STATEMENT: bool = true;

    #[inline(always)]
    fn encoded_bytes(&self) -> usize {
        let time_bytes = self.time.map_or(0, |_| size_of::<u64>());
        let word_bytes = self.values.words().len() * WORD_BYTES;
        time_bytes + HEAD_BYTES + word_bytes + self.variable_bytes as usize
    }

    #[inline(always)]
    fn encode(&self, mut put: impl FnMut(&[u8])) {
        if let Some(nanos) = self.time {
            put(&nanos.to_le_bytes());
        }
        put(&head(self.id));
        for word in self.values.words() {
            put(&word.to_le_bytes());
        }
        for at in self.id.variable() {
            put(self.values.bytes(at).unwrap_or_default());
        }
    }

    #[inline(always)]
    fn layout(&self) -> (u8, usize) {
        (self.time.map_or(0, |_| FLAG_EVENT_TIME), 0)
    }

    #[inline(always)]
    fn site(&self) -> Option<SiteId> {
        Some(self.id)
    }
}
