//! Encodes the attributes of a record or resource, sorted by the OTLP message that they belong to.

use crate::outputs::otlp::placements::{
    EVENT_NAME, Naming, Placement, PlacementCache, Placements, Step, TRACE_FLAGS,
};
use crate::outputs::otlp::protobuf::{self, Number};
use crate::outputs::otlp::relay;
use crate::primitives::names::{
    FILE_NAME, HOST_NAME, INSTANCE_ID, PROCESS_ATTRIBUTES, WORKER_PLACEHOLDER,
};
use crate::record::alias;
use crate::record::json::UniqueNames;
use crate::record::value::{Fields, Value};

/// The protobuf field number of `Resource.attributes`.
pub(super) const OF_RESOURCE: Number = 1;
/// The protobuf field number of `LogRecord.attributes`.
pub(super) const OF_RECORD: Number = 6;

/// The encoded protobuf fields that describe an OTLP resource or scope. `inner` holds those of the
/// `Resource` or `InstrumentationScope` message. `outer` holds those of the enclosing
/// `ResourceLogs` or `ScopeLogs` message, such as its schema URL.
#[derive(Default)]
pub(super) struct Group {
    pub(super) inner: Vec<u8>,
    pub(super) outer: Vec<u8>,
}

/// The attributes of one record or resource, encoded as protobuf and grouped by the OTLP message
/// that each belongs in. Consecutive records often have the same attributes, and then reuse this
/// encoding.
#[derive(Default)]
pub(super) struct Attributes {
    /// The stored attributes that were encoded, and the naming rules that applied.
    source: Vec<u8>,
    naming: Naming,
    /// The ordinary attributes in protobuf encoding, ready to be copied into an OTLP `LogRecord` or
    /// `Resource` message. It excludes those that OTLP puts elsewhere, such as the scope name.
    pub(super) encoded: Vec<u8>,
    /// The encoded `KeyValue` for each of `service.name`, `host.name` and `process.pid`
    /// ([`PROCESS_ATTRIBUTES`]), which always go into the OTLP resource. An entry is empty if that
    /// attribute is not set.
    pub(super) origin: [Vec<u8>; PROCESS_ATTRIBUTES.len()],
    /// The `host.name` of a resource, from which the default `service.instance.id` is made.
    pub(super) host: Vec<u8>,
    /// A resource's own `service.instance.id`, if it has the placeholder for the worker number. It
    /// is then not in `encoded`.
    pub(super) instance_pattern: Option<String>,
    /// The path of the file from which a sidecar has read the record, or else empty.
    pub(super) file: Vec<u8>,
    /// Whether the attributes include `service.instance.id`.
    pub(super) has_instance: bool,
    pub(super) resource: Group,
    pub(super) scope: Group,
    pub(super) trace_id: Option<[u8; 16]>,
    pub(super) span_id: Option<[u8; 8]>,
    pub(super) is_relayed: bool,
    pub(super) has_id: bool,
    /// Whether the OTLP body that the sidecar originally received takes the place of the record's
    /// message. That body is already encoded with the attributes. If the received record had no
    /// body, none is sent.
    pub(super) replaces_body: bool,
}

impl Attributes {
    #[inline]
    pub(super) fn is_of(&self, fields: Fields<'_>, naming: Naming) -> bool {
        self.naming == naming && self.source == fields.as_bytes()
    }

    /// Whether a record with these attributes overrides part of its OTLP resource, for example
    /// because one of the attributes is `service.name`.
    pub(super) fn affects_resource(&self) -> bool {
        let Group { inner, outer } = &self.resource;
        self.has_instance || self.origin.iter().chain([inner, outer]).any(|bytes| !bytes.is_empty())
    }

