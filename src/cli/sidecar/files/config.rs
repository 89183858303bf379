//! The file source's command-line flags and `[[tail]]` sections.

use std::error::Error;

use glob::Pattern;
use logdrive::internals::cli::client::AdapterApi;
use logdrive::internals::cli::config::unexpanded_path;
use logdrive::{Client, Severity};
use serde::Deserialize;

use crate::parser::Format;
use crate::parser::options::{Options, Parse};
use crate::sidecar::files::deleted_limit::DeletedLimit;
use crate::sidecar::files::globs;
use crate::sidecar::files::rules::Rule;
use crate::sidecar::settings;
use crate::sidecar::settings::Attributes;

const FLUSH_TIMEOUT: &str = "2s";
const HEADING: &str = "Files (see docs/sidecar.md)";

// The flags that describe one `[[tail]]` section. clap would show a doc comment as help.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct TailFlags {
    /// Follow the files that match GLOB; quote it, as in '/var/log/nginx/*.log'. It may contain
    /// *, **, ?, [a-z] and {a,b}. May be repeated
    #[arg(long, value_name = "GLOB", help_heading = HEADING)]
    tail: Vec<String>,
    /// Never read files that match GLOB, even through a link from another directory; without a
    /// slash it matches the file name. May be repeated
    #[arg(long, value_name = "GLOB", requires = "tail", help_heading = HEADING)]
    exclude: Vec<String>,
    /// Also look for rotated files in this directory, or at this glob. May be repeated
    #[arg(long, value_name = "PATH", requires = "tail", help_heading = HEADING)]
    archives: Vec<String>,
    /// Initial read position in files that exist when a glob is first used [default:
    /// beginning]
    #[arg(long, value_name = "POSITION", help_heading = HEADING)]
    start: Option<StartPosition>,
    /// Multiline mode: lines, traces to join stack traces, or a regex or glob for the
    /// first line of a record, as in '^\d{4}-' [default: traces]
    #[arg(long, value_name = "MODE", help_heading = HEADING)]
    records: Option<String>,
    /// Ship a multiline record after this long without a further line [default: 2s]
    #[arg(long, value_name = "DURATION", requires = "tail", help_heading = HEADING)]
    flush_timeout: Option<String>,
    /// How to parse each record [default: text]
    #[arg(long, value_name = "FORMAT", requires = "tail", help_heading = HEADING)]
    parse: Option<Parse>,
    /// Use each record's own timestamp: auto, none, or a strftime format, in which %.f is an
    /// optional fraction, %f its digits and %s a Unix time. auto reads ISO 8601, access log,
    /// syslog, RFC 2822, glog and the formats of common servers [default: auto]
    #[arg(long, value_name = "FORMAT", requires = "tail", help_heading = HEADING)]
    timestamp: Option<String>,
    /// Time zone of timestamps without a zone: local, utc, a name such as Europe/Paris, or an
    /// offset such as +02:00 [default: local]
    #[arg(long, value_name = "ZONE", requires = "tail", allow_hyphen_values = true, help_heading = HEADING)]
    timezone: Option<String>,
    /// Character encoding of the files, such as latin1, gbk or utf-16le [default: utf-8]
    #[arg(long, value_name = "NAME", requires = "tail", help_heading = HEADING)]
    encoding: Option<String>,
    /// Remove colours and other escape sequences, and keep only the last state of a progress bar
    #[arg(long, requires = "tail", help_heading = HEADING)]
    strip_escapes: bool,
    /// Leave out the records that `cat --search` would find with REGEX, such as 'GET /health'. May
    /// be repeated
    #[arg(long, value_name = "REGEX", requires = "tail", allow_hyphen_values = true, help_heading = HEADING)]
    drop: Vec<String>,
    /// Leave out the records that `cat --where` would find, as in request.uri=/health. If repeated,
    /// any may match
    #[arg(long, value_name = "NAME=VALUE", requires = "tail", help_heading = HEADING)]
    drop_where: Vec<String>,
    /// Limit the disk space of the deleted files that stay open until they are read, as in an
    /// outage. Beyond it, the oldest are lost. It applies to each glob. With `auto`, they may grow
    /// while a fifth of the disk is free [default: no limit]
    #[arg(long, value_name = "SIZE", requires = "tail", help_heading = HEADING)]
    deleted_bytes_max: Option<String>,
}

