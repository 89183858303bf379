//! Recognizes the errors with which AWS refuses a request whatever its records are.
//!
//! CloudWatch sends them with status 400, which otherwise makes the records dead letters.

use crate::outputs::http::response::Response;
use crate::outputs::http::status::Reply;
use crate::outputs::session::{Answer, Retriable, RetryHint, Scope};

/// Parts of the types and messages of errors, in lower case, that concern the signature's time.
const CLOCK: [&str; 4] =
    ["signature expired", "signature not yet current", "requesttimetooskewed", "requestexpired"];
/// Those that concern the keys or the signature.
const SIGNATURE: [&str; 12] = [
    "invalidsignature",
    "incompletesignature",
    "signaturedoesnotmatch",
    "request signature",
    "expiredtoken",
    "security token",
    "unrecognizedclient",
    "invalidclienttokenid",
    "invalidaccesskeyid",
    "authenticationtoken",
    "authentication token",
    "credential should be scoped",
];
/// Those that concern permissions.
const PERMISSION: [&str; 4] = ["accessdenied", "access denied", "notauthorized", "not authorized"];
const MISSING: [&str; 3] =
    ["resourcenotfound", "log group does not exist", "log stream does not exist"];
/// CloudWatch's words for a request that names no log group or log stream.
const NO_HEADERS: &str = "headers for log group or log stream";
const HEADERS: [&str; 4] = [NO_HEADERS, "x-aws-log-", "loggroupname", "logstreamname"];
const THROTTLING: [&str; 2] = ["throttling", "rate exceeded"];
/// AWS refuses a signature whose time differs from its own by more.
const SKEW_SECONDS_MAX: i64 = 300;

/// Why AWS has refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// This host's clock is wrong, and ahead by so many seconds if that is known.
    Clock(Option<i64>),
    Signature,
    Permission,
    /// CloudWatch's log group or log stream does not exist.
    Missing,
    /// The headers that name them are absent or invalid.
    Headers,
    Throttling,
}

impl Refusal {
    /// Classifies the response to a signed request, which has arrived at the Unix time `now_ms`.
    pub(crate) fn of_response(response: &Response, now_ms: i64) -> Option<Self> {
        if !matches!(response.status, 400 | 401 | 403) {
            return None;
        }

        let ahead = response.date_ms.map(|date_ms| (now_ms - date_ms) / 1000);
        let ahead = ahead.filter(|seconds| seconds.abs() >= SKEW_SECONDS_MAX);
        match Self::of_message(&message(response)) {
            // Serverless says only "Forbidden".
            _ if ahead.is_some() => Some(Self::Clock(ahead)),
            None if response.status != 400 => Some(Self::Permission),
            refusal => refusal,
        }
    }

    /// Classifies the response to a request with a bearer token or no login.
    pub(crate) fn of_unsigned(response: &Response, is_cloudwatch: bool) -> Option<Self> {
        if !matches!(response.status, 400 | 401 | 403) {
            return None;
        }

        let message = message(response);
        if is_cloudwatch {
            return Self::of_message(&message);
        }
        // Another server may quote an invalid record, in which the other phrases are common.
        message.contains(NO_HEADERS).then_some(Self::Headers)
    }

    /// Classifies an error by its text.
    pub(crate) fn of_message(message: &str) -> Option<Self> {
        let message = message.to_ascii_lowercase();
        let kinds: [(&[&str], Self); 6] = [
            (&CLOCK, Self::Clock(None)),
            (&SIGNATURE, Self::Signature),
            (&PERMISSION, Self::Permission),
            (&MISSING, Self::Missing),
            (&THROTTLING, Self::Throttling),
            (&HEADERS, Self::Headers),
        ];
        let found = kinds.iter().find(|(parts, _)| parts.iter().any(|it| message.contains(it)));
        found.map(|(_, refusal)| *refusal)
    }

    /// Says what the user should do.
    pub(crate) fn advice(self) -> String {
        match self {
            Self::Clock(Some(seconds)) => {
                let side = if seconds > 0 { "ahead of" } else { "behind" };
                format!("this host's clock is {} s {side} the server's, so set it", seconds.abs())
            }
            Self::Clock(None) => "this host's clock seems to be wrong, so set it".to_owned(),
            Self::Signature => "check the AWS credentials and the region".to_owned(),
            Self::Permission => "check the AWS credentials and their access policies".to_owned(),
            Self::Missing => "create the log group and its log stream".to_owned(),
            Self::Headers => {
                "check x-aws-log-group and x-aws-log-stream in http.headers".to_owned()
            }
            Self::Throttling => "check the service's quotas".to_owned(),
        }
    }

    /// Returns the outcome of each batch of the request, which keeps its records.
    pub(crate) fn answers(self, reply: &Reply<'_>) -> Vec<Answer> {
        let Response { status, retry_after, .. } = *reply.response;
        let (hint, scope) = match self {
            Self::Clock(_) | Self::Signature => (RetryHint::Denied, Scope::Server),
            Self::Permission | Self::Missing | Self::Headers => (RetryHint::Denied, Scope::Topic),
            Self::Throttling => (RetryHint::Throttled, Scope::Topic),
        };

        // The server's text comes last, because it may be cut.
        let reason = reply.reason(&format!(
            "HTTP {status} ({}): {}",
            self.advice(),
            message(reply.response)
        ));
        reply.each(|| {
            let error = Retriable::new(hint, scope, reason.clone());
            Answer::Retriable(Retriable { may_be_stored: false, retry_after, ..error })
        })
    }
}

/// Returns the type and the text of an error. The body may be JSON, XML or protobuf.
fn message(response: &Response) -> String {
    let kind = response.aws_error_type.split(':').next().unwrap_or_default();
    let body = String::from_utf8_lossy(&response.body);
    format!("{kind} {}", body.replace(char::REPLACEMENT_CHARACTER, ""))
}
