//! Classifies OTLP/HTTP responses.
//!
//! ```text
//! ExportLogsServiceResponse  1 partial_success: 1 rejected_log_records  2 error_message
//! google.rpc.Status          2 message
//! ```
//!
//! A partial success does not name the rejected records. They therefore get no dead letters, and
//! their numbers in the loss report are approximate.
//!
//! Loki answers a blocked tenant with status 260, which keeps the records. If it is configured to
//! answer with 200 instead, it discards them, and they count as delivered.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use serde_json::Value;

use crate::outputs::http::{Reply, Response};
use crate::outputs::session::{Answer, Fault, Rejected};

/// Returns one answer for each batch of the request.
pub(crate) fn classify(reply: &Reply<'_>) -> Vec<Answer> {
    let Response { status, body, .. } = reply.response;
    if is_page(reply.response) && matches!(status, 200..300 | 400 | 422) {
        return reply.foreign("an OTLP response");
    }
    if !is_export_response(reply.response) {
        let message = bytes_field(body, 2).unwrap_or(body);
        return reply.error(&String::from_utf8_lossy(message), Fault::Unretriable);
    }
    if reply.response.is_unreadable {
        return reply.foreign("an OTLP response in a supported Content-Encoding");
    }

    let partial = partial_success(body).filter(|(count, text)| *count > 0 || !text.is_empty());
    let Some((mut left, text)) = partial else { return reply.by_status() };

    let total: u32 = reply.records.iter().sum();
    let reason = reply.reason(&format!("rejected {left} of {total} records: {text}"));
    if left >= total.into() {
        let fault = Fault::Unretriable;
        return reply.each(|| {
            Answer::Rejected(Rejected { fault, records: Vec::new(), reason: reason.clone() })
        });
    }

    let answers = reply.records.iter().enumerate().map(|(index, count)| {
        let rejected = left.min((*count).into());
        left -= rejected;
        match rejected {
            0 if index > 0 => Answer::Delivered(None),
            _ => Answer::Partial { rejected: rejected as u32, reason: reason.clone() },
        }
    });
    answers.collect()
}

/// Web frameworks label any reply as HTML, including `OK`. Markup or prose makes it a page.
fn is_page(response: &Response) -> bool {
    let Response { body, content_type, .. } = response;
    let has_markup = body.trim_ascii_start().starts_with(b"<");
    let has_prose = content_type.contains("html")
        && body.trim_ascii().contains(&b' ')
        && !body.starts_with(b"{");
    (has_markup || has_prose) && partial_success(body).is_none()
}

/// Returns whether the server has processed the request. OTLP defines only 200 for that, but stores
/// also use 202 and 204. A status such as 206 or 207 counts if the body says what was rejected.
fn is_export_response(response: &Response) -> bool {
    matches!(response.status, 200..=204)
        || (response.is_success() && partial_success(&response.body).is_some())
}

/// Parses the `partial_success` field of an OTLP response in protobuf or JSON. Returns the number
/// of rejected records and the server's message, or `None` if the field is absent.
fn partial_success(body: &[u8]) -> Option<(u64, String)> {
    if let Ok(json) = serde_json::from_slice::<Value>(body) {
        let partial = member(&json, ["partialSuccess", "partial_success"])?;
        let count = member(partial, ["rejectedLogRecords", "rejected_log_records"]);
        // Protobuf's JSON allows any notation of a number, also in a string.
        let count = count.and_then(|it| it.as_f64().or_else(|| it.as_str()?.parse().ok()));
        let message = member(partial, ["errorMessage", "error_message"]).and_then(Value::as_str);
        return Some((count.unwrap_or(0.0) as u64, message.unwrap_or_default().to_owned()));
    }

    let partial = bytes_field(body, 1)?;
    let count = field(partial, 1, WireType::Varint).and_then(|mut it| decode_varint(&mut it).ok());
    let message = bytes_field(partial, 2);
    let is_present = count.is_some() || message.is_some();
    let message = String::from_utf8_lossy(message.unwrap_or_default()).into_owned();
    is_present.then(|| (count.filter(|it| it.cast_signed() > 0).unwrap_or(0), message))
}

/// Finds a member by its JSON name or its protobuf name. Serializers use either.
fn member<'a>(object: &'a Value, names: [&str; 2]) -> Option<&'a Value> {
    names.into_iter().find_map(|name| object.get(name))
}

/// Finds the first protobuf field with this number and wire type. Returns the bytes from the start
/// of its value to the end of `message`.
fn field(mut message: &[u8], number: u32, kind: WireType) -> Option<&[u8]> {
    loop {
        let (found, found_kind) = decode_key(&mut message).ok()?;
        if (found, found_kind) == (number, kind) {
            return Some(message);
        }
        skip_field(found_kind, found, &mut message, DecodeContext::default()).ok()?;
    }
}

fn bytes_field(message: &[u8], number: u32) -> Option<&[u8]> {
    let mut value = field(message, number, WireType::LengthDelimited)?;
    let length = usize::try_from(decode_varint(&mut value).ok()?).ok()?;
    value.get(..length)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answers(status: u16, body: &[u8]) -> Vec<Answer> {
        let response = &Response {
            status,
            content_type: "text/html".into(),
            body: body.to_vec(),
            ..Response::default()
        };
        classify(&Reply { response, records: &[2, 2, 2], redact: &str::to_owned })
    }

    #[test]
    fn a_partial_success_counts_only_the_rejected_records() {
        use Answer::{Delivered, Partial};
        let json = br#"{"partialSuccess":{"rejectedLogRecords":"3","errorMessage":"too old"}}"#;
        let snake =
            br#"{"partial_success":{"rejected_log_records":3.0,"error_message":"too old"}}"#;
        for body in [&b"\x0a\x0b\x12\x07too old\x08\x03"[..], json, snake] {
            let found = answers(200, body);
            assert!(matches!(
                found[..],
                [Partial { rejected: 2, .. }, Partial { rejected: 1, .. }, Delivered(_)]
            ));
            assert_eq!(found[0].reason(), Some("rejected 3 of 6 records: too old"));
        }
        assert!(matches!(answers(200, b"\x0a\x00")[0], Delivered(_)));
    }

    #[test]
    fn a_web_page_neither_delivers_nor_rejects() {
        for status in [200, 400] {
            assert!(matches!(answers(status, b"\n<html>Sign in</html>")[0], Answer::Retriable(_)));
        }
        assert!(matches!(answers(200, b"OK")[0], Answer::Delivered(_)));
        assert_eq!(answers(400, b"\x08\x03\x12\x03b\nd")[0].reason(), Some("HTTP 400: b d"));
    }

    #[test]
    fn an_undefined_success_status_keeps_the_records() {
        for status in [205, 206, 207, 226, 260, 299] {
            let found = answers(status, b"\x12\x07blocked");
            assert!(matches!(found[0], Answer::Retriable(_)), "{status}");
            assert_eq!(found[0].reason(), Some(&*format!("HTTP {status}: blocked")));
        }
        for status in [200, 202, 204] {
            assert!(matches!(answers(status, b"")[0], Answer::Delivered(_)), "{status}");
        }
        let partial = answers(206, b"\x0a\x02\x08\x01");
        assert!(matches!(partial[0], Answer::Partial { rejected: 1, .. }));
    }

    #[test]
    fn an_unreadable_body_does_not_deliver() {
        let response = &Response { status: 200, is_unreadable: true, ..Response::default() };
        let answers = classify(&Reply { response, records: &[2], redact: &str::to_owned });
        assert!(matches!(answers[..], [Answer::Retriable(_)]));
    }
}
