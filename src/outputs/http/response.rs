//! Parses HTTP/1.x responses, framed as in RFC 9112 section 6.3.

use std::time::{Duration, UNIX_EPOCH};

use httparse::{EMPTY_HEADER, Status};

use crate::batch::{Codec, decompress};
use crate::outputs::session::{Broken, RetryAfter};

/// The size limit of a response, and of its decompressed body.
pub(super) const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// The limit on header lines in a response.
const HEADERS_MAX: usize = 100;

/// A complete response.
#[derive(Debug, Default)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The `Content-Type` header in lower case, or an empty string if there is none.
    pub(crate) content_type: String,
    pub(crate) location: Option<String>,
    pub(crate) retry_after: Option<RetryAfter>,
    /// The `Date` header of an error, in Unix milliseconds.
    #[cfg(feature = "tls")]
    pub(crate) date_ms: Option<i64>,
    /// The `x-amzn-ErrorType` header, or an empty string.
    #[cfg(feature = "tls")]
    pub(crate) aws_error_type: String,
    /// The body, without its transfer encoding.
    pub body: Vec<u8>,
    /// Whether the body has a content coding that could not be decoded. It is then left empty.
    pub(crate) is_unreadable: bool,
    /// Whether the connection ends after this response.
    pub is_last: bool,
}

impl Response {
    /// Parses the first response in `bytes`. Returns it with its length, or `None` while it is
    /// incomplete. `is_closed` means that no more bytes will arrive.
    pub(crate) fn parse(bytes: &[u8], is_closed: bool) -> Result<Option<(Self, usize)>, Broken> {
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Response::new(&mut headers);
        let mut parser = httparse::ParserConfig::default();
        parser.allow_obsolete_multiline_headers_in_responses(true);
        let explain = |error| other_protocol(bytes).unwrap_or_else(|| malformed(error));
        let Status::Complete(start) = parser.parse_response(&mut head, bytes).map_err(explain)?
        else {
            return Ok(None);
        };

        let values = |name: &'static str| {
            let found = head.headers.iter().filter(move |it| it.name.eq_ignore_ascii_case(name));
            found.map(|header| String::from_utf8_lossy(header.value).trim().to_owned())
        };
        let list = |name| -> Vec<String> {
            let joined = Vec::from_iter(values(name)).join(",").to_ascii_lowercase();
            joined.split(',').map(str::trim).filter(|it| !it.is_empty()).map(Into::into).collect()
        };

        let status = head.code.unwrap_or_default();
        let lengths = list("content-length");
        let found = match (list("transfer-encoding").last(), lengths.first()) {
            _ if matches!(status, 100..200 | 204 | 304) => Some((Vec::new(), start)),
            (Some(coding), _) if coding == "chunked" => join_chunks(bytes, start)?,
            (None, Some(length)) => {
                let are_equal = lengths.iter().all(|it| it == length);
                let length: usize = match length.parse() {
                    Ok(length) if are_equal => length,
                    _ => return Err(malformed("invalid Content-Length")),
                };
                bytes[start..].get(..length).map(|body| (body.to_vec(), start + length))
            }
            _until_close => is_closed.then(|| (bytes[start..].to_vec(), bytes.len())),
        };
        let Some((body, end)) = found else { return Ok(None) };
        let body = decode(body, &list("content-encoding"));

        let has_option = |option: &str| list("connection").iter().any(|it| it == option);
        let closes_by_default = head.version == Some(0) && !has_option("keep-alive");
        let response = Self {
            status,
            content_type: values("content-type").next().unwrap_or_default().to_ascii_lowercase(),
            location: values("location").next(),
            retry_after: values("retry-after")
                .find_map(|it| retry_after(&it, values("date").next())),
            #[cfg(feature = "tls")]
            date_ms: values("date")
                .filter(|_| status >= 400)
                .find_map(|date| httpdate::parse_http_date(&date).ok())
                .map(crate::primitives::clock::unix_ms),
            #[cfg(feature = "tls")]
            aws_error_type: values("x-amzn-errortype").next().unwrap_or_default(),
            is_unreadable: body.is_none(),
            body: body.unwrap_or_default(),
            is_last: is_closed || has_option("close") || closes_by_default,
        };
        Ok(Some((response, end)))
    }

    /// Returns whether HTTP defines the status as a success. A server uses other 2xx statuses to
    /// keep clients from retrying: Loki responds with 260 when it discards a blocked tenant's logs.
    pub fn is_success(&self) -> bool {
        matches!(self.status, 200..=208 | 226)
    }
}

/// Removes the content `codings` from a body. Requests ask for none, but not every server obeys.
fn decode(mut body: Vec<u8>, codings: &[String]) -> Option<Vec<u8>> {
    for coding in codings.iter().rev() {
        let codec = match coding.as_str() {
            _ if body.is_empty() => break,
            "gzip" | "x-gzip" => Codec::Gzip,
            "zstd" => Codec::Zstd,
            "br" | "compress" | "deflate" | "lz4" | "snappy" => return None,
            // Some servers put `identity`, `none` or a character set here.
            _ => continue,
        };
        let encoded = std::mem::take(&mut body);
        decompress(codec, &encoded, RESPONSE_BYTES_MAX, &mut body).ok()?;
    }
    Some(body)
}

