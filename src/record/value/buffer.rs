//! Builds fields from the values of a host language, which may be huge, deep or cyclic.

use std::fmt::{self, Write as _};

use crate::record::text::Text;
use crate::record::value::parse::Parser;
use crate::record::value::{DEPTH_MAX, FIELD_HEAD_BYTES, Fields, Kind, VALUE_BYTES_MAX, Value};

/// The default size limit of one array or map attribute: three quarters of a record's default
/// limit.
const NESTED_BYTES_MAX: usize = 192 << 10;
/// The value that replaces an array or map that contains itself.
const CYCLE: Value<'_> = Value::String(b"[circular]");
/// The value that replaces content beyond the depth limit or the size limit.
const OMITTED: Value<'_> = Value::String(b"[truncated]");

/// A reusable buffer for encoding attributes. It allocates only above 1,024 bytes. If an allocation
/// fails, the buffer yields no fields until it is cleared, instead of aborting the process.
#[derive(Debug)]
pub struct FieldsBuf {
    bytes: Text,
    open: [Container; DEPTH_MAX],
    depth: usize,
    budget: usize,
    /// Whether the array or map attribute that is being written has reached its size limit.
    is_full: bool,
}

/// An array or map that is being written.
#[derive(Clone, Copy, Debug, Default)]
struct Container {
    start: u32,
    is_map: bool,
    identity: usize,
}

impl Default for FieldsBuf {
    #[inline]
    fn default() -> Self {
        Self::with_budget(NESTED_BYTES_MAX)
    }
}

impl FieldsBuf {
    /// Creates a buffer in which each array or map attribute is truncated at about `bytes`.
    #[inline]
    pub fn with_budget(bytes: usize) -> Self {
        let open = Default::default();
        let budget = bytes.min(VALUE_BYTES_MAX / 2);
        Self { bytes: Text::default(), open, depth: 0, budget, is_full: false }
    }

    /// Creates a buffer that truncates arrays and maps only at the encoding's own limit of about
    /// 128 MiB. Use it for input whose size was already checked.
    pub fn unbounded() -> Self {
        Self::with_budget(usize::MAX)
    }

