//! The consumer's direction of ListOffsets and Fetch, for one topic.

use std::ops::RangeInclusive;

use logdrive::internals::cli::kafka::{ErrorCode, Reader, WireError, Writer};

/// The supported versions of ListOffsets.
pub const LIST_OFFSETS_VERSIONS: RangeInclusive<i16> = 1..=5;
/// The supported versions of Fetch. zstd needs version 10. From version 11 on, a former leader
/// would answer too.
pub const FETCH_VERSIONS: RangeInclusive<i16> = 4..=10;

/// In ListOffsets, the times that stand for the end and the start of a partition.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;

const NO_REPLICA: i32 = -1;
const NO_EPOCH: i32 = -1;
const NO_OFFSET: i64 = -1;
const NO_SESSION: i32 = 0;
const READ_UNCOMMITTED: i8 = 0;

/// One partition of a ListOffsets response.
#[derive(Debug, PartialEq, Eq)]
pub struct Listed {
    /// The index of the partition.
    pub index: i32,
    /// The partition's error.
    pub error: ErrorCode,
    /// The offset, or -1 if no record is as late as the requested time.
    pub offset: i64,
}

/// A Fetch request.
pub struct FetchRequest<'a> {
    /// How long the broker may wait for records, in ms.
    pub wait_ms_max: i32,
    /// The size limit of the response.
    pub bytes_max: i32,
    /// The name of the topic.
    pub topic: &'a str,
    /// The partitions, in the order in which they get room in the response.
    pub partitions: Vec<Wanted>,
}

/// One partition of a Fetch request.
pub struct Wanted {
    /// The index of the partition.
    pub index: i32,
    /// The offset of the first record.
    pub offset: i64,
    /// The size limit of the partition's batches.
    pub bytes_max: i32,
}

/// A Fetch response.
#[derive(Debug, PartialEq, Eq)]
pub struct FetchResponse<'a> {
    /// How long the client must pause for exceeding a quota, in ms.
    pub throttle_ms: i32,
    /// The error of the whole request.
    pub error: ErrorCode,
    /// The partitions, which a throttled response omits.
    pub partitions: Vec<Fetched<'a>>,
}

/// One partition of a Fetch response.
#[derive(Debug, PartialEq, Eq)]
pub struct Fetched<'a> {
    /// The index of the partition.
    pub index: i32,
    /// The partition's error.
    pub error: ErrorCode,
    /// Record batches, of which the last may be incomplete.
    pub records: &'a [u8],
}

/// Writes the body of a ListOffsets request. Each partition has the time to look up, in ms.
pub fn encode_list_offsets(
    topic: &str,
    partitions: &[(i32, i64)],
    version: i16,
    writer: &mut Writer<'_>,
) {
    writer.i32(NO_REPLICA);
    if version >= 2 {
        writer.i8(READ_UNCOMMITTED);
    }

    writer.length(Some(1));
    writer.string(topic);
    writer.array(partitions, |writer, (index, time)| {
        writer.i32(*index);
        if version >= 4 {
            writer.i32(NO_EPOCH);
        }
        writer.i64(*time);
    });
}

/// Reads the body of a ListOffsets response.
pub fn decode_list_offsets(
    version: i16,
    reader: &mut Reader<'_>,
) -> Result<Vec<Listed>, WireError> {
    if version >= 2 {
        let _throttle_ms = reader.i32()?;
    }
    decode_partitions(reader, |reader| {
        let index = reader.i32()?;
        let error = reader.i16()?.into();
        let _timestamp = reader.i64()?;
        let offset = reader.i64()?;
        if version >= 4 {
            let _leader_epoch = reader.i32()?;
        }
        Ok(Listed { index, error, offset })
    })
}

/// Writes the body of a Fetch request.
pub fn encode_fetch(request: &FetchRequest<'_>, version: i16, writer: &mut Writer<'_>) {
    let bytes_min = 1;
    writer.i32(NO_REPLICA);
    writer.i32(request.wait_ms_max);
    writer.i32(bytes_min);
    writer.i32(request.bytes_max);
    writer.i8(READ_UNCOMMITTED);
    if version >= 7 {
        writer.i32(NO_SESSION);
        writer.i32(NO_EPOCH);
    }

    writer.length(Some(1));
    writer.string(request.topic);
    writer.array(&request.partitions, |writer, partition| {
        writer.i32(partition.index);
        if version >= 9 {
            writer.i32(NO_EPOCH);
        }
        writer.i64(partition.offset);
        if version >= 5 {
            writer.i64(NO_OFFSET);
        }
        writer.i32(partition.bytes_max);
    });

    if version >= 7 {
        let forgotten_topics = 0;
        writer.length(Some(forgotten_topics));
    }
}

/// Reads the body of a Fetch response.
pub fn decode_fetch<'a>(
    version: i16,
    reader: &mut Reader<'a>,
) -> Result<FetchResponse<'a>, WireError> {
    let throttle_ms = reader.i32()?;
    let mut error = ErrorCode::None;
    if version >= 7 {
        error = reader.i16()?.into();
        let _session_id = reader.i32()?;
    }

    let partitions = decode_partitions(reader, |reader| {
        let index = reader.i32()?;
        let error = reader.i16()?.into();
        let _high_watermark = reader.i64()?;
        let _last_stable_offset = reader.i64()?;
        if version >= 5 {
            let _log_start_offset = reader.i64()?;
        }
        let _aborted_transactions = reader.nullable_array(16, |reader| reader.take(16))?;
        let records = reader.nullable_bytes()?.unwrap_or_default();
        Ok(Fetched { index, error, records })
    })?;
    Ok(FetchResponse { throttle_ms, error, partitions })
}

fn decode_partitions<'a, T>(
    reader: &mut Reader<'a>,
    mut partition: impl FnMut(&mut Reader<'a>) -> Result<T, WireError>,
) -> Result<Vec<T>, WireError> {
    let topics = reader.array(6, |reader| {
        let _name = reader.string()?;
        reader.array(22, &mut partition)
    })?;
    Ok(topics.into_iter().flatten().collect())
}