    /// Encodes the attributes `fields`, replacing the previous contents of `self`. `field` is the
    /// protobuf field number to write them under: `OF_RECORD` or `OF_RESOURCE`.
    pub(super) fn encode(
        &mut self,
        placement_cache: &mut PlacementCache,
        fields: Fields<'_>,
        naming: Naming,
        field: Number,
    ) {
        fields.as_bytes().clone_into(&mut self.source);
        self.naming = naming;
        self.clear();

        let placements = placement_cache.get(fields, naming);
        self.is_relayed = placements.naming == Naming::Relayed;
        self.has_id = placements.has_id;
        self.has_instance = placements.has_instance;

        for ((name, mut value), Step { placement, key, is_integer }) in
            fields.zip(&placements.steps)
        {
            if *is_integer && let Some(number) = alias::integer(value) {
                value = Value::Signed(number);
            }
            let is_mistyped = *is_integer && !matches!(value, Value::Signed(_));
            match (*placement, value) {
                (Placement::Reserved, _) if self.is_relayed => self.encode_relayed(name, value),
                (Placement::Reserved, _) => {}
                (Placement::ScopeName, Value::String(name)) => {
                    protobuf::put_bytes(&mut self.scope.inner, 1, &protobuf::utf8(name));
                }
                (Placement::Resource(at), _) if !is_mistyped || field == OF_RESOURCE => {
                    protobuf::put_pair(&mut self.origin[at], 1, key, value);
                    if let (HOST_NAME, Value::String(host)) = (PROCESS_ATTRIBUTES[at], value) {
                        self.host.extend_from_slice(host);
                    }
                }
                (Placement::Attribute, Value::String(id))
                    if field == OF_RESOURCE
                        && name == INSTANCE_ID.as_bytes()
                        && String::from_utf8_lossy(id).contains(WORKER_PLACEHOLDER) =>
                {
                    self.instance_pattern = Some(String::from_utf8_lossy(id).into_owned());
                }
                (Placement::TraceId, _) if take_id(&mut self.trace_id, value) => {}
                (Placement::SpanId, _) if take_id(&mut self.span_id, value) => {}
                _ => protobuf::put_pair(&mut self.encoded, field, key, value),
            }
        }

        if field == OF_RECORD {
            self.copy_to_record_fields(fields, placements);
        }
    }

    fn clear(&mut self) {
        self.encoded.clear();
        self.host.clear();
        self.file.clear();
        self.instance_pattern = None;
        for pair in &mut self.origin {
            pair.clear();
        }
        for group in [&mut self.resource, &mut self.scope] {
            group.inner.clear();
            group.outer.clear();
        }
        self.trace_id = None;
        self.span_id = None;
        self.replaces_body = false;
    }

    /// Handles the attributes that also fill a field. They stay attributes, because some stores
    /// ignore those fields.
    #[inline]
    fn copy_to_record_fields(&mut self, fields: Fields<'_>, placements: &Placements) {
        if placements.has_trace_flags
            && self.trace_id.is_some()
            && let Some(flags) = fields.get(TRACE_FLAGS).and_then(trace_flags)
        {
            protobuf::put_fixed32(&mut self.encoded, 8, flags.into());
        }

        if placements.has_event_name
            && let Some(Value::String(name)) = fields.get(EVENT_NAME)
        {
            protobuf::put_bytes(&mut self.encoded, 12, &protobuf::utf8(name));
        }

        if placements.starts_with_file
            && let Some(Value::String(path)) = fields.get(FILE_NAME)
        {
            self.file.extend_from_slice(path);
        }
    }

    fn encode_relayed(&mut self, name: &[u8], value: Value<'_>) {
        let (Value::Map(members) | Value::Array(members)) = value else { return };
        match str::from_utf8(name).unwrap_or_default() {
            relay::RECORD_NAME => relay::put_fields(&mut self.encoded, relay::LOG_RECORD, members),
            relay::RESOURCE_NAME => {
                relay::put_fields(&mut self.resource.inner, relay::RESOURCE, members);
                relay::put_fields(&mut self.resource.outer, relay::RESOURCE_LOGS, members);
            }
            relay::SCOPE_NAME => {
                relay::put_fields(&mut self.scope.inner, relay::SCOPE, members);
                relay::put_fields(&mut self.scope.outer, relay::SCOPE_LOGS, members);
            }
            relay::SCOPE_ATTRIBUTES_NAME => {
                let mut names = UniqueNames::default();
                for (name, value) in members {
                    let key = protobuf::attribute_key(&mut names, name);
                    protobuf::put_pair(&mut self.scope.inner, 3, &key, value);
                }
            }
            relay::BODY_NAME => {
                for (_, body) in members {
                    protobuf::put_value(&mut self.encoded, 5, body);
                }
                self.replaces_body = true;
            }
            _ => {}
        }
    }
}

/// Parses the W3C trace flags: two hexadecimal digits or an integer.
fn trace_flags(value: Value<'_>) -> Option<u8> {
    match value {
        Value::String(digits @ [_, _]) => relay::parse_hex(digits)?.try_into().ok(),
        _ => alias::integer(value)?.try_into().ok(),
    }
}

/// Parses `value` as a trace or span ID, and stores it in `slot` if that is `None`. Returns false
/// if `value` is not a valid ID, or if `slot` already holds a different one.
fn take_id<const N: usize>(slot: &mut Option<[u8; N]>, value: Value<'_>) -> bool {
    let id = match value {
        Value::Bytes(bytes) => bytes.try_into().ok(),
        // Zipkin and Jaeger also have 64-bit trace ids, which OpenTelemetry pads on the left.
        Value::String(digits) if digits.len() == 2 * N || digits.len() == 16 => {
            relay::parse_hex(digits).and_then(|id| id.to_be_bytes().last_chunk().copied())
        }
        _ => None,
    };
    id.is_some_and(|id| id != [0; N] && *slot.get_or_insert(id) == id)
}
