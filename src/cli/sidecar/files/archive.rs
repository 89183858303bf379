//! Streams the content of compressed files, a bounded amount at a time.

use std::fs::File;
use std::io;
use std::io::Read;
use std::os::unix::fs::FileExt;

use flate2::read::{DeflateDecoder, MultiGzDecoder};

/// The maximum number of bytes that one call decompresses in order to skip them.
const SKIP_BYTES_MAX: u64 = 1 << 20;
/// Limits the memory of a zstd decoder to 32 MiB.
const ZSTD_WINDOW_LOG_MAX: u32 = 25;
const ZIP_HEADER_BYTES: usize = 30;
const ZIP_STORED: u64 = 0;
const ZIP_DEFLATED: u64 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compression {
    Gzip,
    Zstd,
    Zip,
    Unsupported(&'static str),
}

impl Compression {
    /// Detects the format by its magic bytes.
    pub(crate) fn of(file: &File) -> io::Result<Option<Self>> {
        let mut magic = [0; 10];
        let length = file.read_at(&mut magic, 0)?;
        Ok(Some(match &magic[..length] {
            [0x1f, 0x8b, ..] => Self::Gzip,
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Self::Zstd,
            [b'P', b'K', 3, 4, ..] => Self::Zip,
            [0xfd, b'7', b'z', b'X', b'Z', ..] => Self::Unsupported("xz"),
            [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => Self::Unsupported("bzip2"),
            [0x04, 0x22, 0x4d, 0x18, ..] => Self::Unsupported("lz4"),
            [0x1f, 0x9d, ..] => Self::Unsupported("LZW"),
            _ => return Ok(None),
        }))
    }
}

/// A forward-moving window into the decompressed content.
pub(crate) struct Archive {
    decoder: Box<dyn Read + Send>,
    window: Vec<u8>,
    /// The offset of `window` in the content.
    start: u64,
    is_ended: bool,
    /// The error that ended decompression early, if any.
    pub(crate) damage: Option<io::Error>,
}

/// Reads by offset, because duplicated descriptors share their file position.
struct Cursor {
    file: File,
    offset: u64,
}

impl Read for Cursor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read_at(buffer, self.offset)?;
        self.offset += length as u64;
        Ok(length)
    }
}

impl Archive {
    pub(crate) fn new(file: &File, compression: Compression) -> io::Result<Self> {
        let input = Cursor { file: file.try_clone()?, offset: 0 };
        let decoder: Box<dyn Read + Send> = match compression {
            Compression::Gzip => Box::new(MultiGzDecoder::new(input)),
            Compression::Zstd => {
                let mut decoder = zstd::stream::read::Decoder::new(input)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
                Box::new(decoder)
            }
            Compression::Zip => first_zip_entry(input)?,
            Compression::Unsupported(name) => return Err(unsupported(name)),
        };
        Ok(Self { decoder, window: Vec::new(), start: 0, is_ended: false, damage: None })
    }

    /// Returns up to `length` decompressed bytes from `offset`, which must not decrease between
    /// calls. One call skips only a bounded amount of data. If that does not reach `offset`, it
    /// returns `None` and must be repeated.
    pub(crate) fn read(&mut self, offset: u64, length: usize) -> Option<&[u8]> {
        let reachable = offset.min(self.start + self.window.len() as u64 + SKIP_BYTES_MAX);
        self.fill(reachable);

        let passed = reachable.saturating_sub(self.start).min(self.window.len() as u64);
        self.window.drain(..passed as usize);
        self.start += passed;
        if reachable < offset && !self.is_ended {
            return None;
        }

        self.fill(offset + length as u64);
        Some(&self.window[..length.min(self.window.len())])
    }

    fn fill(&mut self, end: u64) {
        let missing = end.saturating_sub(self.start + self.window.len() as u64);
        if missing > 0 && !self.is_ended {
            let read = self.decoder.by_ref().take(missing).read_to_end(&mut self.window);
            self.is_ended = !read.as_ref().is_ok_and(|length| *length as u64 == missing);
            self.damage = read.err();
        }
    }
}

/// Returns a reader for the content of the first file in a zip archive. Logging libraries put only
/// one file into an archive, so the central directory is not needed.
fn first_zip_entry(mut input: Cursor) -> io::Result<Box<dyn Read + Send>> {
    let mut header = [0; ZIP_HEADER_BYTES];
    input.read_exact(&mut header)?;

    let field = |at: usize| u64::from(u16::from_le_bytes([header[at], header[at + 1]]));
    let flags = field(6);
    let method = field(8);
    let size = field(18) | field(20) << 16;
    let name_bytes = field(26);
    let extra_bytes = field(28);
    input.offset += name_bytes + extra_bytes;

    let is_encrypted = flags & 1 != 0;
    let has_size = flags & 8 == 0;
    match method {
        ZIP_DEFLATED if !is_encrypted => Ok(Box::new(DeflateDecoder::new(input))),
        ZIP_STORED if !is_encrypted && has_size => Ok(Box::new(input.take(size))),
        _ => Err(unsupported("this kind of zip")),
    }
}

fn unsupported(name: &str) -> io::Error {
    let text = format!("{name} compression is not supported; rotate with gzip, zstd or zip");
    io::Error::new(io::ErrorKind::Unsupported, text)
}
