//! Evidence (27749): logdrive's own request for all that a verifier needs of a receiver besides
//! its records.
//!
//! The receiver keeps no state for a reader. Each response has a cursor, with which the next
//! request gets only what is new. A cursor stays valid when the receiver restarts.

use std::ops::Range;

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{Reader, WireError, Writer};
use crate::primitives::end::End;

/// How much a reader has got. The default stands for nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// The position in the receiver's ends.
    pub ends: u64,
    /// The position in its watermarks.
    pub watermarks: u64,
    /// Identifies one state of the list of deleted records.
    pub deleted: u64,
}

impl Cursor {
    fn decode(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self {
            ends: reader.i64()?.cast_unsigned(),
            watermarks: reader.i64()?.cast_unsigned(),
            deleted: reader.i64()?.cast_unsigned(),
        })
    }

    fn encode(&self, writer: &mut Writer<'_>) {
        writer.i64(self.ends.cast_signed());
        writer.i64(self.watermarks.cast_signed());
        writer.i64(self.deleted.cast_signed());
    }
}

/// An Evidence request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// What was stored before this time, in Unix milliseconds, may be omitted.
    pub since_ms: i64,
    /// The cursor of the previous response.
    pub cursor: Cursor,
}

impl Request {
    /// Reads the body.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let request = Self { since_ms: reader.i64()?, cursor: Cursor::decode(reader)? };
        reader.finish()?;
        Ok(request)
    }

    /// Writes the body.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.i64(self.since_ms);
        self.cursor.encode(writer);
    }
}

/// What is wrong with some bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// Bytes that are no valid batch.
    Invalid = 0,
    /// The same at the end of a partition.
    Torn = 1,
    /// A file with the tail that recovery has cut from a segment.
    SetAside = 2,
}

/// Unreadable bytes in one of the receiver's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// What is wrong with them.
    pub kind: DamageKind,
    /// The path within the receiver's directory.
    pub file: String,
    /// Their positions in the file.
    pub bytes: Range<u64>,
    /// The time of the next valid batch in the file, or else of the file's last write.
    pub written_ms: i64,
}

impl Damage {
    fn decode(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let kind = match reader.i8()? {
            1 => DamageKind::Torn,
            2 => DamageKind::SetAside,
            _ => DamageKind::Invalid,
        };
        let file = reader.string()?.to_owned();
        let start = reader.i64()?.cast_unsigned();
        let end = reader.i64()?.cast_unsigned().max(start);
        Ok(Self { kind, file, bytes: start..end, written_ms: reader.i64()? })
    }

    fn encode(&self, writer: &mut Writer<'_>) {
        writer.i8(self.kind as i8);
        writer.string(&self.file);
        writer.i64(self.bytes.start.cast_signed());
        writer.i64(self.bytes.end.cast_signed());
        writer.i64(self.written_ms);
    }
}

/// An Evidence response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The error of the whole request.
    pub error: ErrorCode,
    /// A random number of the receiver's process, which may have several addresses.
    pub receiver_id: i64,
    /// The receiver's clock, in Unix milliseconds.
    pub now_ms: i64,
    /// The cursor for the next request.
    pub cursor: Cursor,
    /// Whether further ends did not fit. The fields after `ends` are then empty.
    pub has_more: bool,
    /// The ends and watermarks after the request's cursor.
    pub ends: Vec<End>,
    /// When the receiver was able to store.
    pub uptime: Vec<Range<i64>>,
    /// The text of the list of deleted records, if it has changed since the request's cursor.
    pub deleted: Option<String>,
    /// What recovery has set aside, and what fetches have skipped.
    pub damage: Vec<Damage>,
}

impl Response {
    /// Returns a response that has only a code.
    #[cfg(feature = "receiver")]
    pub(crate) fn empty(error: ErrorCode) -> Self {
        Self {
            error,
            receiver_id: 0,
            now_ms: 0,
            cursor: Cursor::default(),
            has_more: false,
            ends: Vec::new(),
            uptime: Vec::new(),
            deleted: None,
            damage: Vec::new(),
        }
    }

    /// Reads the body.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let response = Self {
            error: reader.i16()?.into(),
            receiver_id: reader.i64()?,
            now_ms: reader.i64()?,
            cursor: Cursor::decode(reader)?,
            has_more: reader.bool()?,
            ends: reader.array(2, Reader::string)?.into_iter().filter_map(End::parse).collect(),
            uptime: reader.array(16, |reader| Ok(reader.i64()?..reader.i64()?))?,
            deleted: reader.nullable_bytes()?.map(|it| String::from_utf8_lossy(it).into_owned()),
            damage: reader.array(27, Damage::decode)?,
        };
        reader.finish()?;
        Ok(response)
    }

    /// Writes the body.
    pub fn encode(&self, writer: &mut Writer<'_>) {
        writer.i16(self.error.number());
        writer.i64(self.receiver_id);
        writer.i64(self.now_ms);
        self.cursor.encode(writer);
        writer.bool(self.has_more);
        writer.array(&self.ends, |writer, end| writer.string(&end.to_string()));
        writer.array(&self.uptime, |writer, times| {
            writer.i64(times.start);
            writer.i64(times.end);
        });
        match &self.deleted {
            Some(text) => writer.bytes(text.as_bytes()),
            None => writer.length(None),
        }
        writer.array(&self.damage, |writer, damage| damage.encode(writer));
    }
}
