//! Classifies a response by its status code.
//!
//! [`Reply::error`] has the rule for each code. A server without deduplication gets duplicates if
//! it stores a part of a request and responds with an error, or if its response is lost.

use crate::outputs::http::response::Response;
use crate::outputs::session::{Answer, Fault, Rejected, Retriable, RetryHint, Scope};

/// A server's error message is truncated to this many characters.
const REASON_CHARS_MAX: usize = 400;

/// An HTTP response, with the details of its request that are needed to derive each batch's
/// outcome.
pub struct Reply<'a> {
    /// The response.
    pub response: &'a Response,
    /// The number of records that the server has got for each batch of the request.
    pub records: &'a [u32],
    /// Replaces the client's passwords and tokens in a server's text with `[REDACTED]`.
    pub redact: &'a dyn Fn(&str) -> String,
}

impl Reply<'_> {
    /// Formats a server's text as one line of limited length, without secrets.
    pub(crate) fn reason(&self, text: &str) -> String {
        let text = (self.redact)(text);
        let words = text.split(|it: char| it.is_whitespace() || it.is_control());
        let chars = words.filter(|it| !it.is_empty()).flat_map(|it| " ".chars().chain(it.chars()));
        chars.skip(1).take(REASON_CHARS_MAX).collect()
    }

    /// Gives every batch in the request the same outcome, by calling `answer` once per batch.
    pub(crate) fn each(&self, answer: impl Fn() -> Answer) -> Vec<Answer> {
        self.records.iter().map(|_| answer()).collect()
    }

    /// Returns a retriable error for each batch, for a response that does not come from the
    /// expected API, such as a sign-in page. The message says that the response is not `expected`
    /// (for example "an OTLP response"), and advises checking the URL.
    pub(crate) fn foreign(&self, expected: &str) -> Vec<Answer> {
        let status = self.response.status;
        let body = String::from_utf8_lossy(&self.response.body);
        let colon = if body.trim().is_empty() { "" } else { ": " };
        let reason =
            self.reason(&format!("HTTP {status} is not {expected}; check the URL{colon}{body}"));
        self.each(|| {
            Answer::Retriable(Retriable::new(RetryHint::Denied, Scope::Server, reason.clone()))
        })
    }

    /// Returns each batch's outcome according to the status code alone. An error uses the body as
    /// its reason.
    pub(crate) fn by_status(&self) -> Vec<Answer> {
        if self.response.is_success() {
            self.each(|| Answer::Delivered(None))
        } else {
            self.error(&String::from_utf8_lossy(&self.response.body), Fault::Records)
        }
    }

    /// Returns each batch's outcome for an HTTP error status, with `message` as the server's
    /// reason. Statuses 400 and 422 mean different things in different APIs, so the caller passes
    /// the cause of rejection to report for them as `invalid`.
    pub(crate) fn error(&self, message: &str, invalid: Fault) -> Vec<Answer> {
        let Response { status, ref location, retry_after, .. } = *self.response;
        let reason = self.reason(&match (status, location) {
            (300..400, Some(location)) => {
                format!("HTTP {status}: redirects are not followed; change the URL to {location}")
            }
            _ if message.is_empty() => format!("HTTP {status}"),
            _ => format!("HTTP {status}: {message}"),
        });

        let rejected = |fault| {
            Answer::Rejected(Rejected { fault, records: Vec::new(), reason: reason.clone() })
        };
        let retriable = |hint, scope| {
            Answer::Retriable(Retriable {
                retry_after,
                ..Retriable::new(hint, scope, reason.clone())
            })
        };

        self.each(|| match status {
            400 | 422 => rejected(invalid),
            413 => rejected(Fault::Size),
            425 | 429 => retriable(RetryHint::Throttled, Scope::Topic),
            408 | 503 => retriable(RetryHint::Throttled, Scope::Server),
            // A web application firewall returns 403 for text that it takes for an attack.
            403 => retriable(RetryHint::Unknown, Scope::Topic),
            500.. => retriable(RetryHint::Unknown, Scope::Server),
            _configuration => retriable(RetryHint::Denied, Scope::Server),
        })
    }
}
