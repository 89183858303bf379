//! The record filters of `logdrive cat`: time, severity, origin, text and attributes.
//!
//! A filter selects the same records whatever `format` their client has used.

mod needle;
mod required;
mod search;
pub(crate) mod when;

use std::ops::RangeInclusive;
use std::sync::Arc;

use logdrive::Severity;
use logdrive::internals::cli::batch::{Origin, RecordView};
use logdrive::internals::cli::http::Decoder;
use logdrive::internals::cli::record::{Fields, FieldsBuf, Value};
use logdrive::internals::cli::segments::survey::WalkedRecord;
use logdrive::internals::cli::time::zone;
use logdrive::internals::cli::util::sort;
use memchr::memmem::Finder;
use regex::bytes::Regex;

use crate::condition::attribute::{Attribute, parse_pair};
use crate::inspect::timeline::{Places, Selector};
use crate::shared::filter::needle::Needle;
use crate::shared::filter::search::Search;
use crate::shared::filter::when::When;
use crate::shared::record_json::SEVERITY_NAME;
use crate::shared::record_origin::RecordOrigin;

#[derive(clap::Args)]
#[command(group(clap::ArgGroup::new("expressions").multiple(true)))]
pub(crate) struct Filter {
    /// Start time: 02:00 (most recent, local time), 02:00Z (UTC), "2026-12-23 02:00",
    /// 2026-12-23T02:00:00Z, or a duration ago such as 10m or 2d.
    #[arg(long, value_name = "TIME", value_parser = When::parse)]
    since: Option<When>,
    /// End time. A time without a date means its first occurrence after --since.
    #[arg(long, value_name = "TIME", value_parser = When::parse)]
    until: Option<When>,
    /// Minimum severity: trace, debug, info, warn, error or fatal.
    #[arg(long, value_parser = str::parse::<Severity>)]
    level: Option<Severity>,
    /// Only print records of clients that ran on this host, or that name it as their own.
    #[arg(long)]
    host: Option<String>,
    /// Only print records of clients with this "name" option, or else of this program. Records that
    /// a sidecar has collected have the sidecar's name. In Kafka, it is the record's service. If
    /// repeated, any may match.
    #[arg(long = "name", value_name = "NAME")]
    names: Vec<String>,
    /// Only print records whose message contains TEXT (not a regular expression). Attributes are
    /// not searched.
    #[arg(long, value_name = "TEXT")]
    grep: Option<String>,
    /// Only print records that match REGEX anywhere: in the time, severity, message, attributes or
    /// exception. The syntax is that of grep -E, with \d, \w and \s, but without back-references.
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true, group = "expressions")]
    search: Option<String>,
    /// Leave out the records that --search would find with REGEX. May be repeated.
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true, group = "expressions")]
    exclude: Vec<String>,
    /// Make --search and --exclude ignore case.
    #[arg(short, long, requires = "expressions")]
    ignore_case: bool,
    /// Only print records with this attribute value. NAME may be any name of the field, such as
    /// trace_id for trace.id, or a path such as user.id. With message or severity, the whole
    /// message or the severity is compared. If repeated, all must match.
    #[arg(long = "where", value_name = "NAME=VALUE", value_parser = parse_pair)]
    attributes: Vec<(String, String)>,
}

impl Filter {
    /// Returns the selected time range in Unix milliseconds, if the time is now `now_ms`.
    pub(crate) fn times(&self, now_ms: i64) -> RangeInclusive<i64> {
        when::times(self.since, self.until, now_ms, &zone::local())
    }

    /// Returns the filters other than the time range, or `None` if there are none.
    ///
    /// # Errors
    /// When an expression of `--search` or `--exclude` is invalid.
    pub(crate) fn matcher(&self) -> Result<Option<Matcher>, String> {
        if !self.has_conditions() {
            return Ok(None);
        }

        let search = self.search()?;
        let exclusions = self.exclude.iter();
        let exclusions = exclusions.map(|it| Search::new("--exclude", it, self.ignore_case));
        let exclusions = exclusions.collect::<Result<Vec<_>, _>>()?;

        let attributes: Vec<_> =
            self.attributes.iter().map(|(name, value)| Attribute::new(name, value)).collect();

        // Of several names, none is in every selected record.
        let only_name = self.names.first().filter(|_| self.names.len() == 1);
        let texts = self.grep.iter().chain(&self.host).chain(only_name);
        let texts = texts.map(String::as_str).chain(attributes.iter().map(Attribute::known_text));
        let mut needles: Vec<_> = texts.filter_map(Needle::of).collect();
        // A longer needle is probably rarer.
        sort::by_key(&mut needles, |needle| std::cmp::Reverse(needle.bytes()));

        let conditions = Conditions {
            level: self.level,
            host: self.host.clone(),
            own_host: self.host.as_ref().map(|host| Attribute::new("host", host)),
            names: self.names.clone(),
            text: self.grep.as_ref().map(|text| Finder::new(text).into_owned()),
            attributes,
        };
        let conditions = Arc::new(conditions);
        Ok(Some(Matcher { conditions, needles, search, exclusions, decoder: Decoder::default() }))
    }

