//! Checks `docs/configuration.md` against the option table, and validates the deployment examples.
//!
//! `make docs-generate` (or `LOGDRIVE_DOCS_WRITE=1`) rewrites the file; otherwise a difference
//! fails.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use logdrive::Config;
use logdrive::internals::bindings::config::{OPTIONS, settings_of};
use logdrive::internals::testing::config::{Accepts, DESCRIPTIONS, Kind, OptionSpec};
use outline::{ESSENTIAL, INTRODUCTION, SECTIONS, SYNTAX, WHILE_UNSET};

#[path = "configuration_docs/outline.rs"]
mod outline;

/// The maximum line length of the generated page.
const COLUMNS_MAX: usize = 100;

#[test]
fn the_documentation_equals_the_option_table() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("docs/configuration.md");
    let generated = link_pages(&generate());
    if std::env::var_os("LOGDRIVE_DOCS_WRITE").is_some() {
        std::fs::write(&path, &generated).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    let line = committed.lines().zip(generated.lines()).position(|(old, new)| old != new);
    assert!(
        committed == generated,
        "docs/configuration.md differs from src/config/table.rs at line {}: run `make docs-generate`",
        line.unwrap_or_else(|| committed.lines().count().min(generated.lines().count())) + 1
    );
}

#[test]
fn every_option_is_in_one_section_with_default_and_range() {
    let generated = generate();
    for spec in OPTIONS {
        let count = generated.matches(&format!("### `{}`\n", spec.name)).count();
        assert_eq!(count, 1, "list `{}` once in tests/configuration_docs/outline.rs", spec.name);
    }
    assert!(generated.contains("Default: `3s`. Values: 10ms to 5m."), "{generated}");
    assert!(generated.contains("otherwise `20ms`. Values: 0 to 10s."), "{generated}");
}

#[test]
fn deployment_examples_put_the_spool_on_a_volume() {
    for (file, volume) in [("pod.yaml", "mountPath: "), ("app.service", "StateDirectory=")] {
        let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
            .join("examples/integrations/deployment")
            .join(file);
        let text = std::fs::read_to_string(&path).unwrap();
        let mut config = Config::new();
        config.load_environment(variables(&text)).unwrap();
        let settings = settings_of(&config).unwrap();
        let volume = text.lines().find_map(|line| line.trim().strip_prefix(volume)).unwrap();
        let volume = Path::new("/var/lib").join(volume);
        let spool_dir = settings.spool.dir.unwrap();
        assert!(spool_dir.starts_with(&volume), "{file}: {spool_dir:?} is not on {volume:?}");
    }
}

#[test]
fn pods_with_a_volume_close_at_sigterm_and_have_no_limit_that_evicts_them() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/integrations/deployment");
    for file in ["pod.yaml", "deployment-sidecar.yaml"] {
        let text = std::fs::read_to_string(examples.join(file)).unwrap();
        assert!(text.contains("command: [tini,"), "{file}");

        let is_limit = |line: &str| line.contains("sizeLimit") && !line.trim().starts_with('#');
        assert!(!text.lines().any(is_limit), "{file}");
    }
}

/// Parses the environment variables of a Kubernetes manifest or a systemd unit.
fn variables(text: &str) -> Vec<(OsString, OsString)> {
    let mut variables = Vec::new();
    let mut lines = text.lines().map(str::trim);
    while let Some(line) = lines.next() {
        let pair = match (line.strip_prefix("Environment="), line.strip_prefix("- name: LOGDRIVE_"))
        {
            (Some(pair), _) => pair.split_once('=').map(|(n, v)| (n.to_owned(), v.to_owned())),
            (None, Some(name)) => {
                let value = lines.next().and_then(|line| line.strip_prefix("value: ")).unwrap();
                Some((format!("LOGDRIVE_{name}"), value.trim_matches('"').to_owned()))
            }
            (None, None) => None,
        };
        variables.extend(pair.map(|(name, value)| (name.into(), value.into())));
    }
    assert!(variables.len() >= 4, "{variables:?}");
    variables
}

