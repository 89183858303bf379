//! The file source's part of `--check`: which files match, and how their first records are parsed.

use std::collections::BTreeSet;
use std::error::Error;
use std::io;
use std::sync::Arc;

use logdrive::internals::cli::record::names::{FILE_NAME, RESOURCE_NAME};
use logdrive::internals::cli::record::{Record, Structured, Value, json, line};
use logdrive::internals::cli::time::{Clock, UtcNanos};
use logdrive::internals::cli::util::counted;

use crate::parser::emitter::{Counts, Sink};
use crate::parser::encoding::Charset;
use crate::parser::multiline::Multiline;
use crate::parser::{Boundary, Format, Progress, containers};
use crate::sidecar::files::archive::Compression;
use crate::sidecar::files::config::Tail;
use crate::sidecar::files::contents::{data_length, read_range};
use crate::sidecar::files::fingerprint::Mark;
use crate::sidecar::files::listing::{ListedFile, Listing, Target};
use crate::sidecar::files::notice::{Notice, unreadable};
use crate::sidecar::files::parse::{Block, FileParser};
use crate::sidecar::files::table::Table;
use crate::sidecar::files::{Now, symlinks};

const RECORDS_MAX: usize = 3;
const TEXT_CHARS_MAX: usize = 160;
const START_NOTE: &str =
    "  note: samples are from the top of each file; a run begins at its checkpoint or at --start";

/// Describes the sections of one destination.
pub(crate) fn describe(
    sections: &[Tail],
    record_bytes_max: usize,
) -> Result<String, Box<dyn Error>> {
    let mut rules = Vec::new();
    for section in sections {
        rules.extend(section.rules(None)?.into_iter().map(Arc::new));
    }
    let listing = Listing::scan(&rules, &Table::default(), true);

    let mut parser = FileParser::new(record_bytes_max);
    let now = Now::of(Clock::start());
    let mut lines = Vec::new();
    for rule in &rules {
        let files = listing.files.iter().filter_map(|file| Some((file, file.target.as_ref()?)));
        let files: Vec<_> = files.filter(|(_, target)| Arc::ptr_eq(&target.rule, rule)).collect();
        lines.push(format!("  {}: {}", rule.pattern, counted(files.len() as u64, "file")));
        for (file, target) in files {
            lines.push(format!("    {}, {} bytes", target.path.display(), file.stamp.size));
            let preview = preview(file, target, &mut parser, now)
                .unwrap_or_else(|error| vec![format!("warning: {}", unreadable(&error))]);
            lines.extend(preview.iter().map(|line| format!("      {line}")));
        }
    }

    for (path, text) in BTreeSet::from_iter(&listing.warnings) {
        lines.push(format!("  warning: {}: {text}", path.display()));
    }
    if !listing.files.is_empty() {
        lines.push(START_NOTE.to_owned());
    }

    // File names and content must not control the terminal.
    Ok(lines.iter().map(|text| line::plain(text.as_bytes()) + "\n").collect())
}

