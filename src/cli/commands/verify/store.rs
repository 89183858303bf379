//! Checks a log store: its export on standard input, or Elasticsearch's indices.

use std::error::Error;
use std::io::{self, IsTerminal as _};
use std::path::Path;

use crate::commands::verify::Arguments;
use crate::consumer::elasticsearch::Elasticsearch;
use crate::inspect::verification::export::lines::Lines;
use crate::inspect::verification::export::{Documents, Export};
use crate::inspect::verification::findings::Findings;
use crate::inspect::verification::verifier::Verifier;
use crate::shared::stored::{as_url, distinct_settings};

const STANDARD_INPUT: &str = "-";

/// Returns `None` if the arguments name no log store.
pub(super) fn check(
    arguments: &Arguments,
    now_ms: i64,
) -> Result<Option<Findings>, Box<dyn Error>> {
    let sources = &arguments.sources;
    let urls = Vec::from_iter(sources.iter().filter_map(|source| as_url(source)));
    let indices = urls.iter().filter(|url| url.starts_with("elasticsearch")).count();
    let has_input = sources.iter().any(|source| source == Path::new(STANDARD_INPUT));

    if urls.iter().any(|url| url.starts_with("otlp") || url.starts_with("http")) {
        return Err("this store cannot be read; pipe its export into `logdrive verify -`".into());
    }
    if indices == 0 && !has_input {
        return Ok(None);
    }
    if sources.len() > indices.max(1) {
        return Err("pass either `-` or elasticsearch:// URLs, and nothing else".into());
    }
    if arguments.watch {
        return Err("--watch reads only receivers and Kafka; repeat the command instead".into());
    }
    if has_input && io::stdin().is_terminal() {
        return Err("`-` reads a store's export as JSON lines; pipe it into the command".into());
    }

    let period = arguments.period(now_ms)?;
    let urls = distinct_settings(&urls)?;
    let documents: Box<dyn Documents> = if has_input {
        Box::new(Lines::new(io::stdin().lock(), arguments.since.map(|_| period.since_ms)))
    } else {
        Box::new(Elasticsearch::new(&urls, period, now_ms))
    };

    let name = arguments.name.as_deref();
    let export = Export::new(documents, period, name, now_ms);
    let mut verifier = Verifier::new(Box::new(export), arguments.request(now_ms)?);
    verifier.read(period, now_ms, &mut |_read, _all| {})?;
    Ok(Some(Findings::new(verifier.conclude()?, name)))
}
