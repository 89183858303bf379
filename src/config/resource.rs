//! The attributes that every record gets besides those of the `attributes` option.

use crate::config::behaviour::KnownOrigin;
use crate::config::choices::Format;
use crate::config::option::IsSet;
use crate::config::settings::Settings;
use crate::config::table::{BatchSettings, Groups};
use crate::config::target::Target;
use crate::config::{Config, accepted, entry_point, otel};
use crate::outputs::options::SyslogFormat;
use crate::outputs::syslog::SYSLOG;
use crate::outputs::transport::host;
use crate::primitives::names::{HOST_NAME, SERVICE_NAME};
use crate::record::alias::FullNames;

/// Why [`try_add`] fails.
pub(super) const OVER_LIMITS: &str = "it exceeds the limits of the `attributes` option";

/// Returns the name and value of the client-wide attribute `name`, or else of its alias, such as
/// `host` for `host.name`.
pub(super) fn find<'a>(batch: &'a BatchSettings, name: &str) -> Option<(&'a str, &'a str)> {
    let named = |name: &str| batch.common_attributes().find(|(own, _)| *own == name);
    named(name).or_else(|| named(name.strip_suffix(".name")?))
}

/// Adds a client-wide attribute, and returns whether it fits.
pub(super) fn try_add(batch: &mut BatchSettings, name: &str, value: &str) -> bool {
    let fits = accepted::are_attributes(batch.common_attributes().chain([(name, value)]));
    if fits {
        batch.resource.push((name.to_owned(), value.to_owned()));
    }
    fits
}

/// Returns how much of the origin the records of `config` get.
pub(super) fn origin(config: &Config, target: &Target) -> KnownOrigin {
    let Groups { client, batch, local, session, .. } = &config.groups;
    let known = client.behaviour.known_origin;
    let IsSet(is_set) = batch.is_record_origin_set;

    let is_rfc3164 = *target.scheme == SYSLOG && session.syslog_format.0 == SyslogFormat::Rfc3164;

    let is_wanted = match (&local.place, batch.format) {
        // Its header has the origin, and attributes would change the message.
        (None, _) if is_rfc3164 => is_set,
        (None, _) => true,
        // An inherited option would clutter the console beside a server.
        (Some(_), Format::Text) => config.sources.contains_key("record.origin"),
        // The documents of `run` are usually for a collector.
        (Some(_), Format::Json | Format::Otel | Format::Ecs) => {
            is_set || client.behaviour.reads_pipes
        }
    };
    match known {
        _ if !is_wanted || !batch.record_origin => KnownOrigin::Nothing,
        KnownOrigin::Nothing | KnownOrigin::Host if is_set => KnownOrigin::Name,
        _ => known,
    }
}

/// Adds the attributes of `origin` and of OpenTelemetry's variables, and warns of those that do not
/// fit. `name` is the client's, if it has one. `topic` is the one that was given, if any.
pub(super) fn add_origin(
    settings: &mut Settings,
    origin: KnownOrigin,
    name: Option<&str>,
    topic: Option<&str>,
    of_variables: &[(String, String)],
) {
    // These come first, so that long variables cannot displace them.
    add_service_and_host(settings, origin, name, topic, of_variables);

    for (name, value) in of_variables {
        otel::add_attribute(&mut settings.batch, &mut settings.client, name, value);
    }
}

