//! The settings that decide what a record looks like, as one line of text.
//!
//! A slot stores them, so that a process that recovers its records encodes them as their writer
//! would have. The line is a URL query with the names of the options. `redact` is in the arena.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::config::choices::{Format, Template, Timestamps};
use crate::config::percent::decode;
use crate::config::settings::Settings;
use crate::config::table::BatchSettings;
use crate::config::value::{Kind, Value};
use crate::primitives::names::SERVICE_NAME;
use crate::record::json::Style;

/// The attributes that name the service instead of the topic.
const SERVICE_NAMES: [&str; 2] = [SERVICE_NAME, "service"];
/// Precedes the worker number, which comes last.
const WORKER_PREFIX: &str = "&worker=";

/// Stands for the line of a slot that has none: how releases without one encoded by default.
pub(crate) const UNSTATED: &str = "aliases=true";

/// Returns the line for `settings`, which is printable ASCII.
pub(crate) fn encode(settings: &Settings) -> String {
    let Settings { batch, local, .. } = settings;
    let mut line = format!("format={}", batch.format.name());
    let mut push = |name: &str, value: &str| {
        line += &format!("&{name}={}", escape(value));
    };

    push("passthrough", &batch.passthrough.to_string());
    push("aliases", &batch.aliases.to_string());
    push("timestamps", batch.timestamps.name());
    push("template", batch.template.name());
    push("attributes", batch.attributes.as_deref().unwrap_or_default());
    for (name, value) in &batch.resource {
        push(&format!("resource.{}", escape(name)), value);
    }

    if batch.json_types {
        push("json.types", "true");
    }
    if batch.record_origin {
        push("record.origin", "true");
    }
    if let Some(program) = &batch.program {
        push("program", program);
    }
    if let Some(format) = batch.documents {
        push("documents", format.name());
    }
    if local.place.is_some() {
        push("layout", local.layout.as_deref().unwrap_or_default());
        push("time_zone", local.time_zone.as_deref().unwrap_or_default());
    }

    if !settings.numbers_workers() {
        return line;
    }

    let named = batch.common_attributes().filter(|(name, _)| SERVICE_NAMES.contains(name)).last();
    push("service", named.map_or(&*settings.topic, |(_, service)| service));
    with_worker(&line, 0)
}

/// Returns the service in `line`, if its output needs worker numbers.
pub(crate) fn service(line: &str) -> Option<String> {
    pairs(line).find(|(name, _)| name == "service").map(|(_, service)| service)
}

/// Returns the program that has named the writer's service, if it had no `name`.
pub fn program(line: &str) -> Option<String> {
    pairs(line).find(|(name, _)| name == "program").map(|(_, program)| program)
}

/// Returns the worker number in `line`, if its output needs one.
pub(crate) fn worker(line: &str) -> Option<u32> {
    line.split_once(WORKER_PREFIX)?.1.split('&').next()?.parse().ok()
}

/// Returns `line`, which this version has encoded, with another worker number.
pub(crate) fn with_worker(line: &str, worker: u32) -> String {
    let others = line.split_once(WORKER_PREFIX).map_or(line, |(others, _)| others);
    format!("{others}{WORKER_PREFIX}{worker}")
}

/// Returns `own` with the settings in `line`. Unknown names and invalid values are skipped.
pub(crate) fn apply(line: &str, own: &Settings) -> Settings {
    let mut settings = own.clone();
    clear_omitted(&mut settings.batch);
    for (name, value) in pairs(line) {
        let text = Some(value.clone()).filter(|value| !value.is_empty());
        match name.as_str() {
            "layout" => settings.local.layout = text,
            "time_zone" => settings.local.time_zone = text,
            _ => set(&mut settings.batch, &name, value),
        }
    }

    if own.target.scheme.makes_documents {
        // This output builds its documents when it sends, so the spool holds the text form.
        settings.batch.format = Format::Text;
    }

    settings.local.compiled_layout = None;
    settings.local.zone = Default::default();
    // The writer's zone may be missing on this host. If both name the same one, ours may come from
    // the language's runtime, which knows best what `local` means.
    if settings.local.compile().is_err() || settings.local.time_zone == own.local.time_zone {
        settings.local.zone = own.local.zone.clone();
    }
    let _warned_by_its_writer = settings.local.remove_foreign_layout();
    settings
}

/// Returns whether `line` belongs to a file or a standard stream, and so describes its lines.
pub(crate) fn is_of_local_output(line: &str) -> bool {
    line.contains("&layout=")
}