    fn search(&self) -> Result<Option<Search>, String> {
        let compile = |pattern| Search::new("--search", pattern, self.ignore_case);
        self.search.as_deref().map(compile).transpose()
    }

    /// Returns the expressions that find what `--search` and `--grep` look for in a line.
    ///
    /// # Errors
    /// When the expression of `--search` is invalid.
    pub(crate) fn patterns(&self) -> Result<Vec<Regex>, String> {
        let mut patterns = Vec::from_iter(self.search()?.map(Search::into_regex));
        // A text that is too long for an expression is still found, and only not marked.
        patterns.extend(self.grep.as_ref().and_then(|text| Regex::new(&regex::escape(text)).ok()));
        Ok(patterns)
    }

    /// Returns whether a record can be selected for something outside its message.
    pub(crate) fn searches_whole_record(&self) -> bool {
        self.search.is_some()
    }

    /// Returns whether there is a filter other than the time range.
    pub(crate) fn has_conditions(&self) -> bool {
        let has_text = self.grep.is_some() || self.search.is_some() || !self.exclude.is_empty();
        has_text || self.level.is_some() || self.needs_origin() || self.has_attributes()
    }

    pub(crate) fn has_host(&self) -> bool {
        self.host.is_some()
    }

    pub(crate) fn has_attributes(&self) -> bool {
        !self.attributes.is_empty()
    }

    /// Returns whether `--name` or `--host` is given.
    pub(crate) fn needs_origin(&self) -> bool {
        !self.names.is_empty() || self.host.is_some()
    }

    /// Returns whether `--name` and `--host` allow the records of `origin`.
    pub(crate) fn allows(&self, origin: Option<Origin<'_>>) -> bool {
        is_wanted(&self.names, origin.map(Origin::name))
            && is_wanted(self.host.as_slice(), origin.map(Origin::host))
    }

    /// Returns advice for a search that has found nothing, if a filter is easy to misunderstand.
    pub(crate) fn advice(&self) -> Option<&'static str> {
        let is_comparison = |name: &str| name.ends_with(['<', '>', '!', '~']);
        if self.grep.is_some() {
            Some(
                "--grep looks for plain text in the message only; --search takes a regular \
                 expression, and also looks in attributes and exceptions",
            )
        } else if self.attributes.iter().any(|(name, _)| is_comparison(name)) {
            Some("--where only tests for equality; for a range, try --search 'status=5..'")
        } else if self.search.as_ref().is_some_and(|pattern| pattern.contains(r"\|")) {
            Some("--search has the syntax of grep -E, so write a|b for alternatives")
        } else {
            None
        }
    }
}

struct Conditions {
    level: Option<Severity>,
    host: Option<String>,
    /// `host` as an attribute, for records that another host has collected.
    own_host: Option<Attribute>,
    names: Vec<String>,
    text: Option<Finder<'static>>,
    attributes: Vec<Attribute>,
}

/// Tests records against the filters other than the time range.
pub(crate) struct Matcher {
    conditions: Arc<Conditions>,
    /// Each of these is in a selected record or in its origin.
    needles: Vec<Needle>,
    search: Option<Search>,
    exclusions: Vec<Search>,
    decoder: Decoder,
}

impl Matcher {
    /// Returns whether `record`, which came from `origin`, passes the filters.
    #[inline]
    pub(crate) fn matches(&mut self, record: &RecordView<'_>, origin: Option<Origin<'_>>) -> bool {
        let Conditions { level, names, .. } = &*self.conditions;
        let has_level = |least| severity(record).is_some_and(|severity| severity >= least);
        // This decodes the record, so it follows the cheaper tests.
        let has_service = |names: &[String]| {
            names.is_empty() || is_wanted(names, RecordOrigin::of(record).service())
        };

        level.is_none_or(has_level)
            && origin.is_none_or(|origin| names.is_empty() || is_wanted(names, Some(origin.name())))
            && self.matches_contents(record, origin)
            && (origin.is_some() || has_service(&self.conditions.names))
            && self.search.as_mut().is_none_or(|search| search.matches(record, &mut self.decoder))
            && !self.exclusions.iter_mut().any(|it| it.matches(record, &mut self.decoder))
    }

