//! Decodes gzip and UTF-16 input while it is read, detecting both by their first bytes.
//!
//! A byte order mark is removed. Other compression formats are rejected, with the command that
//! decompresses them. Any other input passes through unchanged. Decoding is streamed and handles
//! one layer of compression, so memory is bounded.

use std::io;
use std::io::{Cursor, ErrorKind, Read};

use encoding_rs::{Decoder, Encoding, UTF_16BE, UTF_16LE};
use flate2::read::MultiGzDecoder;

/// The read size for UTF-16 input.
const CHUNK_BYTES: usize = 64 * 1024;

pub(crate) type ByteStream = Box<dyn Read + Send>;

/// A format detected from the first bytes.
#[derive(Clone, Copy)]
enum Kind {
    Utf8,
    Utf16(&'static Encoding),
    Gzip,
    /// An unsupported compression, with the command that decompresses it.
    Unsupported(&'static str),
}

const SIGNATURES: [(&[u8], Kind); 6] = [
    (b"\xef\xbb\xbf", Kind::Utf8),
    (b"\xff\xfe", Kind::Utf16(UTF_16LE)),
    (b"\xfe\xff", Kind::Utf16(UTF_16BE)),
    (b"\x1f\x8b\x08", Kind::Gzip),
    (b"\xfd7zXZ\0", Kind::Unsupported("xzcat")),
    (b"\x28\xb5\x2f\xfd", Kind::Unsupported("zstdcat")),
];

/// Wraps `source` in the decoders that it needs. Blocks until its first bytes arrive. `name` is
/// used in errors.
pub(crate) fn of(source: ByteStream, name: &str) -> io::Result<ByteStream> {
    let (mut kind, mut source) = detect(source)?;
    if let Some(Kind::Gzip) = kind {
        (kind, source) = detect(Box::new(MultiGzDecoder::new(source)))?;
    }

    match kind {
        None | Some(Kind::Utf8) => Ok(source),
        Some(Kind::Utf16(encoding)) => {
            let decoder = Some(encoding.new_decoder_without_bom_handling());
            Ok(Box::new(Utf16 { source, decoder, text: Cursor::default() }))
        }
        Some(Kind::Gzip) => {
            Err(io::Error::other("nested compression is not supported; decompress the file first"))
        }
        Some(Kind::Unsupported(command)) => Err(io::Error::other(format!(
            "unsupported compression; use: {command} {name} | logdrive ship --to URL"
        ))),
    }
}

/// Detects the format of `source`, and removes a byte order mark.
fn detect(mut source: ByteStream) -> io::Result<(Option<Kind>, ByteStream)> {
    let mut head = Vec::new();
    // A pipe may deliver one byte and then go idle, so wait for more only while a signature could
    // still match.
    let may_be_more = |head: &[u8]| {
        SIGNATURES.iter().any(|(mark, _)| mark.len() > head.len() && mark.starts_with(head))
    };
    while may_be_more(&head) {
        let mut byte = [0];
        match source.read(&mut byte) {
            Ok(0) => break,
            Ok(_) => head.push(byte[0]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }

    let found = SIGNATURES.iter().find(|(mark, _)| head == *mark);
    if let Some((_, Kind::Utf8 | Kind::Utf16(_))) = found {
        head.clear();
    }
    Ok((found.map(|(_, kind)| *kind), Box::new(Cursor::new(head).chain(source))))
}

/// Converts UTF-16 to UTF-8. Invalid sequences become U+FFFD.
struct Utf16 {
    source: ByteStream,
    /// `None` after the end of the input.
    decoder: Option<Decoder>,
    text: Cursor<String>,
}

impl Read for Utf16 {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.text.read(out)?;
            if count > 0 || out.is_empty() {
                return Ok(count);
            }

            let Some(decoder) = &mut self.decoder else { return Ok(0) };
            let mut piece = vec![0; CHUNK_BYTES];
            let count = self.source.read(&mut piece)?;
            let capacity = decoder.max_utf8_buffer_length(count).ok_or(ErrorKind::OutOfMemory)?;
            let mut text = String::with_capacity(capacity);
            let _all_consumed = decoder.decode_to_string(&piece[..count], &mut text, count == 0);
            self.text = Cursor::new(text);
            if count == 0 {
                self.decoder = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    /// Gives one byte at a time.
    struct Slow(Cursor<Vec<u8>>);

    impl Read for Slow {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            let end = out.len().min(1);
            self.0.read(&mut out[..end])
        }
    }

    fn read(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        of(Box::new(Slow(Cursor::new(bytes.to_owned()))), "app.log")?.read_to_end(&mut text)?;
        Ok(text)
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(bytes).collect()
    }

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn gzip_utf16_and_byte_order_marks_are_decoded() {
        let text = "one\r\ntwo € 🦀\n";
        let little = utf16(text, u16::to_le_bytes);
        let saved = [
            text.as_bytes().to_owned(),
            format!("\u{feff}{text}").into_bytes(),
            little.clone(),
            utf16(text, u16::to_be_bytes),
            gzip(text.as_bytes()),
            gzip(&little),
        ];
        for bytes in saved {
            assert_eq!(read(&bytes).unwrap(), text.as_bytes(), "{bytes:?}");
        }
        let cut = [&little[..], b"x"].concat();
        assert_eq!(read(&cut).unwrap(), format!("{text}\u{fffd}").as_bytes());
    }

    #[test]
    fn plain_input_is_unchanged_and_unsupported_compression_is_reported() {
        for bytes in [&b""[..], b"\xef", b"\xef\xbb", b"\x1f\x8b", b"\xfd7zip", b"a\xff\xfe\0"] {
            assert_eq!(read(bytes).unwrap(), bytes);
        }
        let error = read(b"\x28\xb5\x2f\xfd and more").unwrap_err().to_string();
        assert!(error.contains("zstdcat app.log | logdrive ship"), "{error}");
        assert!(read(&gzip(&gzip(b"text"))).is_err());
    }
}
