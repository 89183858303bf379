//! Checks an HTTP endpoint with a request that has the real path and headers, but no records.

use logdrive::config::Codec;
use logdrive::internals::cli::connection::session::Answer;
use logdrive::internals::cli::http;
use logdrive::internals::cli::http::{Head, HttpApi, Paths, Reply, Response, body, host};
use serde_json::Value;
use zeroize::Zeroizing;

use super::verdict::Verdict;
use crate::connection::{Connection, Probe, Result};

/// Phrases in the errors that Elasticsearch, Splunk, ClickHouse and Loki return for a request
/// without records. They show that the request was authorized, so the check passes.
const NO_RECORDS: [&str; 4] =
    ["request body is required", "no requests added", "no data", "at least one valid stream"];
const DISABLE_GZIP: &str = "; disable compression with codec=none";
/// Index settings that block writes.
const BLOCKS: [&str; 4] = [
    "index.blocks.write",
    "index.blocks.read_only",
    "index.blocks.read_only_allow_delete",
    "index.verified_before_close",
];

pub(super) fn check(
    probe: &Probe<'_>,
    connection: &mut Connection,
    api: &HttpApi,
) -> Result<Verdict> {
    let settings = probe.settings;
    let head =
        Head::new(&settings.http.request, api.token_kind, &probe.connection_info(connection)?)?;
    let target = head.target(&api.path(&settings.topic));
    let body = body::framed(api.probe.body, codec(probe, &head), head.signing("POST", &target));
    let response = exchange(connection, head.post(&target, api.content_type), &body)
        .map_err(|error| probe.mismatch(error))?;

    let reply = Reply { response: &response, records: &[1], redact: &|text| head.redact(text) };
    if let Some(answers) = head.refusal(&reply) {
        return Err(answers.iter().find_map(Answer::reason).unwrap_or_default().into());
    }

    let text = String::from_utf8_lossy(&response.body);
    let answers = (api.probe.classify)(&reply);
    let failure =
        answers.iter().find(|it| matches!(it, Answer::Retriable(_) | Answer::Rejected(_)));
    let reason = failure.and_then(Answer::reason).unwrap_or_default();
    let fix = match response.status {
        _ if failure.is_none() => None,
        400 | 422 | 500 if NO_RECORDS.iter().any(|it| contains_phrase(&text, it)) => None,
        // The server's own error is about the bytes of the gzip format.
        status @ (400 | 422) if needs_plain_body(probe, &head, &target, api) => {
            let doubt = format!("a request got HTTP {status} only with gzip{DISABLE_GZIP}");
            return Ok(Verdict { doubt: Some(doubt), ..Verdict::default() });
        }
        500 if needs_plain_body(probe, &head, &target, api) => Some(DISABLE_GZIP),
        400 | 422 => {
            let doubt = format!("a request without records got {reason}");
            return Ok(Verdict { doubt: Some(doubt), ..Verdict::default() });
        }
        401 | 403 if host::service(probe.server.0).is_some() => {
            Some("; check the sasl.* options, or set aws.credentials to log in with IAM")
        }
        401 | 403 => Some("; check the sasl.* options or http.headers"),
        404 | 405 => Some("; check the URL's scheme and path"),
        415 => Some("; check the URL's scheme, or disable gzip with codec=none"),
        _ => Some(""),
    };
    if let Some(fix) = fix {
        return Err(format!("{reason}{fix}").into());
    }

    if matches!(api.paths, Paths::BaseAndIndex(_))
        && let Some(block) = index_block(probe, &head, &target)
    {
        return Err(format!("index {} is closed or read-only ({block})", settings.topic).into());
    }
    Ok(Verdict::default())
}

/// Returns the codec that decides whether real requests are compressed.
fn codec(probe: &Probe<'_>, head: &Head) -> Codec {
    if head.may_compress { probe.settings.batch.codec } else { Codec::None }
}

/// Returns whether the server accepts the request that has failed if it is not compressed. Solr,
/// for one, ignores `Content-Encoding`.
fn needs_plain_body(probe: &Probe<'_>, head: &Head, target: &str, api: &HttpApi) -> bool {
    if codec(probe, head) == Codec::None {
        return false;
    }
    let Ok(mut connection) = probe.connect() else { return false };

    let body = body::framed(api.probe.body, Codec::None, head.signing("POST", target));
    let response = exchange(&mut connection, head.post(target, api.content_type), &body);
    response.is_ok_and(|response| response.is_success())
}

/// Returns whether `text`, ignoring its case, contains `phrase` with no letter directly after it.
/// This keeps "no data" from matching "no database".
fn contains_phrase(text: &str, phrase: &str) -> bool {
    text.to_ascii_lowercase()
        .split(phrase)
        .skip(1)
        .any(|rest| !rest.starts_with(char::is_alphabetic))
}

/// Returns the name of the Elasticsearch setting that blocks writes to the index, if there is one.
/// Also returns `None` if the settings cannot be read, which a user who may write is not always
/// allowed to do.
fn index_block(probe: &Probe<'_>, head: &Head, bulk_target: &str) -> Option<&'static str> {
    if probe.settings.is_dated() {
        return None;
    }

    let index = format!("/{}", probe.settings.topic.to_ascii_lowercase());
    let base = bulk_target.split_once("/_bulk")?.0.trim_end_matches(&index);
    let target = format!("{base}{index}/_settings?flat_settings=true");
    let request = head.request("GET", &target, "application/json");
    let end = head.signing("GET", &target)(b"") + "\r\n";
    let response = exchange(&mut probe.connect().ok()?, request, end.as_bytes()).ok()?;

    let indices: Value = serde_json::from_slice(&response.body).ok()?;
    // An alias or data stream is writable as long as one of its indices is.
    let block = |index: &Value| BLOCKS.into_iter().find(|name| index["settings"][name] == "true");
    indices.as_object()?.values().map(block).collect::<Option<Vec<_>>>()?.pop()
}

fn exchange(connection: &mut Connection, head: Vec<u8>, framed: &[u8]) -> Result<Response> {
    let request = Zeroizing::new([&Zeroizing::new(head), framed].concat());
    Ok(http::exchange(connection, &request)?)
}
