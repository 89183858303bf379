//! The written parts of the generated references.

pub const COMMANDS: &str = "# Commands

<!-- Generated from the help texts in src/cli by `make docs-generate`. -->

One program, `logdrive`, has all the tools. This page has the text of `logdrive COMMAND --help`.

Commands take [options](configuration.md) in their URL or with `--set`. They also read the
`LOGDRIVE_*` variables, including the options in `LOGDRIVE_URL`. If one reports a conflict with an
option that you did not pass, unset that variable.
";

pub const METRICS: &str = r#"# Metrics

<!-- Generated from src/cli/shared/metrics/definitions.rs by `make docs-generate`. -->

[`logdrive metrics`](monitoring.md#prometheus-and-the-status-page), sidecars, receivers and
`verify --watch` serve these metrics at `/metrics`. Their names are stable and start with
`logdrive_`. In names and in statistics, *receiver* stands for any server.

Java's Micrometer meters start with `logdrive.`, as in `logdrive.records.dropped`. The Javadoc of
`LogdriveMetrics` lists them.

## Record states

Statistics, metrics and the summaries of commands count each accepted record in one of these states:

| State | Meaning |
|---|---|
| `stored` | Waiting on this host, and not yet acknowledged |
| `delivered` | Acknowledged by the destination |
| `unconfirmed` | Sent with an unknown outcome, for example with `acks=none` |
| `dropped` | Discarded, for example at the quota or after a permanent rejection |
| `damaged` | Lost to corruption of the spool or the rings |

The counts of a destination add up in every snapshot of its statistics:

```text
accepted + adopted_stored = delivered + unconfirmed + dropped + damaged + stored + lost_at_close
lost_total = dropped + damaged + lost_at_close + adopted_dropped
```

`adopted_stored` is the part of `stored` that earlier runs have left, and only these two can
decrease. Each of those records later counts as `adopted_delivered` or `adopted_dropped`.
`lost_at_close` is 0 unless [storage fails](guarantees.md#storage-failures). A forked child counts
from zero.

A truncated ring file adds one to `lost_total`, since its number of records is unknown. Refused
calls are counted separately. Read the total with `lost_total()` in Rust and C++, `lostTotal()` in
Java, `stats()["lost_total"]` in Python, and `logdrive_get_lost_total` in C.
"#;

/// Returns the introduction to a group of metrics, which may be empty.
pub fn of_metrics(title: &str) -> &'static str {
    match title {
        "Applications and sidecars" => {
            "`logdrive metrics` sums processes by the label `name`. A sidecar's own metrics have the label
`destination` instead, which is empty for `--to`. The manual explains each
[reason](troubleshooting.md#records-are-refused-or-dropped) and each kind of
[problem](monitoring.md#problems).\n\n"
        }
        "Only applications" => {
            "Once an exporter has run, exiting processes leave their counts in `ring.dir`, so all counters
include short jobs and survive a restart of the exporter. That directory must exist while the
exporter runs. While none runs, the counts of about 256 exited processes are kept.\n\n"
        }
        "Receivers" => {
            "A receiver also has `problem`. A relay has the [metrics of its sender](#applications-and-sidecars)
too, except `left_records`, with an empty `destination` label.\n\n"
        }
        "Verify" => {
            "These gauges describe the period that `verify --watch` checks, by default the last hour. A loss
therefore disappears from them once it is older than that. [Verification](verification.md) explains
the terms.\n\n"
        }
        _ => "",
    }
}

pub const SIDECAR_KEYS: &str = "# Sidecar keys

<!-- Generated from the sidecar's configuration structs and flags by `make docs-generate`. -->

These are the keys of the TOML file that `logdrive sidecar --config FILE` reads, which can have up
to 1 MiB. The chapter on the sidecar has [an example](sidecar.md#configuration-file).
";

/// A section of the sidecar's configuration file.
pub struct Section {
    pub title: &'static str,
    pub introduction: &'static str,
    /// The file below `src/cli` that defines `structure`, whose fields are the keys.
    pub file: &'static str,
    pub structure: &'static str,
    /// What precedes a key in the name of its flag.
    pub flag_prefix: &'static str,
    /// The keys that all sources have are listed only once, under [`EVERY_SOURCE`].
    pub is_source: bool,
}

pub const EVERY_SOURCE: &str = "Every source";

const TOP_LEVEL: Section = Section {
    title: "Top level",
    introduction: "The flags `--to` and `--spool` override their keys, and `--set` adds to its key.",
    file: "commands/sidecar/setup.rs",
    structure: "File",
    flag_prefix: "",
    is_source: false,
};

const FILES: Section = Section {
    title: "Files",
    introduction:
        "Each `[[tail]]` section needs a `path`. If several match a file, the first one applies.
[From lines to records](parsing.md) explains the keys for parsing.",
    file: "sidecar/files/config.rs",
    structure: "Tail",
    flag_prefix: "",
    is_source: true,
};

pub const SECTIONS: &[Section] = &[
    TOP_LEVEL,
    Section {
        title: "Destinations",
        introduction: r#"Each `[destination.NAME]` section has its own spool and read positions, which are stored under the
name `sidecar-NAME`. To choose another name, write `set = ["name=x"]`. A `name` in the top-level
`set` applies to all destinations, but those that follow files cannot share read positions. All
but the first of them therefore get a suffix, as in `x-audit`."#,
        structure: "FileDestination",
        ..TOP_LEVEL
    },
    Section {
        title: EVERY_SOURCE,
        introduction: "`[[tail]]`, `[journal]`, `[[otlp]]`, `[[http]]` and `[[syslog]]` all take these keys.",
        ..FILES
    },
    FILES,
    Section {
        title: "Pod metadata",
        introduction: "The `[kubernetes]` section applies to all files.",
        file: "sidecar/kubernetes/config.rs",
        structure: "Kubernetes",
        flag_prefix: "kubernetes-",
        is_source: false,
    },
    Section {
        title: "The journal",
        introduction: "A `[journal]` section enables this source, even if it is empty.",
        file: "sidecar/journal/config.rs",
        structure: "Journal",
        ..FILES
    },
    Section {
        title: "Listeners",
        introduction: "Each `[[otlp]]`, `[[http]]` or `[[syslog]]` section needs `listen`.",
        file: "sidecar/listen/config.rs",
        structure: "Listen",
        ..FILES
    },
];

/// The type of a key in TOML, by a part of its type in Rust. Any other is a string.
pub const TYPES: [(&str, &str); 5] = [
    ("Vec<", "list"),
    ("Globs", "string or list"),
    ("Attributes", "table"),
    ("bool", "boolean"),
    ("NonZero", "integer"),
];
