//! The checked, typed settings that the stages are built from.
//!
//! Owns their grouping, and the values that depend on the scheme. The fields themselves come from
//! the option table.

use std::sync::Arc;
use std::time::Duration;

use crate::common::event::EventCallback;
use crate::config::accepted;
use crate::config::choices::Format;
use crate::config::headers::SecretSource;
use crate::config::option::OptionSpec;
use crate::config::table::BatchSettings;
use crate::config::table::ClientSettings;
use crate::config::table::FleetSettings;
use crate::config::table::OPTIONS;
use crate::config::table::RingSettings;
use crate::config::table::SaslSettings;
use crate::config::table::SessionSettings;
use crate::config::table::SpoolSettings;
use crate::config::table::StreamSettings;
use crate::config::table::TlsSettings;
use crate::config::table::TransportSettings;
use crate::config::table::{HttpSettings, LocalSettings, ProxySettings};
use crate::config::url;
use crate::outputs::Scheme;
use crate::outputs::session;
use crate::outputs::session::Connect;
use crate::outputs::session::Routing;
use crate::record::Severity;
use crate::record::json::{Schema, Style};
use crate::sys::standard_stream::StandardStream;
use crate::transport::host;
use crate::transport::local::{Place, Rotation};

/// Where batches go.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// What the hosts speak, and who of them may take a batch.
    pub scheme: &'static Scheme,
    /// Of that, who may take a batch, as programs read it.
    pub mode: TargetMode,
    /// Whether connections are encrypted: the scheme ends in `+tls`.
    pub tls: bool,
    /// Names or addresses (IPv6 without its brackets) with their ports, no two alike. A local
    /// output has none.
    pub hosts: Vec<(String, u16)>,
}

/// Who may take a batch.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetMode {
    /// One cluster; the hosts are bootstrap servers, each partition has a leader.
    Kafka,
    /// Independent receivers, any of which takes any batch.
    Receivers,
}

impl Target {
    /// Hosts that speak `scheme`.
    pub fn new(scheme: &'static Scheme, tls: bool, hosts: Vec<(String, u16)>) -> Self {
        let mode = match scheme.routing {
            Routing::Partitions => TargetMode::Kafka,
            Routing::AnyLane => TargetMode::Receivers,
        };
        Self { scheme, mode, tls, hosts }
    }

    /// The port of a host that names none.
    pub fn port(&self) -> u16 {
        self.scheme.port(self.tls)
    }
}

/// A configuration that has passed every check.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// Where to send to.
    pub target: Target,
    /// The Kafka topic.
    pub topic: String,
    /// What the application calls itself and how long it waits.
    pub client: ClientSettings,
    /// The per-thread rings.
    pub ring: RingSettings,
    /// Drain, encoding and compression.
    pub batch: BatchSettings,
    /// The stored batches.
    pub spool: SpoolSettings,
    /// The Kafka protocol.
    pub session: SessionSettings,
    /// Lanes, balance and rebinding.
    pub fleet: FleetSettings,
    /// Connections and names.
    pub transport: TransportSettings,
    /// Requests of HTTP outputs.
    pub http: HttpSettings,
    /// Files and standard streams.
    pub local: LocalSettings,
    /// The proxy.
    pub proxy: ProxySettings,
    /// Encryption.
    pub tls: TlsSettings,
    /// Who we are.
    pub sasl: SaslSettings,
    /// The options that outputs may read by their names, with their texts.
    pub by_name: Vec<(&'static str, String)>,
    /// Is told of events.
    pub on_event: Option<EventCallback>,
    /// Of a client with several destinations: the settings of each, the main one first.
    pub destinations: Vec<Arc<Settings>>,
    /// Set in the elements of `destinations`.
    pub role: Option<Role>,
}

/// The place of a destination among several.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Role {
    /// The client's `name`.
    pub client: String,
    /// `NAME` in `destination.NAME`, or `main`.
    pub name: String,
    /// The main destination has 0.
    pub index: usize,
    /// The number of destinations.
    pub count: usize,
    /// `None` if it follows the client's level.
    pub level: Option<Severity>,
}

impl Settings {
    /// The settings for a later pipeline of the same client, whose standard streams may differ.
    pub(crate) fn for_successor(self: &Arc<Self>) -> Arc<Self> {
        if self.local.stream.is_none() && self.destinations.is_empty() {
            return self.clone();
        }
        let mut settings = Self::clone(self);
        settings.local.stream = self.local.stream.map(|stream| stream.identify_again());
        settings.destinations.iter_mut().for_each(|it| *it = it.for_successor());
        settings.into()
    }

    /// The settings of each destination of a client, the main one first.
    pub(crate) fn each_destination(self: &Arc<Self>) -> &[Arc<Self>] {
        if self.destinations.is_empty() { std::slice::from_ref(self) } else { &self.destinations }
    }

    /// How many destinations the client of this destination has.
    pub(crate) fn destination_count(&self) -> usize {
        self.role.as_ref().map_or(1, |role| role.count)
    }

    /// Prefixes a message with the name of this destination, if the client has several.
    pub(crate) fn labelled(&self, message: &str) -> String {
        match &self.role {
            Some(role) => format!("destination {}: {message}", role.name),
            None => message.to_owned(),
        }
    }