fn preview(
    found: &ListedFile,
    target: &Target,
    parser: &mut FileParser,
    now: Now,
) -> io::Result<Vec<String>> {
    let file = std::fs::File::open(&found.path)?;
    if Compression::of(&file)?.is_some() {
        return Ok(vec![Notice::Compressed.to_string()]);
    }

    let format = &target.rule.format;
    let length = data_length(&file, found.stamp.size)?;
    let mut bytes = Vec::new();
    read_range(&file, 0..length.min(parser.lines.input_bytes_max() as u64), &mut bytes)?;

    let input = Block {
        path: &target.path,
        links: &|| symlinks::follow(&target.path, &found.path),
        pod: None,
        prefix: &bytes[..bytes.len().min(Mark::BYTES)],
        offset: 0,
        bytes: &bytes,
        boundary: if length > bytes.len() as u64 { Boundary::BufferFull } else { Boundary::Final },
        holes_until: 0,
    };
    let mut sample = Sample::default();
    parser.parse(input, format, &mut Progress::default(), &mut sample, now);
    let Counts { filtered, unparsed, .. } = std::mem::take(&mut parser.lines.counts);

    let mut lines = sample.lines;
    lines.truncate(RECORDS_MAX);
    let has_pattern = matches!(format.records, Multiline::Glob(_) | Multiline::Regex(_));
    if has_pattern && !bytes.is_empty() && !has_start(input, format) {
        lines.push("warning: no line matches the --records pattern".to_owned());
    }
    if filtered > 0 {
        lines.push(format!("{} filtered out", counted(filtered, "record")));
    }
    if unparsed > 0 {
        let lack = if format.parses_json && !format.parses_logfmt {
            "no JSON object or no usable timestamp"
        } else {
            "no matching timestamp"
        };
        lines.push(format!("warning: {lack} in {unparsed} of these records"));
    }
    if sample.has_invalid_text {
        lines.push("warning: the text is not UTF-8; set --encoding".to_owned());
    }
    let is_one_record = sample.starts == 1 && sample.has_multiline && filtered == 0;
    if has_pattern && is_one_record {
        lines.push("warning: all lines form one record; check the --records pattern".to_owned());
    }
    Ok(lines)
}

/// Returns whether any line of `input` matches the start pattern.
fn has_start(input: Block<'_>, format: &Format) -> bool {
    let charset = Charset::detect(input.prefix, input.bytes, format.encoding);
    let mut decoded = Vec::new();
    let text = charset.decode(&input.bytes[charset.bom_bytes..], true, &mut decoded);

    let mut scratch = containers::Scratch::default();
    text.split(|byte| *byte == b'\n').any(|entry| {
        let text = containers::parse_entry(entry, &mut scratch).map_or(entry, |(_, text)| text);
        format.records.matches(line::without_line_ending(text))
    })
}

#[derive(Default)]
struct Sample {
    lines: Vec<String>,
    /// The number of sampled records. A record that was split into parts counts once.
    starts: usize,
    has_multiline: bool,
    has_invalid_text: bool,
}

impl Sink for Sample {
    fn push(&mut self, record: Record<'_, Structured<'_>>, time: Option<u64>) {
        let time = time.map_or("(read time)".to_owned(), |nanos| UtcNanos(nanos).to_string());
        let mut line = format!("{time} {} {:?}", record.severity, shortened(record.body.text));
        let line_count = record.body.text.split(|byte| *byte == b'\n').count();
        if line_count > 1 {
            line += &format!(" ({line_count} lines)");
        }

        let fixed = record.attributes.iter().filter(|(name, _)| *name != FILE_NAME);
        let fixed = fixed.map(|(name, text)| (name.as_bytes(), Value::String(text)));
        line.extend(fixed.chain(record.body.fields).map(describe_attribute));
        self.lines.push(line);

        let part = record.body.fields.get("part");
        if part.is_none_or(|part| part == Value::String(b"1")) {
            self.starts += 1;
        }
        self.has_multiline |= line_count > 1;
        self.has_invalid_text |= str::from_utf8(record.body.text).is_err();
    }

    fn is_full(&self) -> bool {
        self.lines.len() >= RECORDS_MAX
    }
}

/// Quotes strings, so that the type shows.
fn describe_attribute((name, value): (&[u8], Value<'_>)) -> String {
    let name = String::from_utf8_lossy(name);
    match value {
        Value::Map(members) if name == RESOURCE_NAME => members.map(describe_attribute).collect(),
        Value::String(text) => format!(" {name}={:?}", shortened(text)),
        _ => {
            let mut text = Vec::new();
            json::write_value(&mut text, value, json::Keys::Unchanged);
            format!(" {name}={}", shortened(&text))
        }
    }
}

fn shortened(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into_owned(),
    }
}
