//! The parsing options as users write them, and their [`Format`].

use std::error::Error;
use std::time::Duration;

use logdrive::Severity;
use logdrive::internals::cli::accounting::StreamId;
use logdrive::internals::cli::config::parse_duration;
use serde::Deserialize;

use crate::parser::filter::Filter;
use crate::parser::multiline::Multiline;
use crate::parser::timestamp::Timestamps;
use crate::parser::{Format, encoding};

const FLUSH_TIMEOUT_MAX: Duration = Duration::from_secs(3600);
const HEADING: &str = "Parsing (see docs/parsing.md)";

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Parse {
    /// Ship the text unchanged
    Text,
    /// Take the message, level, timestamp and typed attributes from a JSON object
    Json,
    /// The same from JSON and from logfmt, as in `level=warn msg="too slow"`
    Auto,
}

pub(crate) struct Options<'a> {
    pub(crate) records: &'a str,
    pub(crate) flush_timeout: &'a str,
    pub(crate) parse: Parse,
    pub(crate) message_field: Option<&'a str>,
    pub(crate) level_field: Option<&'a str>,
    pub(crate) timestamp_field: Option<&'a str>,
    pub(crate) timestamp: Option<&'a str>,
    pub(crate) timezone: Option<&'a str>,
    pub(crate) encoding: Option<&'a str>,
    pub(crate) strips_escapes: bool,
}

impl Options<'_> {
    /// Compiles the options. An error names the invalid value and what is allowed.
    pub(crate) fn format(&self) -> Result<Format, Box<dyn Error>> {
        let parses_json = self.parse != Parse::Text;
        if !parses_json && (self.message_field.is_some() || self.level_field.is_some()) {
            return Err(
                "message_field and level_field need `parse = \"json\"` or `\"auto\"`".into()
            );
        }

        let timeout = self.flush_timeout;
        let flush_timeout = parse_duration(timeout)
            .filter(|timeout| !timeout.is_zero() && *timeout <= FLUSH_TIMEOUT_MAX)
            .ok_or_else(|| {
                format!("invalid flush timeout `{timeout}`: use a duration from `1ms` to `1h`")
            })?;

        let timestamps = match self.timestamp {
            Some("none") => None,
            format => Some(Timestamps::new(format, self.timezone, self.timestamp_field)?),
        };

        Ok(Format {
            stream: StreamId::default(),
            attributes: Vec::new(),
            severity: Severity::Info,
            detects_severity: true,
            filter: Filter::default(),
            records: Multiline::parse(self.records)?,
            flush_timeout,
            encoding: self.encoding.map(encoding::by_label).transpose()?,
            timestamps,
            parses_json,
            parses_logfmt: self.parse == Parse::Auto,
            sends_types: true,
            marks_added: false,
            sensitive: None,
            reserved_name: None,
            message_field: self.message_field.map(str::to_owned),
            level_field: self.level_field.map(str::to_owned),
            strips_escapes: self.strips_escapes,
        })
    }
}

// The flags for a program's output. clap would show a doc comment as help.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PipeFlags {
    /// Multiline mode: lines, traces to join stack traces, or a regex or glob for the
    /// first line of a record, as in '^\d{4}-'
    #[arg(long, value_name = "MODE", default_value = "traces", help_heading = HEADING)]
    records: String,
    /// Ship a multiline record after this long without a further line
    #[arg(long, value_name = "DURATION", default_value = "1s", help_heading = HEADING)]
    flush_timeout: String,
    /// How to parse each record. Except with text, escape sequences and the earlier states of a
    /// progress bar are removed
    #[arg(long, value_name = "FORMAT", default_value = "auto", help_heading = HEADING)]
    parse: Parse,
    /// Use each record's own timestamp: auto, none, or a strftime format [default: that of a JSON
    /// or logfmt line that is parsed]
    #[arg(long, value_name = "FORMAT", help_heading = HEADING)]
    timestamp: Option<String>,
    /// Time zone of timestamps without a zone: local, utc, a name such as Europe/Paris, or an
    /// offset such as +02:00 [default: local]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, help_heading = HEADING)]
    timezone: Option<String>,
    /// Character encoding of the output, such as latin1, gbk or utf-16le [default: utf-8]
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    encoding: Option<String>,
    /// Leave out the records that `cat --search` would find with REGEX, such as 'GET /health'. May
    /// be repeated
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true, help_heading = HEADING)]
    drop: Vec<String>,
    /// Leave out the records that `cat --where` would find, as in request.uri=/health. If repeated,
    /// any may match
    #[arg(long, value_name = "NAME=VALUE", help_heading = HEADING)]
    drop_where: Vec<String>,
}

impl PipeFlags {
    /// Compiles the flags. An error names the invalid value and what is allowed.
    pub(crate) fn format(&self) -> Result<Format, Box<dyn Error>> {
        // A line is read from a pipe as it is written, so that time is as good as its own.
        let ignores_times = self.parse == Parse::Text && self.timezone.is_none();

        let options = Options {
            records: &self.records,
            flush_timeout: &self.flush_timeout,
            parse: self.parse,
            message_field: None,
            level_field: None,
            timestamp_field: None,
            timestamp: self.timestamp.as_deref().or(ignores_times.then_some("none")),
            timezone: self.timezone.as_deref(),
            encoding: self.encoding.as_deref(),
            strips_escapes: self.parse != Parse::Text,
        };
        Ok(Format { filter: Filter::dropping(&self.drop, &self.drop_where)?, ..options.format()? })
    }
}