fn generate() -> String {
    let mut text = INTRODUCTION.to_owned();
    text.push_str("\n| Option | Sets | Default |\n|---|---|---|\n");
    for (name, purpose, default) in ESSENTIAL {
        text.push_str(&format!("| [`{name}`](#{}) | {purpose} | {default} |\n", anchor(name)));
    }
    text.push_str(
        "\nAll options are grouped by task below. Those marked *Tuning* rarely need a change.\n",
    );
    text.push_str("\n| Section | Common options |\n|---|---|\n");
    for section in SECTIONS {
        let common = Vec::from_iter(section.common.iter().map(|name| format!("`{name}`")));
        let link = format!("[{}](#{})", section.title, anchor(section.title));
        text.push_str(&format!("| {link} | {} |\n", common.join(", ")));
    }
    text.push_str(SYNTAX);
    for section in SECTIONS {
        text.push_str(&format!("\n## {}\n\n", section.title));
        push_wrapped(&mut text, section.introduction);
        for name in section.common {
            push_option(&mut text, name, "");
        }
        for name in section.tuning {
            push_option(&mut text, name, "*Tuning.* ");
        }
    }
    text
}

/// Derives a heading's anchor as GitHub and rustdoc do.
fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace(' ', "-").replace(['.', ','], "")
}

fn push_option(text: &mut String, name: &str, mark: &str) {
    let spec = OPTIONS.iter().find(|spec| spec.name == name).expect(name);
    let (_, description) = DESCRIPTIONS.iter().find(|(option, _)| *option == name).expect(name);
    text.push_str(&format!("\n### `{name}`\n\n"));
    for line in description.lines() {
        text.push_str(line.trim_start());
        text.push('\n');
    }
    text.push('\n');
    push_wrapped(text, &format!("{mark}Default: {}.{}", default(spec), values(spec)));
}

fn default(spec: &OptionSpec) -> String {
    if let Some((_, default)) = WHILE_UNSET.iter().find(|(name, _)| *name == spec.name) {
        let zero = spec.accepts.unset.map(|meaning| format!("; `0` means {meaning}"));
        return format!("{default}{}", zero.unwrap_or_default());
    }
    match (spec.default, spec.accepts.unset) {
        ("", meaning) => meaning.unwrap_or("none").to_owned(),
        ("0", Some(meaning)) => format!("`0` ({meaning})"),
        (value, Some(meaning)) => format!("`{value}`; `0` means {meaning}"),
        (value, None) => format!("`{value}`"),
    }
}

/// The valid values, without what the page's introduction or the default already says.
fn values(spec: &OptionSpec) -> String {
    let full = Accepts { unset: None, ..spec.accepts }.to_string();
    let values = match spec.accepts.kind {
        Kind::Flag | Kind::Path => return String::new(),
        Kind::Bytes(..) | Kind::Duration(..) | Kind::Count(..) => {
            full.split_once(" from ").unwrap().1
        }
        _ => full.trim_start_matches("one of "),
    };
    format!(" Values: {values}.")
}

/// Appends a paragraph wrapped at [`COLUMNS_MAX`]. Longer words are not broken.
fn push_wrapped(text: &mut String, paragraph: &str) {
    let mut column = 0;
    for word in paragraph.split(' ') {
        let chars = word.chars().count();
        let separator = match column {
            0 => "",
            column if column + 1 + chars > COLUMNS_MAX => "\n",
            _ => " ",
        };
        column = if separator == " " { column + 1 + chars } else { chars };
        text.push_str(separator);
        text.push_str(word);
    }
    text.push('\n');
}

/// Turns each `docs/PAGE.md` into a link.
fn link_pages(text: &str) -> String {
    let link = |part: &str| {
        let (page, rest) = part.split_once(".md").unwrap();
        format!("[{page}.md]({page}.md){rest}")
    };
    let mut parts = text.split("docs/");
    parts.next().unwrap().to_owned() + &parts.map(link).collect::<String>()
}
