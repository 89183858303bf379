//! The body of a request: encoded batches, compressed as they are appended.

use crate::batch::Codec;
use crate::outputs::http::gzip::Gzip;
use crate::outputs::http::head::Sign;
use crate::outputs::http::{Form, Part, Service};
use crate::outputs::records;
use crate::outputs::session::{Flattening, Portion, Source};
use crate::outputs::transmit::{Encoded, Included, TransmitBatch};
use crate::record::json::Style;

/// One batch of a request.
#[derive(Clone)]
pub(super) struct Batch {
    pub(super) transmit: TransmitBatch,
    pub(super) topic: String,
    pub(super) flattening: Flattening,
    pub(super) style: Style,
    pub(super) portion: Portion,
    pub(super) source: Source,
    pub(super) may_compress: bool,
}

/// Encodes as many records of `batches` as fit into one request body. Each batch is paired with its
/// stored, compressed records.
pub(super) fn encode(service: &dyn Service, batches: Vec<(Batch, Vec<u8>)>, sign: Sign) -> Encoded {
    let limits = batches.iter().map(|(batch, _)| batch.portion.request_bytes_max);
    let request_bytes_max = limits.min().unwrap_or(0);

    let mut body = None;
    let mut body_bytes = 0;
    let mut included = Vec::new();
    for (mut batch, stored) in batches {
        batch.portion.request_bytes_max = request_bytes_max;
        let Some(piece) = encode_batch(service, &batch, &stored, body_bytes) else {
            included.push(None);
            continue;
        };

        if piece.records > 0 {
            body_bytes += piece.bytes.len();
            included.push(Some(Included { records: piece.records, bytes: piece.bytes.len() }));
            body.get_or_insert_with(|| Body::new(piece.is_compressed)).append(piece.bytes);
        }
        if piece.records < batch.portion.records {
            break;
        }
    }

    Encoded { bytes: body.unwrap_or(Body::new(false)).finish(sign), batches: included }
}

/// The encoded records of one batch.
struct Piece {
    bytes: Vec<u8>,
    records: u32,
    /// Whether the batch is stored compressed, and may be sent so.
    is_compressed: bool,
}

/// Encodes the records of `batch` that fit after `used_bytes`, or returns `None` if it is corrupt.
fn encode_batch(
    service: &dyn Service,
    batch: &Batch,
    stored: &[u8],
    used_bytes: usize,
) -> Option<Piece> {
    let (header, records) = records::unpack(&batch.transmit, stored)?;
    let Batch { flattening, source, .. } = *batch;
    let style = records::stored_style(&header, &records).unwrap_or(batch.style);
    let form = Form { topic: &batch.topic, style, flattening, source };
    let mut start = Part::new(&header, &records, batch.portion, used_bytes)?;

    loop {
        let mut part = start.clone();
        let bytes = service.encode(form, &mut part);
        if part.is_malformed {
            return None;
        }
        if part.fits(bytes.len()) {
            let is_compressed = batch.may_compress && header.codec != Codec::None;
            return Some(Piece { bytes, records: part.taken, is_compressed });
        }
        start.records_max = part.taken - 1;
    }
}

/// Returns the end of an HTTP request: the `Content-Encoding` and `Content-Length` headers, an
/// empty line, and `bytes` as the body. The body is gzipped unless `codec` is `None`.
pub fn framed(bytes: &[u8], codec: Codec, sign: Sign) -> Vec<u8> {
    let mut body = Body::new(codec != Codec::None);
    body.append(bytes.to_vec());
    body.finish(sign)
}

/// A body under construction.
enum Body {
    Plain(Vec<u8>),
    Gzip(Gzip),
}

impl Body {
    fn new(compresses: bool) -> Self {
        if compresses { Self::Gzip(Gzip::new()) } else { Self::Plain(Vec::new()) }
    }

    fn append(&mut self, bytes: Vec<u8>) {
        match self {
            Self::Plain(body) => body.extend_from_slice(&bytes),
            Self::Gzip(encoder) => encoder.append(bytes),
        }
    }

    /// Finishes the body, and returns the final part of the HTTP request: any signature,
    /// `Content-Encoding` if the body is compressed, `Content-Length`, a blank line and the body.
    fn finish(self, sign: Sign) -> Vec<u8> {
        let (encoding, body) = match self {
            Self::Plain(body) => ("", body),
            Self::Gzip(encoder) => ("Content-Encoding: gzip\r\n", encoder.finish()),
        };
        let signature = sign(&body);
        let head = format!("{signature}{encoding}Content-Length: {}\r\n\r\n", body.len());
        [head.as_bytes(), &body].concat()
    }
}
