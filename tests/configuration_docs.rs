//! Checks `docs/configuration.md` against the option table, and validates the deployment examples.
//!
//! `make docs-generate` (or `LOGDRIVE_DOCS_WRITE=1`) rewrites the file; otherwise a difference
//! fails.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use logdrive::Config;
use logdrive::config::{Accepts, Kind, OPTIONS, OptionSpec};

/// The maximum line length of the generated page.
const COLUMNS_MAX: usize = 100;

const HEAD: &str = r#"# Configuration

<!-- Generated from src/config/table.rs by `make docs-generate`. -->

Options have the same names in every language. Later sources in this table override earlier ones:

| Source | Example |
|---|---|
| OpenTelemetry variables; see docs/stores.md | `OTEL_SERVICE_NAME=shop` |
| TOML file, up to 1 MiB | `ring.bytes_max = "16MiB"` |
| Environment | `LOGDRIVE_RING_BYTES_MAX=16MiB` |
| URL | `kafka://broker/app?ring.bytes_max=16MiB` |
| Setter or `--set` | `config.set("ring.bytes_max", "16MiB")` |

A file is read only on request: by `Config::load_file` in Rust, `logdrive_config_load_file` in C and
`load_file` in C++. Python, Java and the commands do not read such a file.

`destination.NAME` and `destination.NAME.OPTION` add destinations; see docs/destinations.md.

Values are validated when set, and conflicts between options when the client opens. Variables that
Kubernetes creates for a Service named `logdrive*` are ignored.

## URL

`scheme://host:port,host:port/topic?name=value&name=value`

The schemes and default ports are `kafka` and `receivers` (9092), `elasticsearch` (9200), `otlp`
(4318), `syslog` (514, TLS 6514) and `http` (80, TLS 443). Append `+tls` for TLS. The local outputs are
`file:///PATH`, `stdout://` and `stderr://`.

A network URL needs a topic and 1 to 256 hosts, with IPv6 addresses in brackets. The path and
parameters are percent-decoded; `+` is literal. Credentials are not allowed. The URL can also come
from `url` in a file or from `LOGDRIVE_URL`; other entries of that source override its parameters.
The HTTP outputs also accept endpoint URLs without a topic; see docs/stores.md.

## Values

* Sizes are bytes, or use `KiB` to `TiB` (also `Ki` to `Ti`) or the decimal `KB` to `TB`.
* Durations use `us`, `ms`, `s`, `m` or `h`. Only `0` needs no unit.
* Units, choices and booleans are case-insensitive. Fractions such as `1.5MiB` are allowed.
* In TOML, quote `"codec.level"` and `"lanes.max"` if you also set `codec` or `lanes`.
"#;

#[test]
fn the_documentation_equals_the_option_table() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("docs/configuration.md");
    let generated = link_pages(&generate(OPTIONS));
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
fn every_option_is_in_the_list_with_default_and_range() {
    let generated = generate(OPTIONS);
    for spec in OPTIONS {
        assert!(generated.contains(&format!("### `{}`\n", spec.name)), "{}", spec.name);
    }
    assert!(generated.contains("Default: `20ms`. Values: 0 to 10s."), "{generated}");
}

#[test]
fn deployment_examples_put_the_spool_on_a_volume() {
    for (file, volume) in [("pod.yaml", "mountPath: "), ("app.service", "StateDirectory=")] {
        let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("examples/deployment").join(file);
        let text = std::fs::read_to_string(&path).unwrap();
        let mut config = Config::new();
        config.load_environment(variables(&text)).unwrap();
        let settings = config.settings().unwrap();
        let volume = text.lines().find_map(|line| line.trim().strip_prefix(volume)).unwrap();
        let volume = Path::new("/var/lib").join(volume);
        let spool_dir = settings.spool.dir.unwrap();
        assert!(spool_dir.starts_with(&volume), "{file}: {spool_dir:?} is not on {volume:?}");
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

fn generate(options: &[OptionSpec]) -> String {
    let mut text = HEAD.to_owned();
    let mut group = "";
    for spec in options {
        if spec.group != group {
            group = spec.group;
            text.push_str(&format!("\n## {group}\n"));
        }
        text.push_str(&format!("\n### `{}`\n\n", spec.name));
        push_wrapped(&mut text, &format!("Default: {}.{}", default(spec), values(spec)));
        text.push('\n');
        for line in spec.documentation.lines() {
            text.push_str(line.trim_start());
            text.push('\n');
        }
    }
    text
}

fn default(spec: &OptionSpec) -> String {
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
