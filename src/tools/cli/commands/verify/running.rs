//! The advice for a check of whole runs that is `UNKNOWN` only because some are still running.

use std::path::Path;

use crate::primitives::plural::counted;
use crate::primitives::shell;
use crate::tools::cli::commands::verify::Arguments;
use crate::tools::inspect::verification::SILENCE_MS_MAX;
use crate::tools::inspect::verification::findings::Findings;
use crate::tools::inspect::verification::profile::Ending;

/// The options of a URL that the advice may repeat. Others may hold a secret.
const PUBLIC_OPTIONS: [&str; 2] = ["name=", "watermarks.topic="];

/// Returns the advice, or `None` if anything else keeps the verdict from being complete.
pub(super) fn advice(findings: &Findings, arguments: &Arguments, now_ms: i64) -> Option<String> {
    let has_ends = findings.store.has_watermarks();
    if !findings.period.is_all_time() || !has_ends || !findings.lacks_only_ends() {
        return None;
    }

    let mut open = findings.instances().filter(|(_, profile)| profile.is_silent());
    let are_running = open.all(|(_, profile)| {
        profile.ending == Ending::Unknown && profile.heard_ms >= Some(now_ms - SILENCE_MS_MAX)
    });
    if !are_running {
        return None;
    }

    let runs = counted(findings.totals.silent(), "run");
    let seconds = SILENCE_MS_MAX / 1000;
    Some(format!(
        "The verdict is UNKNOWN only because of {runs} probably still running (heard from in the \
         last {seconds} s).\nTo check running services, give a period:\n  {}",
        command(arguments)
    ))
}

fn command(arguments: &Arguments) -> String {
    let mut words = vec!["logdrive verify --since 1h".to_owned()];
    words.extend(arguments.strict.then(|| "--strict".to_owned()));
    words.extend(arguments.name.iter().map(|name| shell::flag("--name", name)));
    words.extend(arguments.sources.iter().map(|source| source_word(source)));
    words.join(" ")
}

fn source_word(source: &Path) -> String {
    let text = source.to_string_lossy();
    let (address, query) = text.split_once('?').unwrap_or((&text, ""));
    let is_public = |option: &str| PUBLIC_OPTIONS.iter().any(|name| option.starts_with(name));
    let may_hold_secret = address.contains('@') || !query.split_terminator('&').all(is_public);

    if text.contains("://") && may_hold_secret { "URL".to_owned() } else { shell::quoted(&text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_repeated_only_if_it_can_hold_no_secret() {
        for (source, word) in [
            ("my logs@2", "'my logs@2'"),
            ("receivers://a:1,b:1/app", "receivers://a:1,b:1/app"),
            ("kafka://a/app?watermarks.topic=marks", "'kafka://a/app?watermarks.topic=marks'"),
            ("kafka://a/app?watermarks.topic=marks&sasl.password=secret", "URL"),
            ("kafka://user:secret@a/app", "URL"),
        ] {
            assert_eq!(source_word(Path::new(source)), word);
        }
    }
}
