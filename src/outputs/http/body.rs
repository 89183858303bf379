//! The body of a request: encoded batches, compressed as they are appended.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::batch::Codec;
use crate::outputs::http::{Form, Service};
use crate::outputs::records;
use crate::outputs::transmit::{Encoded, TransmitBatch};
use crate::record::json::Style;

/// Limit on the uncompressed body of a request with several batches. Hosted services commonly
/// accept 5 MB.
pub(super) const BYTES_MAX: usize = 4 << 20;

/// One batch of a request.
#[derive(Clone)]
pub(super) struct Batch {
    pub(super) transmit: TransmitBatch,
    pub(super) topic: String,
    pub(super) flattens: bool,
    pub(super) style: Style,
}

/// Encodes as many of `batches` as fit into one request body. Each batch is paired with its stored,
/// compressed records.
pub(super) fn encode(service: &dyn Service, batches: Vec<(Batch, Vec<u8>)>) -> Encoded {
    let (mut body, mut body_bytes, mut counts) = (None, 0, Vec::new());
    for (batch, stored) in batches {
        let encoded = records::unpack(&batch.transmit, &stored).and_then(|(header, records)| {
            let style = records::stored_style(&header, &records).unwrap_or(batch.style);
            let form = Form { topic: &batch.topic, style, flattens: batch.flattens };
            Some((header, service.encode(form, &header, &records)?))
        });
        let Some((header, bytes)) = encoded else {
            counts.push(None);
            continue;
        };
        if body.is_none() || body_bytes + bytes.len() <= BYTES_MAX {
            body.get_or_insert_with(|| Body::new(header.codec != Codec::None)).append(&bytes);
            body_bytes += bytes.len();
            counts.push(Some(header.record_count.cast_unsigned()));
        }
        // The next batch is expected to be as large as this one, so that none is encoded twice.
        if body_bytes + bytes.len() > BYTES_MAX {
            break;
        }
    }
    Encoded { bytes: body.unwrap_or(Body::new(false)).finish(), records: counts }
}

/// Returns the end of an HTTP request: the `Content-Encoding` and `Content-Length` headers, an
/// empty line, and `bytes` as the body. The body is gzipped unless `codec` is `None`.
#[cfg(feature = "cli")]
pub(crate) fn framed(bytes: &[u8], codec: Codec) -> Vec<u8> {
    let mut body = Body::new(codec != Codec::None);
    body.append(bytes);
    body.finish()
}

/// A body under construction.
enum Body {
    Plain(Vec<u8>),
    Gzip(Box<GzEncoder<Vec<u8>>>),
}

impl Body {
    fn new(compresses: bool) -> Self {
        match compresses {
            true => Self::Gzip(Box::new(GzEncoder::new(Vec::new(), Compression::fast()))),
            false => Self::Plain(Vec::new()),
        }
    }

    fn append(&mut self, bytes: &[u8]) {
        match self {
            Self::Plain(body) => body.extend_from_slice(bytes),
            Self::Gzip(encoder) => encoder.write_all(bytes).expect("a vector accepts every write"),
        }
    }

    /// Finishes the body, and returns the final part of the HTTP request: `Content-Encoding` if the
    /// body is compressed, `Content-Length`, a blank line and the body.
    fn finish(self) -> Vec<u8> {
        let (encoding, body) = match self {
            Self::Plain(body) => ("", body),
            Self::Gzip(encoder) => (
                "Content-Encoding: gzip\r\n",
                encoder.finish().expect("a vector accepts every write"),
            ),
        };
        let head = format!("{encoding}Content-Length: {}\r\n\r\n", body.len());
        [head.as_bytes(), &body].concat()
    }
}
