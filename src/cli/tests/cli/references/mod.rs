//! Generates the references of the commands, the metrics and the sidecar's keys.
//!
//! `make docs-generate` (or `LOGDRIVE_DOCS_WRITE=1`) rewrites the pages; otherwise a difference
//! fails.

mod outline;

use std::collections::BTreeMap;
use std::fs;

use clap::{Arg, Command};
use logdrive_cli::testing::references::{GROUPS, command};
use outline::{SECTIONS, Section};
use regex::Regex;

use crate::support::REPOSITORY;

/// `--help` wraps a longer example, which could then not be pasted.
const HELP_COLUMNS: usize = 80;

#[test]
fn the_page_of_commands_is_current() {
    let mut root = command().disable_help_subcommand(true);
    root.build();

    let mut text = outline::COMMANDS.to_owned() + "\n| Command | Purpose |\n|---|---|\n";
    for one in root.get_subcommands() {
        let name = one.get_name();
        text += &row(&[&format!("[`{name}`](#{name})"), &one.get_about().unwrap().to_string()]);
    }
    text.extend(root.get_subcommands_mut().map(describe_command));
    check("commands.md", &text);
}

#[test]
fn the_page_of_metrics_is_current() {
    let mut text = outline::METRICS.to_owned();
    for group in GROUPS {
        text += &format!("\n## {}\n\n", group.title);
        text += outline::of_metrics(group.title);
        text += "| Metric | Type | Meaning |\n|---|---|---|\n";
        for metric in group.metrics {
            let name = format!("`{}{{{}}}`", metric.name, metric.labels.join(","));
            text += &row(&[&name.replace("{}", ""), metric.kind.name(), &markdown(metric.help)]);
        }
    }
    check("metrics.md", &text);
}

#[test]
fn the_page_of_sidecar_keys_is_current() {
    let mut root = command();
    root.build();
    let sidecar = root.find_subcommand("sidecar").unwrap();
    let sources = SECTIONS.iter().filter(|section| section.is_source).map(fields);
    let sources = Vec::from_iter(sources);
    let is_shared = |key: &str| sources.iter().all(|of| of.iter().any(|it| it.key == key));

    let mut text = outline::SIDECAR_KEYS.to_owned();
    for section in SECTIONS {
        text += &format!("\n## {}\n\n{}\n\n", section.title, section.introduction);
        text += "| Key | Type | Meaning |\n|---|---|---|\n";
        for field in fields(section) {
            let is_section = SECTIONS.iter().any(|it| field.rust_type.contains(it.structure));
            let is_listed = match section.title {
                outline::EVERY_SOURCE => is_shared(&field.key),
                _ => !(is_section || section.is_source && is_shared(&field.key)),
            };
            if is_listed {
                let meaning = field.meaning(sidecar, section.flag_prefix);
                text += &row(&[&format!("`{}`", field.key), field.toml_type(), &meaning]);
            }
        }
    }
    check("sidecar-keys.md", &text);
}

fn check(page: &str, generated: &str) {
    let path = format!("{REPOSITORY}/docs/{page}");
    if std::env::var_os("LOGDRIVE_DOCS_WRITE").is_some() {
        fs::write(&path, generated).unwrap();
    }
    let is_current = fs::read_to_string(path).is_ok_and(|committed| committed == generated);
    assert!(is_current, "docs/{page} is stale: run `make docs-generate`");
}

fn describe_command(command: &mut Command) -> String {
    let usage = command.render_usage().to_string().replace("Usage: ", "");
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let examples = command.get_after_help().expect("every command has an example").to_string();
    assert!(examples.lines().all(|line| line.len() <= HELP_COLUMNS), "too wide: {examples}");
    let examples = Vec::from_iter(examples.lines().skip(1).map(str::trim)).join("\n");
    let (name, about) = (command.get_name(), markdown(&about));
    let mut text = format!("\n## {name}\n\n```sh\n{examples}\n```\n\n{about}\n\n");
    text += &format!("Usage: `{usage}`\n");

    let mut tables = BTreeMap::<_, String>::new();
    for flag in command.get_arguments().filter(|flag| flag.get_id() != "help") {
        let short = flag.get_short().map(|letter| format!("`-{letter}`, ")).unwrap_or_default();
        let rows = tables.entry(flag.get_help_heading()).or_default();
        *rows += &row(&[&format!("{short}`{flag}`"), &describe_flag(flag)]);
    }
    for (heading, rows) in tables {
        text.extend(heading.map(|heading| format!("\n{}\n", markdown(heading))));
        text += &format!("\n| Argument | Meaning |\n|---|---|\n{rows}");
    }
    text
}