    fn matches_contents(&mut self, record: &RecordView<'_>, origin: Option<Origin<'_>>) -> bool {
        let Conditions { host, own_host, text, attributes, .. } = &*self.conditions;
        let value = record.value.unwrap_or_default();
        let parts = [value, record.headers().as_bytes(), origin.map_or(&[], |origin| origin.0)];
        if !self.needles.iter().all(|needle| parts.iter().any(|part| needle.may_be_in(part))) {
            return false;
        }

        let is_from_host = origin.map(Origin::host) == host.as_deref().map(str::as_bytes);
        let own_host = own_host.as_ref().filter(|_| !is_from_host);
        // Beside `host.name`, the attribute `host` means something else.
        let names_other_host = || {
            RecordOrigin::of(record)
                .host()
                .is_some_and(|it| Some(it) != host.as_deref().map(str::as_bytes))
        };
        if own_host.is_some() && names_other_host() {
            return false;
        }

        let needs_fields = own_host.is_some() || !attributes.is_empty();
        if text.is_none() && !needs_fields {
            return true;
        }

        // With a JSON format, the message is a member of the value.
        let message =
            if value.starts_with(b"{") { self.decoder.decode(record).text } else { value };
        if text.as_ref().is_some_and(|text| !contains(message, text)) {
            return false;
        }
        if !needs_fields {
            return true;
        }

        let mut fields = if message == value { FieldsBuf::unbounded() } else { members(value) };
        for (name, value) in record.headers() {
            fields.push(name, Value::String(value.unwrap_or_default()));
        }
        if attributes.iter().any(|it| it.is_outcome && !it.is_in(fields.fields(), origin)) {
            return false;
        }
        fields.extend(members(message).fields());

        let severity = severity(record);
        attributes.iter().chain(own_host).all(|attribute| {
            attribute.is_built_in(message, severity)
                || attribute.is_in(fields.fields(), origin)
                || attribute.is_shown_in(message)
        })
    }
}

impl Selector for Matcher {
    fn places(&self, records: &[u8]) -> Places {
        if !self.needles.iter().all(|needle| needle.may_be_in(records)) {
            return Places::NONE;
        }
        self.search.as_ref().map_or(Places::Anywhere, |search| search.places(records))
    }

    fn selects(&mut self, record: &WalkedRecord<'_>) -> bool {
        self.matches(record.view, record.origin)
    }

    fn duplicate(&self) -> Box<dyn Selector> {
        Box::new(Self {
            conditions: Arc::clone(&self.conditions),
            needles: self.needles.clone(),
            search: self.search.clone(),
            exclusions: self.exclusions.clone(),
            decoder: Decoder::default(),
        })
    }
}

/// Returns whether `found` is one of the values of a flag, or that flag was not given.
fn is_wanted(values: &[String], found: Option<&[u8]>) -> bool {
    values.is_empty() || values.iter().any(|value| found == Some(value.as_bytes()))
}

#[inline]
fn severity(record: &RecordView<'_>) -> Option<Severity> {
    let (_, name) = record.headers().find(|(name, _)| *name == SEVERITY_NAME)?;
    let name = name?;
    let usual = Severity::ALL.into_iter().find(|severity| severity.name().as_bytes() == name);
    usual.or_else(|| std::str::from_utf8(name).ok()?.parse().ok())
}

/// Returns the members of `json`, or none if it is not a JSON object.
fn members(json: &[u8]) -> FieldsBuf {
    let mut members = FieldsBuf::unbounded();
    let _is_object = members.push_json_members(json);
    members
}

/// Returns whether `message` contains `text`. If the message is a JSON object, so may one of its
/// decoded strings.
fn contains(message: &[u8], text: &Finder<'_>) -> bool {
    fn is_in(mut fields: Fields<'_>, text: &Finder<'_>) -> bool {
        fields.any(|(_, value)| match value {
            Value::String(string) => text.find(string).is_some(),
            Value::Array(inner) | Value::Map(inner) => is_in(inner, text),
            _ => false,
        })
    }
    text.find(message).is_some() || is_in(members(message).fields(), text)
}