impl TailFlags {
    /// The equivalent section, if `--tail` was given.
    pub(crate) fn section(&self) -> Option<Tail> {
        if self.tail.is_empty() {
            return None;
        }

        let flags = self.clone();
        Some(Tail {
            path: Globs::Many(flags.tail),
            exclude: Globs::Many(flags.exclude),
            archives: Globs::Many(flags.archives),
            start: flags.start,
            records: flags.records,
            flush_timeout: flags.flush_timeout,
            parse: flags.parse,
            timestamp: flags.timestamp,
            timezone: flags.timezone,
            encoding: flags.encoding,
            strip_escapes: flags.strip_escapes,
            drop: flags.drop,
            drop_where: flags.drop_where,
            deleted_bytes_max: flags.deleted_bytes_max,
            ..Tail::default()
        })
    }
}

/// A `[[tail]]` section; docs/sidecar-keys.md is generated from its fields.
#[derive(Clone, Debug, Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tail {
    /// `--tail`
    path: Globs,
    #[serde(default)]
    exclude: Globs,
    #[serde(default)]
    archives: Globs,
    /// The name of the `[destination.NAME]` that gets the records. Default: the top-level `to`.
    #[serde(default)]
    pub(crate) destination: String,
    /// The topic of the records. Default: that of the destination's URL.
    topic: Option<String>,
    /// Attributes for every record, such as `{ site = "fra1" }`.
    #[serde(default)]
    attributes: Attributes,
    /// The severity of records without a level. Default: `info`.
    severity: Option<String>,
    /// With `false`, every record gets the value of `severity`. Default: `true`.
    detect_severity: Option<bool>,
    /// Leave out the records below this severity. Default: `trace`.
    severity_min: Option<String>,
    /// Leave out the records whose message starts with one of these texts.
    #[serde(default)]
    leave_out: Vec<String>,
    /// Leave out the records that `cat --search` would find with one of these expressions.
    #[serde(default)]
    drop: Vec<String>,
    /// Leave out the records that `cat --where` would find with one of these `NAME=VALUE` pairs.
    #[serde(default)]
    drop_where: Vec<String>,
    start: Option<StartPosition>,
    records: Option<String>,
    flush_timeout: Option<String>,
    parse: Option<Parse>,
    /// The top-level field that has the message, in place of the usual ones. It needs `parse =
    /// "json"` or `"auto"`.
    message_field: Option<String>,
    /// The top-level field that has the level, in place of the usual ones. It needs `parse =
    /// "json"` or `"auto"`.
    level_field: Option<String>,
    /// The top-level field that has the time, in place of the usual ones.
    timestamp_field: Option<String>,
    timestamp: Option<String>,
    timezone: Option<String>,
    encoding: Option<String>,
    #[serde(default)]
    strip_escapes: bool,
    deleted_bytes_max: Option<String>,
    /// The globs that the configuration before a reload has followed too.
    #[serde(skip)]
    followed: Vec<Pattern>,
}

#[derive(Clone, Debug, Deserialize, PartialEq)]
#[serde(untagged, expecting = "expected a path such as \"/var/log/*.log\", or a list of them")]
enum Globs {
    One(String),
    Many(Vec<String>),
}

impl Default for Globs {
    fn default() -> Self {
        Self::Many(Vec::new())
    }
}

impl Globs {
    fn texts(&self) -> &[String] {
        match self {
            Self::One(glob) => std::slice::from_ref(glob),
            Self::Many(globs) => globs,
        }
    }

    /// Compiles the globs. A glob for which `is_path` returns true is first made absolute, relative
    /// to the working directory.
    fn compile(&self, is_path: fn(&str) -> bool) -> Result<Vec<Pattern>, Box<dyn Error>> {
        let mut patterns = Vec::new();
        for glob in self.texts() {
            let absolute = std::path::absolute(glob)?;
            let absolute = absolute
                .to_str()
                .ok_or("the working directory is not UTF-8; use an absolute path")?;
            let glob = if is_path(glob) { absolute } else { glob };
            let glob = glob.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(glob);
            patterns.extend(globs::compile(glob)?);
        }
        Ok(patterns)
    }
}