fn describe_flag(flag: &Arg) -> String {
    let mut text = markdown(&flag.get_long_help().or(flag.get_help()).unwrap().to_string());
    if let ([default], true) = (flag.get_default_values(), flag.get_action().takes_values()) {
        text += &format!(" Default: `{}`.", default.display());
    }
    for (index, value) in flag.get_possible_values().iter().enumerate() {
        let name = value.get_name();
        text += &match value.get_help() {
            Some(help) => format!("<br>`{name}`: {}", markdown(&help.to_string())),
            None if index == 0 => format!("<br>Values: `{name}`"),
            None => format!(", `{name}`"),
        };
    }
    text
}

/// Turns a help text into Markdown that ends with a full stop. Text in backticks stays as it is.
fn markdown(help: &str) -> String {
    let rules = [
        (r"[\\*<$]", r"\$0"),
        (r"--[a-z]+(-[a-z]+)*", "`$0`"),
        (r"docs/([a-z-]+\.md)", "[$1]($1)"),
    ];
    let rules = rules.map(|(pattern, replacement)| (Regex::new(pattern).unwrap(), replacement));
    let default = Regex::new(r" \[default: ([^\]]*)\]").unwrap();

    let help = default.replace(help.trim_end_matches('.'), ". Default: $1");
    let mut parts = Vec::from_iter(help.split('`').map(str::to_owned));
    for prose in parts.iter_mut().step_by(2) {
        for (pattern, replacement) in &rules {
            *prose = pattern.replace_all(prose, *replacement).into_owned();
        }
    }
    parts.join("`") + "."
}

fn row(cells: &[&str]) -> String {
    let cells = cells.iter().map(|cell| cell.replace('|', r"\|").replace("\n\n", " "));
    format!("| {} |\n", Vec::from_iter(cells).join(" | "))
}

/// A field of the struct that a section is deserialized into.
struct Field {
    key: String,
    rust_type: String,
    comment: String,
}

/// Reads the fields from the source. Relies on rustfmt: a field has a line of its own.
fn fields(section: &Section) -> Vec<Field> {
    let source = fs::read_to_string(format!("{REPOSITORY}/src/cli/{}", section.file)).unwrap();
    let start = format!("struct {} {{\n", section.structure);
    let body = source.split_once(&start).expect(&start).1.split_once("\n}").unwrap().0;

    let (mut fields, mut comment, mut is_skipped) = (Vec::new(), Vec::new(), false);
    for line in body.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("/// ") {
            comment.push(text);
        } else if line.starts_with(['#', '/']) {
            is_skipped |= line == "#[serde(skip)]";
        } else if let Some((name, rust_type)) = line.split_once(": ") {
            let key = name.rsplit(' ').next().unwrap().to_owned();
            let field = Field { key, rust_type: rust_type.to_owned(), comment: comment.join(" ") };
            fields.extend((!is_skipped).then_some(field));
            (comment, is_skipped) = (Vec::new(), false);
        }
    }
    fields
}

impl Field {
    /// Returns the comment. If that only names a flag, or there is none, returns the help of that
    /// flag, or of the flag with the key's name.
    fn meaning(&self, sidecar: &Command, flag_prefix: &str) -> String {
        let name = match self.comment.strip_prefix("`--").and_then(|it| it.strip_suffix('`')) {
            Some(name) => name.to_owned(),
            None if self.comment.is_empty() => flag_prefix.to_owned() + &self.key.replace('_', "-"),
            None => return markdown(&self.comment),
        };
        let flag = sidecar.get_arguments().find(|flag| flag.get_long() == Some(&name));
        let flag = flag.unwrap_or_else(|| panic!("the key `{}` needs a doc comment", self.key));
        describe_flag(flag).replace(" May be repeated.", "") + &format!("<br>Flag: `--{name}`")
    }

    fn toml_type(&self) -> &'static str {
        let found = outline::TYPES.iter().find(|(rust, _)| self.rust_type.contains(rust));
        found.map_or("string", |(_, toml)| toml)
    }
}