/// Returns an explanatory error if `bytes` start with a TLS alert or handshake, or with an HTTP/2
/// SETTINGS or GOAWAY frame.
fn other_protocol(bytes: &[u8]) -> Option<Broken> {
    let text = match bytes {
        [0x15 | 0x16, 3, ..] => "the server uses TLS; use https or +tls in the URL scheme",
        [0, 0, _, 4 | 7, ..] => {
            "this is an HTTP/2 or gRPC port; use the HTTP/1.1 port, usually 4318 for OTLP"
        }
        _ => return None,
    };
    Some(Broken(text.to_owned()))
}

/// Parses a `Retry-After` header. A date is taken relative to the response's `Date` header, if
/// there is one, because the server's clock may differ from ours.
fn retry_after(value: &str, date: Option<String>) -> Option<RetryAfter> {
    if let Ok(seconds) = value.parse() {
        return Some(RetryAfter::Delay(Duration::from_secs(seconds)));
    }

    let time = |text: &str| httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok();
    Some(match date.as_deref().and_then(time) {
        Some(now) => RetryAfter::Delay(time(value)?.saturating_sub(now)),
        None => RetryAfter::UnixTime(time(value)?),
    })
}

/// Decodes the chunked body that starts at offset `at`. Returns the body and the offset after it,
/// or `None` while it is incomplete.
fn join_chunks(bytes: &[u8], mut at: usize) -> Result<Option<(Vec<u8>, usize)>, Broken> {
    let mut chunks: Vec<&[u8]> = Vec::new();
    loop {
        let rest = bytes.get(at..).unwrap_or_default();
        let size = httparse::parse_chunk_size(rest).map_err(malformed)?;
        let Status::Complete((head, size)) = size else { return Ok(None) };
        at += head;

        if size == 0 {
            let mut trailers = [EMPTY_HEADER; HEADERS_MAX];
            let end = httparse::parse_headers(&bytes[at..], &mut trailers);
            return Ok(match end.map_err(malformed)? {
                Status::Complete((length, _)) => Some((chunks.concat(), at + length)),
                Status::Partial => None,
            });
        }

        let size = usize::try_from(size).unwrap_or(usize::MAX);
        let Some(chunk) = bytes[at..].get(..size) else { return Ok(None) };
        chunks.push(chunk);
        at += size + "\r\n".len();
    }
}

fn malformed(problem: impl std::fmt::Display) -> Broken {
    Broken(format!("malformed HTTP response: {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, is_closed: bool) -> Option<Response> {
        Response::parse(text.as_bytes(), is_closed).unwrap().map(|(response, _)| response)
    }

    #[test]
    fn only_a_body_without_a_length_ends_at_close() {
        let unframed = "HTTP/1.1 200 OK\r\n\r\nok";
        assert!(parse(unframed, false).is_none());
        assert_eq!(parse(unframed, true).unwrap().body, b"ok");
        assert!(parse("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nok", true).is_none());
        assert!(parse("HTTP/1.1 200 OK\r\nContent-Length: 2, 2\r\n\r\nok", false).is_some());
        assert!(Response::parse(b"HTTP/1.1 200 OK\r\nContent-Length: 1, 2\r\n\r\n", true).is_err());
    }

    #[test]
    fn persistence_follows_the_version_and_the_connection_options() {
        for (version, options, is_last) in
            [(1, "", false), (1, "TE, Close", true), (0, "", true), (0, "Keep-Alive", false)]
        {
            let text = format!("HTTP/1.{version} 204 x\r\nConnection: {options}\r\n\r\n");
            assert_eq!(parse(&text, false).unwrap().is_last, is_last, "{text}");
        }
    }

    #[test]
    fn retry_after_is_a_delay_or_a_date() {
        let date = |second| format!("Thu, 01 Jan 1970 00:00:{second} GMT");
        let seconds = Duration::from_secs(30);
        assert_eq!(retry_after("30", None), Some(RetryAfter::Delay(seconds)));
        assert_eq!(retry_after(&date(40), Some(date(10))), Some(RetryAfter::Delay(seconds)));
        assert_eq!(retry_after(&date(30), None), Some(RetryAfter::UnixTime(seconds)));
        assert_eq!(retry_after("-1", None), None);
    }

    #[test]
    fn a_compressed_body_is_decoded_or_marked_as_unreadable() {
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        std::io::Write::write_all(&mut gzip, b"ok").unwrap();
        let gzip = gzip.finish().unwrap();
        for (coding, body, expected) in [
            ("GZip", &gzip[..], Some("ok")),
            ("identity", b"ok", Some("ok")),
            ("gzip", b"", Some("")),
            ("gzip", &gzip[..12], None),
            ("br", b"ok", None),
        ] {
            let head = format!("HTTP/1.1 200 OK\r\nContent-Encoding: {coding}\r\n\r\n");
            let bytes = [head.as_bytes(), body].concat();
            let (response, _) = Response::parse(&bytes, true).unwrap().unwrap();
            assert_eq!(response.is_unreadable, expected.is_none(), "{coding}");
            assert_eq!(response.body, expected.unwrap_or_default().as_bytes(), "{coding}");
        }
    }
}
