//! Compression and decompression of batch bodies, with Kafka's five codecs.
//!
//! Each submodule implements the framing of one codec.
//!
//! A body is exactly one frame of its codec, or one gzip member. The size limit is enforced during
//! decompression, whatever size a frame header claims.

pub(crate) mod gzip;
mod lz4;
mod output;
mod snappy;
#[cfg(test)]
mod tests;
mod zstd;

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use thiserror::Error;

use output::CappedOutput;

/// The compression codec of a batch body. The discriminants are Kafka's codec numbers.
///
/// ```
/// # use logdrive::{Client, config::Codec};
/// let builder = Client::builder().codec(Codec::Zstd);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
#[non_exhaustive]
pub enum Codec {
    /// No compression.
    None = 0,
    /// One gzip member (RFC 1952).
    Gzip = 1,
    /// Snappy in xerial's framing, chunks of 32 KiB.
    Snappy = 2,
    /// One LZ4 frame. logdrive writes independent blocks of 64 KiB, or of 256 KiB when it merges
    /// batches.
    Lz4 = 3,
    /// One Zstandard frame (RFC 8878).
    Zstd = 4,
}

/// The error for an unknown codec name.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("codec {name:?} does not exist: use none, gzip, snappy, lz4 or zstd")]
pub struct UnknownCodec {
    name: String,
}

/// The error for a compression level that the codec does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LevelError {
    /// The codec has no levels at all.
    #[error("codec {codec} has no levels, {level} was asked for")]
    NoLevels {
        /// The codec for which a level was requested.
        codec: Codec,
        /// The level asked for.
        level: i32,
    },
    /// The level is outside the codec's range.
    #[error("level {level} of codec {codec} is outside {min}..={max}")]
    OutOfRange {
        /// The codec for which the level was requested.
        codec: Codec,
        /// The level asked for.
        level: i32,
        /// The lowest level that the codec supports.
        min: i32,
        /// The highest level that the codec supports.
        max: i32,
    },
}

/// A codec failed to compress.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{codec} failed to compress: {detail}")]
pub struct CompressError {
    /// The codec that failed.
    pub codec: Codec,
    /// The error message of the codec's library.
    pub detail: String,
}

/// The reason why a batch body could not be decompressed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DecompressError {
    /// The decompressed body exceeds the limit.
    #[error("the body decompresses to more than the limit of {limit} bytes")]
    LimitExceeded {
        /// The limit on the decompressed size, in bytes.
        limit: usize,
    },
    /// The body is corrupt or truncated.
    #[error("the {codec} body is damaged: {detail}")]
    Damaged {
        /// The codec with which decompression was attempted.
        codec: Codec,
        /// A description of the damage.
        detail: String,
    },
    /// Extra bytes follow the body's single compressed frame or gzip member.
    #[error("{bytes} bytes follow the {codec} body: a batch has exactly one frame")]
    TrailingBytes {
        /// The codec with which the body was compressed.
        codec: Codec,
        /// The number of extra bytes.
        bytes: usize,
    },
}

impl Codec {
    /// Every codec, in the order of its number.
    pub const ALL: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
    /// The names of the codecs as they are written in the configuration, in the order of `ALL`.
    pub const NAMES: [&'static str; Codec::ALL.len()] = ["none", "gzip", "snappy", "lz4", "zstd"];

    /// Returns the number that identifies the codec in a batch header's attributes.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// Returns the codec with this Kafka codec number, if there is one.
    pub fn from_number(number: u8) -> Option<Codec> {
        Codec::ALL.get(usize::from(number)).copied()
    }

    /// Returns the codec's name as it is written in the configuration.
    pub const fn name(self) -> &'static str {
        Codec::NAMES[self as usize]
    }

    /// Returns the levels that [`Compressor::new`] accepts, or `None` if the codec has no levels.
    pub const fn levels(self) -> Option<RangeInclusive<i32>> {
        match self {
            Codec::None | Codec::Snappy => None,
            Codec::Gzip => Some(gzip::LEVELS),
            Codec::Lz4 => Some(lz4::LEVELS),
            Codec::Zstd => Some(zstd::LEVELS),
        }
    }
}

impl fmt::Display for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Codec {
    type Err = UnknownCodec;

    fn from_str(name: &str) -> Result<Self, UnknownCodec> {
        let found = Codec::ALL.into_iter().find(|codec| codec.name() == name);
        found.ok_or_else(|| UnknownCodec { name: name.to_owned() })
    }
}

/// Tells the compressor where a repetition is likely, so that it need not search. A hint has the
/// offset (`at`) and a hash (`key`) of text that many records share, such as part of a format
/// string. The compressor compares the bytes there with those at an earlier hint with the same
/// hash, so a wrong hint only worsens the compression.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hint {
    pub(super) at: u32,
    pub(super) key: u16,
}

/// A compressor for one codec and level. It owns its working memory and can be reused for many
/// batches.
///
/// It allocates when it is created and when the output buffer grows, not for each batch. Use one
/// per thread.
pub struct Compressor(State);

enum State {
    None,
    Gzip(Box<gzip::Compressor>),
    Snappy(Box<snappy::Compressor>),
    Lz4(Box<lz4::Compressor>),
    Zstd(Box<zstd::Compressor>),
}