    /// Removes all fields and keeps the memory.
    #[inline]
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.depth = 0;
        self.is_full = false;
    }

    /// Returns the fields written so far, excluding an array or map that is still open. Returns no
    /// fields if an allocation has failed.
    #[inline]
    pub fn fields(&self) -> Fields<'_> {
        let end = if self.depth > 0 { self.open[0].start as usize } else { self.len() };
        Fields(if self.bytes.is_whole() { &self.bytes.as_bytes()[..end] } else { &[] })
    }

    /// Returns whether the array or map attribute that is being written has reached its size limit.
    /// Further members are ignored, so the caller should stop iterating.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Appends an attribute, or a member of the open array (with an empty name) or map.
    #[inline]
    pub fn push(&mut self, name: impl AsRef<[u8]>, value: Value<'_>) {
        if self.depth == 0 && !value.kind().is_nested() {
            return self.write(name.as_ref(), value);
        }
        self.push_checked(name.as_ref(), value);
    }

    /// Appends already encoded attributes, without applying the size limit for arrays and maps. It
    /// must not be called between `open` and `close`.
    #[inline]
    pub fn extend(&mut self, fields: Fields<'_>) {
        debug_assert_eq!(self.depth, 0, "the fields could exceed the depth limit");
        self.bytes.push(fields.as_bytes());
    }

    fn push_checked(&mut self, name: &[u8], value: Value<'_>) {
        if let Value::Array(members) | Value::Map(members) = value {
            if self.open(name, value.kind(), 0) {
                for (name, value) in members {
                    self.push_checked(name, value);
                }
                self.close();
            }
        } else if value.with_encoded(<[u8]>::len) > self.room() {
            // One oversized member must not displace the others.
            self.push_marker(name, OMITTED);
        } else if self.admits(name) {
            self.write(name, value);
        }
    }

    /// Appends a formatted string. If a `Display` implementation fails, what it wrote is kept.
    pub fn push_formatted(&mut self, name: impl AsRef<[u8]>, text: fmt::Arguments<'_>) {
        self.push_string_with(name.as_ref(), |out| {
            let _partial = out.write_fmt(text);
        });
    }

    /// Appends the text form of `value`.
    #[inline]
    pub fn push_as_string(&mut self, name: &[u8], value: Value<'_>) {
        self.push_string_with(name, |out| value.write_text(out));
    }

    #[inline]
    pub(crate) fn push_string_with(&mut self, name: &[u8], write: impl FnOnce(&mut Text)) {
        if self.admits(name) {
            let start = self.len();
            self.write(name, Value::Null);
            write(&mut self.bytes);
            self.finish(start, Kind::String);
        }
    }

    /// Parses `json` and appends it as the attribute `name`. Returns `false`, and appends nothing,
    /// if `json` is invalid or exceeds the buffer's depth or size limit for arrays and maps.
    #[must_use]
    pub fn push_json(&mut self, name: impl AsRef<[u8]>, json: &[u8]) -> bool {
        self.attempt(|out| Parser::new(json).read_value(out, name.as_ref()))
    }

    /// Parses the JSON object `json` and appends each of its members as a field. Like
    /// [`FieldsBuf::push_json`], it returns `false` and appends nothing if the input is invalid or
    /// exceeds the depth or size limit.
    #[must_use]
    pub fn push_json_members(&mut self, json: &[u8]) -> bool {
        self.attempt(|out| Parser::new(json).read_members(out))
    }

    /// Starts a field called `name`, which is a map if `kind` is `Kind::Map` and otherwise an
    /// array. If this returns `true`, push the members and then call [`FieldsBuf::close`].
    ///
    /// `identity` is the address of the application's object that is being converted, or 0 if that
    /// object cannot contain itself. If an enclosing array or map has the same address, this writes
    /// `[circular]` and returns `false`. At the depth or size limit, it marks the omission with
    /// `[truncated]` and returns `false`.
    #[must_use]
    pub fn open(&mut self, name: impl AsRef<[u8]>, kind: Kind, identity: usize) -> bool {
        let name = name.as_ref();
        if identity != 0 && self.open[..self.depth].iter().any(|it| it.identity == identity) {
            self.push_marker(name, CYCLE);
        } else if self.depth == DEPTH_MAX || self.len() > VALUE_BYTES_MAX {
            self.push_marker(name, OMITTED);
        } else if self.admits(name) {
            let start = self.len() as u32;
            let is_map = kind == Kind::Map;
            self.write(name, Value::Null);
            self.open[self.depth] = Container { start, is_map, identity };
            self.depth += 1;
            return true;
        }
        false
    }

    /// Ends the innermost array or map.
    pub fn close(&mut self) {
        let Some(depth) = self.depth.checked_sub(1) else { return };
        let Container { start, is_map, .. } = self.open[depth];
        self.finish(start as usize, if is_map { Kind::Map } else { Kind::Array });

        self.depth = depth;
        self.is_full &= depth > 0;
    }

    /// Calls `write` and returns its result. If that is `false`, the buffer is restored to its
    /// state before the call.
    fn attempt(&mut self, write: impl FnOnce(&mut Self) -> bool) -> bool {
        let bytes = self.len();
        let depth = self.depth;
        let is_full = self.is_full;

        let is_written = write(self);
        if !is_written {
            self.bytes.truncate(bytes);
            self.depth = depth;
            self.is_full = is_full;
        }
        is_written
    }

    fn push_marker(&mut self, name: &[u8], marker: Value<'_>) {
        if self.admits(name) {
            self.write(name, marker);
        }
    }

    /// Returns whether the array or map attribute that is being written has room for another member
    /// called `name`. When it first runs out of room, a `[truncated]` member is written to mark the
    /// omission. Always returns `true` outside an array or map.
    #[inline]
    fn admits(&mut self, name: &[u8]) -> bool {
        if self.depth > 0 && !self.is_full && self.room() < name.len() + 2 * size_of::<u64>() {
            self.is_full = true;
            let is_map = self.open[self.depth - 1].is_map;
            self.write(if is_map { b"_truncated" } else { b"" }, OMITTED);
        }
        !self.is_full
    }

    /// Returns how many more bytes the open array or map attribute may take, or `usize::MAX` if
    /// none is open.
    pub(super) fn room(&self) -> usize {
        match (self.depth, self.bytes.is_whole()) {
            (0, _) => usize::MAX,
            (_, false) => 0,
            (_, true) => self.budget.saturating_sub(self.len() - self.open[0].start as usize),
        }
    }

    #[inline]
    fn len(&self) -> usize {
        self.bytes.as_bytes().len()
    }

    #[inline(always)]
    fn write(&mut self, name: &[u8], value: Value<'_>) {
        value.with_encoded(|bytes| self.push_encoded(name, value.kind(), bytes));
    }

    /// Appends a scalar of this `kind`, whose encoding is `bytes`, without the limits of an array
    /// or map.
    #[inline(always)]
    pub fn push_encoded(&mut self, name: &[u8], kind: Kind, bytes: &[u8]) {
        let name = &name[..name.len().min(u16::MAX.into())];
        let bytes = &bytes[..bytes.len().min(VALUE_BYTES_MAX)];
        self.bytes.push_all(kind.head(name.len(), bytes.len()), name, bytes);
    }

    /// Fills in the type and value length in the header of the field at offset `start`. Everything
    /// from the end of the field's name to the end of the buffer is its value.
    #[inline]
    fn finish(&mut self, start: usize, kind: Kind) {
        if !self.bytes.is_whole() {
            return;
        }

        self.bytes.truncate(start + VALUE_BYTES_MAX);
        let field = &mut self.bytes.as_mut_bytes()[start..];
        if let Some((head, rest)) = field.split_first_chunk_mut::<FIELD_HEAD_BYTES>() {
            let name_bytes = usize::from(u16::from_le_bytes([head[0], head[1]]));
            *head = kind.head(name_bytes, rest.len() - name_bytes);
        }
    }

    #[cfg(all(test, any(feature = "log", feature = "slog", feature = "tracing")))]
    pub(crate) fn heap_capacity(&self) -> usize {
        self.bytes.heap_capacity()
    }
}