/// Where a source starts when it has no checkpoint.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum StartPosition {
    /// Skip the existing content
    End,
    /// Read the existing content
    Beginning,
}

impl Tail {
    /// One rule for each glob. Without a `client`, topics are only validated.
    ///
    /// # Errors
    ///
    /// Names the section, the invalid value and what is allowed.
    pub(crate) fn rules(&self, client: Option<&Client>) -> Result<Vec<Rule>, Box<dyn Error>> {
        self.compile(client)
            .map_err(|error| format!("{}: {error}", self.path.texts().join(", ")).into())
    }

    /// Excludes the destination's own output files, which would otherwise be read back endlessly.
    pub(crate) fn exclude_output(&mut self, own: &[String]) {
        self.exclude = Globs::Many([self.exclude.texts(), own].concat());
    }

    /// Notes the globs of the sections that a reload replaces. If one has moved to other
    /// checkpoints, starting at the end would skip the lines that were written meanwhile.
    pub(crate) fn succeed(&mut self, previous: &[&Tail]) {
        let globs = previous.iter().flat_map(|tail| tail.path.compile(|_| true));
        self.followed = globs.flatten().collect();
    }

    /// Describes patterns that are valid, but look like the syntax of a shell or another shipper.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for (key, globs) in
            [("tail", &self.path), ("exclude", &self.exclude), ("archives", &self.archives)]
        {
            warnings.extend(globs.texts().iter().filter_map(|glob| {
                globs::likely_mistake(glob).map(|mistake| format!("{key} `{glob}` {mistake}"))
            }));
            // A glob without a slash, such as `~*`, is for file names.
            let paths = globs.texts().iter().filter(|glob| glob.contains('/'));
            warnings.extend(paths.filter_map(|path| unexpanded_path(key, path)));
        }

        if let Some(records) = &self.records
            && records.starts_with('/')
            && records.ends_with('/')
        {
            warnings.push(format!(
                "records `{records}` matches its slashes literally; remove the enclosing slashes"
            ));
        }
        warnings
    }

    fn compile(&self, client: Option<&Client>) -> Result<Vec<Rule>, Box<dyn Error>> {
        let deleted_limit = self.deleted_bytes_max.as_deref().map(DeletedLimit::parse);
        let rule = Rule {
            pattern: Pattern::default(),
            exclude: self.exclude.compile(|glob| glob.contains('/') && !glob.starts_with("**/"))?,
            archives: self.archives.compile(|_| true)?,
            starts_at_end: self.start == Some(StartPosition::End),
            deleted_bytes_max: deleted_limit.transpose()?,
            format: self.format(client)?,
        };

        let with_pattern = |pattern| Rule {
            starts_at_end: rule.starts_at_end && !self.followed.contains(&pattern),
            pattern,
            ..rule.clone()
        };
        Ok(self.path.compile(|_| true)?.into_iter().map(with_pattern).collect())
    }

    fn format(&self, client: Option<&Client>) -> Result<Format, Box<dyn Error>> {
        let options = Options {
            records: self.records.as_deref().unwrap_or("traces"),
            flush_timeout: self.flush_timeout.as_deref().unwrap_or(FLUSH_TIMEOUT),
            parse: self.parse.unwrap_or(Parse::Text),
            message_field: self.message_field.as_deref(),
            level_field: self.level_field.as_deref(),
            timestamp_field: self.timestamp_field.as_deref(),
            timestamp: self.timestamp.as_deref(),
            timezone: self.timezone.as_deref(),
            encoding: self.encoding.as_deref(),
            strips_escapes: self.strip_escapes,
        };
        let severity_min = self.severity_min.as_deref();
        let mut format = Format {
            stream: settings::stream(client, self.topic.as_deref())?,
            attributes: settings::attributes(client, &self.attributes)?,
            severity: self.severity.as_deref().map_or(Ok(Severity::Info), str::parse)?,
            detects_severity: self.detect_severity.unwrap_or(true),
            filter: settings::filter(severity_min, &self.leave_out, &self.drop, &self.drop_where)?,
            ..options.format()?
        };

        if let Some(client) = client {
            let options = AdapterApi::of(client).options();
            format.sends_types = options.sends_types;
            format.marks_added = options.may_flatten || options.separates_files;
            format.sensitive = options.sensitive.clone();
        }
        Ok(format)
    }
}