    /// The lowest severity that is enabled whatever `level` is.
    pub fn level_floor(&self) -> Option<Severity> {
        self.destinations.iter().filter_map(|it| it.role.as_ref()?.level).min()
    }

    /// How long a batch may stay unacknowledged: as set, or the default of the scheme.
    pub fn acknowledgement_deadline(&self) -> Duration {
        let default = self.target.scheme.acknowledgement_deadline;
        self.session.acknowledgement_deadline.unwrap_or(default)
    }

    /// Whether any destination keeps the types of attributes.
    pub fn sends_types(&self) -> bool {
        self.target.scheme.makes_documents
            || matches!(self.batch.format, Format::Otel | Format::Ecs)
            || self.destinations.iter().any(|destination| destination.sends_types())
    }

    /// The standby hosts, in priority order.
    pub(crate) fn standby(&self) -> Vec<(String, u16)> {
        let port = self.target.hosts.first().map_or(self.target.port(), |(_, port)| *port);
        let hosts = self.transport.standby.iter().flat_map(|text| text.split(','));
        hosts.filter_map(|text| host::parse_host(text.trim(), port).ok()).collect()
    }

    /// Makes the sessions of a client.
    pub fn connect(&self) -> Connect {
        let session = &self.session;
        (self.target.scheme.connect)(session::Options {
            acknowledgement_deadline: self.acknowledgement_deadline(),
            request_bytes_max: self.batch.bytes_max as usize,
            client_id: session.client_id.clone(),
            acks: session.acks,
            request_timeout: session.request_timeout,
            host: host::own_name(),
            by_name: self.by_name.clone(),
            http: self.http.request.clone(),
        })
    }
}

impl ProxySettings {
    pub(crate) fn address(&self) -> Option<(String, u16)> {
        url::parse_proxy(self.url.as_deref()?)
    }

    /// The user name, and where the password is.
    pub(crate) fn login(&self) -> Option<(String, SecretSource)> {
        let file = self.password_file.clone().map(SecretSource::File);
        let variable = self.password_variable.clone().map(SecretSource::Variable);
        self.username.clone().zip(file.xor(variable))
    }
}

impl LocalSettings {
    /// Notes what a standard stream leads to now.
    pub(super) fn identify_stream(&mut self) {
        self.place = self.place.take().map(Place::resolved);
        let number = self.place.as_ref().and_then(Place::number);
        self.stream = number.map(|number| StandardStream::identify(number, self.is_stream_private));
    }

    pub(crate) fn rotation(&self) -> Rotation {
        Rotation {
            bytes: self.rotate_bytes,
            interval: self.rotate_interval,
            keep: self.rotate_keep,
            compresses: self.rotate_compress,
        }
    }
}

impl BatchSettings {
    /// The style of the documents, if the format is JSON.
    pub(crate) fn json_style(&self) -> Option<Style> {
        let schema = match self.format {
            Format::Text => return None,
            Format::Json => Schema::Plain,
            Format::Otel => Schema::Otel,
            Format::Ecs => Schema::Ecs,
        };
        let Self { aliases, passthrough, .. } = *self;
        Some(Style { schema, aliases, passthrough, needs_timestamp: false })
    }

    /// The names and values of the attributes that every record has.
    pub fn common_attributes(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        let resource = self.resource.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        self.attributes.iter().flat_map(|text| accepted::attributes(text)).chain(resource)
    }
}

/// The settings before a target is known.
#[derive(Clone, Debug, Default)]
pub(super) struct Groups {
    pub(super) stream: StreamSettings,
    pub(super) client: ClientSettings,
    pub(super) ring: RingSettings,
    pub(super) batch: BatchSettings,
    pub(super) spool: SpoolSettings,
    pub(super) session: SessionSettings,
    pub(super) fleet: FleetSettings,
    pub(super) transport: TransportSettings,
    pub(super) http: HttpSettings,
    pub(super) local: LocalSettings,
    pub(super) proxy: ProxySettings,
    pub(super) tls: TlsSettings,
    pub(super) sasl: SaslSettings,
    pub(super) on_event: Option<EventCallback>,
}

impl Groups {
    /// The settings, if there is a topic; every URL brings one.
    pub(super) fn with_target(self, target: Target) -> Option<Settings> {
        let by_name = |spec: &OptionSpec| Some((spec.name, (spec.by_name)(&self)?.to_owned()));
        let by_name = OPTIONS.iter().filter_map(by_name).collect();
        let Self { stream, client, ring, batch, spool, session, fleet, .. } = self;
        let Self { transport, http, local, proxy, tls, sasl, on_event, .. } = self;
        let topic = stream.topic?;
        let (mut client, mut batch) = (client, batch);
        client.level = client.directives.default_level().unwrap_or(client.level);
        batch.codec = batch.compression.codec();
        if target.scheme.makes_documents {
            // Its output makes the objects.
            batch.format = Format::Text;
        }
        Some(Settings {
            target,
            topic,
            client,
            ring,
            batch,
            spool,
            session,
            fleet,
            transport,
            http,
            local,
            proxy,
            tls,
            sasl,
            by_name,
            on_event,
            destinations: Vec::new(),
            role: None,
        })
    }
}
