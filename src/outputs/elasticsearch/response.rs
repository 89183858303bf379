//! Classifies the items of a bulk response.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::outputs::http::Reply;
use crate::outputs::session::{Answer, ItemError, ItemFault};

/// The Elasticsearch error types which mean that a document's fields do not fit the index mapping.
const MAPPING_TYPES: [&str; 3] =
    ["mapper_parsing_exception", "document_parsing_exception", "strict_dynamic_mapping_exception"];

/// Message fragments that identify an `illegal_argument_exception` as a mapping error. That error
/// type has many other causes.
const MAPPING_REASONS: [&str; 5] = [
    "mapper [",
    "object mapping",
    "immense term",
    "Limit of mapping depth",
    "is too large, must be",
];

/// The Elasticsearch error types that mean the index or cluster is unavailable. They come with
/// status 400, but the document is not at fault.
const INDEX_TYPES: [&str; 3] =
    ["validation_exception", "index_closed_exception", "invalid_index_name_exception"];

#[derive(Deserialize)]
struct BulkResponse {
    errors: bool,
    /// The result for each document, as a map with the bulk action as its only key.
    #[serde(default)]
    items: Vec<BTreeMap<String, Item>>,
}

#[derive(Deserialize)]
struct Item {
    status: u16,
    /// The error details: an object whose members may be null, or a string from some compatible
    /// servers.
    #[serde(default)]
    error: Value,
}

impl Item {
    /// Returns the class and message of the item's error, or `None` if the document is stored.
    /// Status 409 means that an earlier attempt has stored it.
    fn classify(&self) -> Option<(ItemFault, String)> {
        if matches!(self.status, 200..300 | 409) {
            return None;
        }
        let error = &self.error;
        let parts = [&error["type"], &error["reason"], &error["caused_by"]["reason"], error];
        let parts: Vec<&str> = parts.into_iter().filter_map(Value::as_str).collect();
        let text = format!("{} {}", self.status, parts.join(": "));
        let fault = match (self.status, error["type"].as_str().unwrap_or_default()) {
            (400, _) if text.contains("Limit of total fields") => ItemFault::FieldLimit,
            (400, kind) if MAPPING_TYPES.contains(&kind) => ItemFault::Mapping,
            (400, "illegal_argument_exception")
                if MAPPING_REASONS.iter().any(|it| text.contains(it)) =>
            {
                ItemFault::Mapping
            }
            (400, kind) if INDEX_TYPES.contains(&kind) => ItemFault::Unavailable,
            (400 | 413 | 422 | 500, _) => ItemFault::Unknown,
            (429, kind) if kind != "cluster_block_exception" => ItemFault::Overloaded,
            _ => ItemFault::Unavailable,
        };
        Some((fault, text))
    }
}

/// Interprets the response to a bulk request. Returns the outcome of each batch in the request, in
/// order, including the errors of individual documents.
pub(super) fn classify(reply: &Reply<'_>) -> Vec<Answer> {
    if !reply.response.is_success() {
        return reply.by_status();
    }
    let items = match serde_json::from_slice(&reply.response.body) {
        Ok(BulkResponse { errors: false, .. }) => return reply.by_status(),
        Ok(BulkResponse { items, .. }) => items,
        Err(_) => return reply.foreign("a response of the Elasticsearch bulk API"),
    };
    let mut items = items.iter().filter_map(|item| item.values().next());
    if items.clone().count() != reply.records.iter().sum::<u32>() as usize {
        return reply.foreign("a bulk response with one item per document");
    }
    let answers = reply.records.iter().map(|count| {
        let errors = (0..*count).zip(&mut items).filter_map(|(index, item)| {
            let (fault, text) = item.classify()?;
            Some(ItemError { index, fault, reason: reply.reason(&text) })
        });
        let errors: Vec<_> = errors.collect();
        if errors.is_empty() { Answer::Delivered(None) } else { Answer::Itemized(errors) }
    });
    answers.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::outputs::http::Response;

    #[test]
    fn each_batch_gets_the_errors_of_its_own_items() {
        let items = [201, 409, 201, 400].map(|status| json!({"create": {"status": status}}));
        let body = json!({"errors": true, "items": items}).to_string().into_bytes();
        let response = &Response { status: 200, body, ..Response::default() };
        let answers = |records| classify(&Reply { response, records, redact: &str::to_owned });
        let [Answer::Delivered(_), Answer::Itemized(errors)] = &answers(&[2, 2])[..] else {
            panic!("{:?}", answers(&[2, 2]));
        };
        assert!(matches!(errors[..], [ItemError { index: 1, .. }]));
        assert!(matches!(answers(&[2, 3])[..], [Answer::Retriable(_), Answer::Retriable(_)]));
    }

    #[test]
    fn only_known_document_errors_blame_the_record() {
        use ItemFault::*;
        for (status, kind, reason, expected) in [
            (400, "mapper_parsing", None, Mapping),
            (400, "illegal_argument", Some("mapper [a] cannot be changed from type"), Mapping),
            (400, "illegal_argument", Some("pipeline with id [p] does not exist"), Unknown),
            (400, "document_parsing", Some("Limit of total fields [1000] has been"), FieldLimit),
            (400, "validation", Some("this action would add [2] total shards"), Unavailable),
            (400, "index_closed", None, Unavailable),
            (429, "cluster_block", None, Unavailable),
            (429, "rejected_execution", None, Overloaded),
        ] {
            let error = json!({"type": format!("{kind}_exception"), "reason": reason});
            assert_eq!(Item { status, error }.classify().unwrap().0, expected, "{kind}");
        }
    }
}
