//! The public API gains no hidden items. What bindings need goes behind `internals`.
//!
//! A hidden method of a public type can be called by anyone, and so can never be changed.

use std::collections::BTreeSet;
use std::path::Path;

use super::collect;
use super::text::function_name;

/// Each line has the file and the name of an item that is released, or that macros expand to.
const ALLOWED: &str = include_str!("hidden.txt");

/// Returns the hidden items of a source file, including the methods of hidden `impl` blocks.
fn hidden_items(text: &str) -> Vec<&str> {
    let mut items = Vec::new();
    for rest in text.split("#[doc(hidden)]\n").skip(1) {
        let mut lines = rest.lines().skip_while(|line| line.trim_start().starts_with(['#', '/']));
        let first = lines.next().unwrap_or_default().trim();
        if first.starts_with("impl") {
            let body = lines.take_while(|line| *line != "}");
            let public = body.filter(|line| line.trim_start().starts_with("pub "));
            items.extend(public.filter_map(function_name));
        } else {
            items.push(function_name(first).unwrap_or(first.trim_end_matches([' ', '{', ';'])));
        }
    }
    items
}

#[test]
fn the_public_api_has_no_new_hidden_items() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut sources = Vec::new();
    collect(root, &root.join("src"), &mut sources);
    let mut found = BTreeSet::new();
    for (path, text) in &sources {
        found.extend(hidden_items(text).iter().map(|item| format!("{path}: {item}")));
    }
    let allowed = BTreeSet::from_iter(ALLOWED.lines().map(str::to_owned));
    let added = Vec::from_iter(found.difference(&allowed));
    assert!(added.is_empty(), "export these through src/internals.rs instead: {added:#?}");
    let gone = Vec::from_iter(allowed.difference(&found));
    assert!(gone.is_empty(), "tests/tidy/hidden.txt lists items that are gone: {gone:#?}");
}