/// Returns the style of the writer's documents, if its output built them when it sent.
pub(crate) fn document_style(line: &str) -> Option<Style> {
    let mut batch = BatchSettings::default();
    clear_omitted(&mut batch);
    for (name, value) in pairs(line) {
        set(&mut batch, &name, value);
    }
    batch.documents.map(|_| batch.document_style())
}

/// Gives the settings that a line may omit the values that their absence stands for. Those are not
/// the defaults of the options.
fn clear_omitted(batch: &mut BatchSettings) {
    batch.resource.clear();
    batch.json_types = false;
    batch.record_origin = false;
    batch.program = None;
}

fn pairs(line: &str) -> impl Iterator<Item = (String, String)> {
    let encoded = line.split('&').filter_map(|pair| pair.split_once('='));
    encoded.filter_map(|(name, value)| decode(name).ok().zip(decode(value).ok()))
}

fn set(batch: &mut BatchSettings, name: &str, value: String) {
    match name {
        "format" => set_word::<Format>(&mut batch.format, &value),
        "timestamps" => set_word::<Timestamps>(&mut batch.timestamps, &value),
        "template" => set_word::<Template>(&mut batch.template, &value),
        "passthrough" => batch.passthrough = value == "true",
        "json.types" => batch.json_types = value == "true",
        "record.origin" => batch.record_origin = value == "true",
        "aliases" => batch.aliases = value == "true",
        "attributes" => batch.attributes = Some(value).filter(|value| !value.is_empty()),
        "program" => batch.program = Some(value),
        "documents" => batch.documents = Format::parse(&value, &Kind::Flag),
        _ => {
            if let Some(name) = name.strip_prefix("resource.") {
                batch.resource.push((name.to_owned(), value));
            }
        }
    }
}

fn set_word<T: Value>(setting: &mut T, word: &str) {
    if let Some(value) = T::parse(word, &Kind::Flag) {
        *setting = value;
    }
}

fn escape(text: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'&').add(b'=').add(b'+');

    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn settings(url: &str) -> Settings {
        Config::from_url(url).unwrap().settings().unwrap()
    }

    #[test]
    fn only_otlp_without_a_fixed_instance_id_has_worker_numbers() {
        let line = encode(&settings("otlp://h/t"));
        assert!(with_worker(&line, 12).ends_with("&worker=12"));
        for (url, expected) in [
            ("otlp://h/t", Some(0)),
            ("otlp://h/t?attributes=service.instance.id:a-{worker}", Some(0)),
            ("otlp://h/t?attributes=service.instance.id:a", None),
            ("http://h/t?attributes=worker:1", None),
        ] {
            assert_eq!(worker(&encode(&settings(url))), expected, "{url}");
        }
    }

    #[test]
    fn recovered_json_has_types_only_if_its_writer_had() {
        let typed = settings("stdout://?format=json");
        let strings = settings("stdout://?format=json&json.types=false");
        assert!(apply(&encode(&typed), &strings).sends_types());
        assert!(!apply(&encode(&strings), &typed).sends_types());
    }

    #[test]
    fn an_omitted_setting_is_off_whatever_its_default() {
        let line = "format=json&passthrough=false&aliases=true&timestamps=ms&template=none\
            &attributes=&documents=ecs";
        let batch = apply(line, &settings("kafka://b/t")).batch;
        assert!(batch.aliases && !batch.json_types && !batch.record_origin);
        assert_eq!((batch.common_attributes().count(), &batch.program), (0, &None));

        let style = document_style(line).unwrap();
        assert!(style.aliases && !style.json_types && !style.keeps_host);
    }

    #[test]
    fn golden_line_replaces_the_settings_of_the_reader() {
        let mut writer = settings("stdout://?layout={time:%H} {message}&attributes=version:2.0");
        writer.batch.resource.push(("a=b".to_owned(), "é&\n".to_owned()));
        let line = "format=text&passthrough=false&aliases=false&timestamps=ms&template=none\
            &attributes=version:2.0&resource.a%3Db=%C3%A9%26%0A&json.types=true\
            &layout={time:%25H}%20{message}&time_zone=";
        assert_eq!(encode(&writer), line);
        let reader = settings("stdout://?format=ecs&attributes=version:1.9&timestamps=ns");
        let applied = apply(&format!("{line}&later=1&format=later"), &reader);
        assert_eq!(encode(&applied), line);
        assert!(applied.local.compiled_layout.is_some());
    }
}