fn add_service_and_host(
    settings: &mut Settings,
    origin: KnownOrigin,
    name: Option<&str>,
    topic: Option<&str>,
    of_variables: &[(String, String)],
) {
    // It is set if the `name` is only the default of `run`.
    let program_of_run = settings.batch.program.take();
    let name = name.filter(|_| program_of_run.is_none());
    let renames_aliases = settings.full_names() == FullNames::Instead;
    let Settings { batch, client, target, .. } = settings;

    batch.record_origin = origin != KnownOrigin::Nothing;
    if !batch.record_origin {
        return;
    }
    if origin == KnownOrigin::Program && name.is_none() {
        batch.program = program_of_run.or_else(|| entry_point::name(entry_point::own()?));
    }

    // OTLP sends the topic as the service, and the user's choice is better than a file name.
    let is_topic_service = target.scheme.is_open_telemetry() && topic.is_some();
    let program = batch.program.clone().filter(|_| !is_topic_service);
    let own_host = client.behaviour.reported_host.clone().or_else(host::own_name);

    let variable = |wanted: &str| {
        of_variables.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    };
    let name = name.filter(|_| origin.has_service());
    let service = name.or(variable(SERVICE_NAME)).or(program.as_deref());
    let host = variable(HOST_NAME).or(own_host.as_deref());

    for (name, default) in [(SERVICE_NAME, service), (HOST_NAME, host)] {
        let given = find(batch, name);
        if given.is_some_and(|(own, _)| own == name || renames_aliases) {
            continue;
        }

        // The value of an alias is repeated, so that consumers need to know only one name.
        let value = given.map(|(_, value)| value).or(default).map(str::to_owned);
        if value.is_some_and(|value| !try_add(batch, name, &value)) {
            client
                .config_warnings
                .push(format!("record.origin cannot add `{name}`: {OVER_LIMITS}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::writer_settings;

    fn settings(url: &str, variables: &[(&str, &str)]) -> Settings {
        let mut config = Config::from_url(url).unwrap();
        config.groups.client.behaviour.reported_host = Some("web1".to_owned());
        config.load_environment(variables.iter().copied()).unwrap();
        config.settings().unwrap()
    }

    fn attributes(settings: &Settings) -> String {
        let pairs = settings.batch.common_attributes();
        Vec::from_iter(pairs.map(|(name, value)| format!("{name}={value}"))).join(" ")
    }

    #[test]
    fn the_origin_yields_to_the_attributes_option() {
        for (options, expected) in [
            ("format=text", "service.name=shop host.name=web1"),
            ("attributes=host.name:a", "host.name=a service.name=shop"),
            ("attributes=service:a", "service=a service.name=a host.name=web1"),
            ("attributes=service:a&format=ecs", "service=a host.name=web1"),
        ] {
            let url = format!("kafka://b/t?name=shop&{options}");
            assert_eq!(attributes(&settings(&url, &[])), expected, "{options}");
        }
    }

    #[test]
    fn only_records_for_a_server_have_an_origin_by_default() {
        let origin = "service.name=shop host.name=web1";
        for (url, expected) in [
            ("kafka://b/t?name=shop", origin),
            ("kafka://b/t?name=shop&record.origin=false", ""),
            ("syslog://h/t?name=shop", origin),
            ("syslog://h/t?name=shop&syslog.format=rfc3164", ""),
            ("syslog://h/t?name=shop&syslog.format=rfc3164&record.origin=true", origin),
            ("stdout://?name=shop", ""),
            ("stdout://?name=shop&format=json", ""),
            ("stdout://?name=shop&format=json&record.origin=true", origin),
            ("stdout://?name=shop&destination.k=kafka://b/t", origin),
            ("kafka://b/t?name=shop&destination.o=stdout://?format=json", ""),
        ] {
            let client = settings(url, &[]);
            assert_eq!(attributes(client.all_destinations().last().unwrap()), expected, "{url}");
        }
    }

    #[test]
    fn the_origin_includes_the_resource_of_open_telemetry() {
        let variables = [
            ("OTEL_RESOURCE_ATTRIBUTES", "zone=eu,service.version=1.4"),
            ("OTEL_SERVICE_NAME", "cart"),
        ];
        let of_shop = "service.name=shop host.name=web1 service.version=1.4 zone=eu";
        for (url, expected) in [
            ("kafka://b/t?name=shop", of_shop),
            ("kafka://b/t?name=shop&format=ecs", of_shop),
            ("stdout://?name=shop&destination.k=kafka://b/t", of_shop),
            ("stdout://?name=shop&format=json&record.origin=true", of_shop),
            ("kafka://b/t", "service.name=cart host.name=web1 service.version=1.4 zone=eu"),
            (
                "kafka://b/t?name=shop&attributes=zone:us",
                "zone=us service.name=shop host.name=web1 service.version=1.4",
            ),
            ("kafka://b/t?name=shop&record.origin=false", ""),
            ("stdout://?name=shop&format=json", ""),
        ] {
            let client = settings(url, &variables);
            assert_eq!(attributes(client.all_destinations().last().unwrap()), expected, "{url}");
        }
    }

    #[test]
    fn a_long_resource_displaces_neither_the_origin_nor_the_environment() {
        // Alone, it would fit into the 512 bytes of the `attributes` option.
        let resource = format!("a={},deployment.environment=test", "x".repeat(470));
        let found = settings("kafka://b/t?name=shop", &[("OTEL_RESOURCE_ATTRIBUTES", &resource)]);

        assert_eq!(
            attributes(&found),
            "service.name=shop host.name=web1 deployment.environment=test"
        );
        let warnings = found.client.config_warnings;
        assert!(matches!(&warnings[..], [only] if only.contains("`a`")), "{warnings:?}");
    }

    #[test]
    fn local_passthrough_documents_get_no_host_or_process_id_by_default() {
        for (url, expected) in [
            ("stdout://?format=json&passthrough=true", false),
            ("stdout://?format=json&passthrough=true&json.types=true", true),
            ("stdout://?format=json", true),
            ("kafka://b/t?format=json&passthrough=true", true),
        ] {
            assert_eq!(settings(url, &[]).sends_types(), expected, "{url}");
        }
    }

    #[test]
    fn the_program_is_the_service_of_a_client_without_a_name() {
        let program = entry_point::name(entry_point::own().unwrap()).unwrap();
        let found = settings("kafka://b/t", &[]);
        assert_eq!(attributes(&found), format!("service.name={program} host.name=web1"));
        assert_eq!((found.client.name.as_str(), found.batch.program), ("default", Some(program)));
    }

    #[test]
    fn destinations_inherit_the_origin_unless_they_write_lines_of_text() {
        let url = "kafka://b/t?name=shop&record.origin=true&destination.k=kafka://c/t\
            &destination.console=stdout://&destination.own=stderr://?record.origin=true";
        let found = Vec::from_iter(settings(url, &[]).all_destinations().map(attributes));
        let origin = "service.name=shop host.name=web1";
        assert_eq!(found, [origin, origin, "", origin]);
    }

    #[test]
    fn an_attribute_that_cannot_be_added_causes_a_warning() {
        let url = format!("kafka://b/t?name=shop&attributes=a:{}", "x".repeat(490));
        let warnings = settings(&url, &[]).client.config_warnings;
        assert!(matches!(&warnings[..], [only] if only.ends_with(OVER_LIMITS)), "{warnings:?}");
    }

    #[test]
    fn recovered_records_have_the_origin_only_if_their_writer_had() {
        let with = settings("kafka://b/t", &[]);
        let without = settings("kafka://b/t?record.origin=false", &[]);
        assert_ne!(attributes(&with), attributes(&without));
        for (writer, reader) in [(&with, &without), (&without, &with)] {
            let applied = writer_settings::apply(&writer_settings::encode(writer), reader);
            assert_eq!(applied.batch, writer.batch);
        }
    }

    #[cfg(feature = "http")]
    #[test]
    fn the_name_is_the_service_of_an_otlp_client_that_has_no_other() {
        for (url, variable, expected) in [
            ("otlp://h?name=shop", "", "shop"),
            ("https://h/v1/logs?name=shop", "", "shop"),
            ("stdout://?name=shop&destination.o=otlp://h", "", "shop"),
            ("otlp://h?record.origin=false", "", "unknown_service"),
            ("otlp://h/logs", "", "logs"),
            ("otlp://h?name=shop", "cart", "cart"),
            ("otlp://h?name=shop&attributes=service:cart", "", "cart"),
            ("otlp://h/logs?name=shop", "", "shop"),
            ("otlp://h/logs?name=shop&record.origin=false", "", "logs"),
            ("otlp://h?name=shop&record.origin=false", "cart", "cart"),
        ] {
            let client = settings(url, &[("OTEL_SERVICE_NAME", variable)]);
            let otlp = client.all_destinations().last().unwrap();
            let service = find(&otlp.batch, SERVICE_NAME).map_or(&*otlp.topic, |(_, value)| value);
            assert_eq!(service, expected, "{url}");
        }
    }
}