impl Compressor {
    /// Creates a compressor. `level` must be within [`Codec::levels`]. The default of 1 is the
    /// fastest level of gzip and LZ4, and the fastest of zstd that still finds long matches.
    pub fn new(codec: Codec, level: Option<i32>) -> Result<Self, LevelError> {
        if let Some(level) = level {
            check_level(codec, level)?;
        }

        let level = level.unwrap_or(1);
        Ok(Self(match codec {
            Codec::None => State::None,
            Codec::Gzip => State::Gzip(Box::new(gzip::Compressor::new(level))),
            Codec::Snappy => State::Snappy(Box::new(snappy::Compressor::new())),
            Codec::Lz4 => State::Lz4(Box::new(lz4::Compressor::new(level))),
            Codec::Zstd => State::Zstd(Box::new(zstd::Compressor::new(level))),
        }))
    }

    /// Creates a compressor for the large batches that `Merger` builds from several smaller ones.
    /// For LZ4, it uses larger blocks and compresses better. Other codecs use their default level.
    pub(crate) fn dense(codec: Codec) -> Result<Self, LevelError> {
        match codec {
            Codec::Lz4 => Ok(Self(State::Lz4(Box::new(lz4::Compressor::dense())))),
            Codec::None | Codec::Gzip | Codec::Snappy | Codec::Zstd => Self::new(codec, None),
        }
    }

    /// Returns the compressor for [`Codec::None`], which cannot fail.
    pub const fn none() -> Self {
        Self(State::None)
    }

    /// Returns the codec that this compressor uses.
    pub fn codec(&self) -> Codec {
        match &self.0 {
            State::None => Codec::None,
            State::Gzip(_) => Codec::Gzip,
            State::Snappy(_) => Codec::Snappy,
            State::Lz4(_) => Codec::Lz4,
            State::Zstd(_) => Codec::Zstd,
        }
    }

    /// Appends the compressed `records` to `out`, which is unchanged after an error.
    pub fn compress(&mut self, records: &[u8], out: &mut Vec<u8>) -> Result<(), CompressError> {
        self.compress_with_hints(records, &[], out)
    }

    /// Like [`Compressor::compress`], with `hints` about repeated bytes in ascending order of
    /// position. Only LZ4 at its default level uses them.
    pub(super) fn compress_with_hints(
        &mut self,
        records: &[u8],
        hints: &[Hint],
        out: &mut Vec<u8>,
    ) -> Result<(), CompressError> {
        let start = out.len();
        let result = match &mut self.0 {
            State::None => {
                out.extend_from_slice(records);
                Ok(())
            }
            State::Gzip(gzip) => gzip.compress(records, out),
            State::Snappy(snappy) => snappy.compress(records, out),
            State::Lz4(lz4) => lz4.compress(records, hints, out),
            State::Zstd(zstd) => zstd.compress(records, out),
        };

        result.map_err(|detail| {
            out.truncate(start);
            CompressError { codec: self.codec(), detail }
        })
    }
}

impl fmt::Debug for Compressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Compressor").field(&self.codec()).finish()
    }
}

/// Decompresses `body` into `out`, replacing its contents. Fails if the result exceeds `limit`
/// bytes.
///
/// Accepts the formats of all Kafka clients: raw or xerial Snappy, and LZ4 frames with linked or
/// independent blocks, sizes and checksums. `out` grows with the actual data and never beyond
/// `limit`. The only other memory is the codec's window, at most 8 MiB for zstd. After an error,
/// `out` is empty.
pub fn decompress(
    codec: Codec,
    body: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    out.clear();
    let mut output = CappedOutput::new(out, limit);
    let result = match codec {
        Codec::None => output.extend(body),
        Codec::Gzip => gzip::decompress(body, &mut output),
        Codec::Snappy => snappy::decompress(body, &mut output),
        Codec::Lz4 => lz4::decompress(body, &mut output),
        Codec::Zstd => zstd::decompress(body, &mut output),
    };

    result.map_err(|error| {
        out.clear();
        match error {
            Failure::LimitExceeded => DecompressError::LimitExceeded { limit },
            Failure::Damaged(detail) => DecompressError::Damaged { codec, detail },
            Failure::TrailingBytes(bytes) => DecompressError::TrailingBytes { codec, bytes },
        }
    })
}

/// Why one codec's decoder failed. [`decompress`] turns it into a `DecompressError` by adding the
/// codec or the limit on the decompressed size.
#[derive(Debug)]
enum Failure {
    LimitExceeded,
    Damaged(String),
    TrailingBytes(usize),
}

impl Failure {
    fn damaged(detail: impl fmt::Display) -> Self {
        Failure::Damaged(detail.to_string())
    }
}

fn check_level(codec: Codec, level: i32) -> Result<(), LevelError> {
    match codec.levels() {
        None => Err(LevelError::NoLevels { codec, level }),
        Some(levels) if levels.contains(&level) => Ok(()),
        Some(levels) => {
            let (min, max) = levels.into_inner();
            Err(LevelError::OutOfRange { codec, level, min, max })
        }
    }
}

/// Fails with `Failure::TrailingBytes` unless `rest`, the input after the compressed data, is
/// empty.
fn check_end(rest: &[u8]) -> Result<(), Failure> {
    if rest.is_empty() { Ok(()) } else { Err(Failure::TrailingBytes(rest.len())) }
}
