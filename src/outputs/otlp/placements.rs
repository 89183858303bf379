//! Decides where each attribute goes in an OTLP request. The decision is cached for each
//! combination of attribute names and types.

use crate::outputs::otlp::{protobuf, relay};
use crate::primitives::names::{
    ADDED_END_NAME, FILE_NAME, INSTANCE_ID, PROCESS_ATTRIBUTES, is_reserved,
};
use crate::record::alias::{self, Known, Role};
use crate::record::json::UniqueNames;
use crate::record::shapes::Shapes;
use crate::record::value::Fields;

pub(super) const TRACE_FLAGS: &str = "trace_flags";
pub(super) const EVENT_NAME: &str = "event.name";

/// Where an attribute goes in an OTLP request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    Attribute,
    /// The attribute is not sent as an attribute, because its name is reserved for logdrive. If it
    /// holds fields that the sidecar received over OTLP, those fields are restored from it.
    Reserved,
    ScopeName,
    /// The attribute is `service.name`, `host.name` or `process.pid`, and goes into the OTLP
    /// resource. The number is its index in [`PROCESS_ATTRIBUTES`].
    Resource(usize),
    /// The attribute becomes the record's trace ID. An invalid or conflicting ID stays an
    /// attribute.
    TraceId,
    SpanId,
}

/// How to encode one attribute.
pub(super) struct Step {
    pub(super) placement: Placement,
    /// The key under which the attribute is sent. See [`protobuf::attribute_key`].
    pub(super) key: Vec<u8>,
    /// Whether the attribute is a well-known integer, such as `process.pid`. If its value is a
    /// string of digits, it is then sent as an integer.
    pub(super) is_integer: bool,
}

/// Describes how to encode a list of attributes as OTLP protobuf: where each one goes, and under
/// which key. It applies to every list with the same names and types.
#[derive(Default)]
pub(super) struct Placements {
    /// How to encode each attribute, in the order of the attributes.
    pub(super) steps: Vec<Step>,
    pub(super) naming: Naming,
    pub(super) has_id: bool,
    pub(super) has_instance: bool,
    pub(super) has_trace_flags: bool,
    pub(super) has_event_name: bool,
    /// Whether the first attribute is the path of a sidecar's file. An application's attribute
    /// `file` could have any number of values.
    pub(super) starts_with_file: bool,
}

/// Which attribute names are treated as aliases of OpenTelemetry's standard names, as `logger` is
/// for the scope name.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Naming {
    /// Every known alternative name for an OpenTelemetry field is recognized, such as `service` for
    /// `service.name`.
    #[default]
    AllAliases,
    /// Alternative names for OpenTelemetry fields are recognized, except `target`, `service` and
    /// `host`, which applications also use for other things.
    Unambiguous,
    /// Attribute names are not mapped to OpenTelemetry's standard names, because the sidecar
    /// received the record over OTLP.
    Relayed,
}

/// Caches the `Placements` for each combination of attribute names and types. An entry also
/// depends on the rules for renaming attributes ([`Naming`]), so each set of rules has its own
/// cache.
#[derive(Default)]
pub(super) struct PlacementCache([Shapes<Placements>; 3]);

impl PlacementCache {
    pub(super) fn get(&mut self, fields: Fields<'_>, naming: Naming) -> &Placements {
        self.0[naming as usize].get(&[fields], || Placements::new(fields, naming))
    }
}

impl Placements {
    #[cold]
    fn new(fields: Fields<'_>, naming: Naming) -> Self {
        let naming =
            if fields.get(relay::RECORD_NAME).is_some() { Naming::Relayed } else { naming };

        let mut names = UniqueNames::default();
        let mut meanings = vec![None; fields.count()];
        if naming != Naming::Relayed {
            meanings = alias::meanings(fields, naming == Naming::AllAliases);
            // These keys are taken, so an ordinary attribute of such a name gets a suffix.
            for name in PROCESS_ATTRIBUTES {
                names.number(name.as_bytes());
            }
        }

        let steps = fields.zip(meanings).map(|((given, _), known)| {
            let is_reserved = is_reserved(given);
            let placement = if is_reserved { Placement::Reserved } else { placement_of(known) };
            let renamed = known.map_or(given, |known| known.otel.as_bytes());
            let key = match placement {
                Placement::Attribute => protobuf::attribute_key(&mut names, renamed).into_owned(),
                Placement::TraceId | Placement::SpanId => {
                    protobuf::unique_key(&mut names, given).into()
                }
                Placement::Resource(_) => renamed.to_vec(),
                Placement::Reserved | Placement::ScopeName => Vec::new(),
            };
            Step {
                placement,
                key,
                is_integer: known.is_some_and(|known| known.role == Role::Integer),
            }
        });

        let has = |name| fields.get(name).is_some();
        let first_name = fields.pairs().next().map(|(name, _)| name);
        Self {
            steps: steps.collect(),
            naming,
            has_id: has(relay::ID_NAME),
            has_instance: has(INSTANCE_ID),
            has_trace_flags: has(TRACE_FLAGS),
            // A relayed record has the field that its client has set.
            has_event_name: has(EVENT_NAME) && naming != Naming::Relayed,
            starts_with_file: first_name == Some(FILE_NAME.as_bytes()) && has(ADDED_END_NAME),
        }
    }
}

fn placement_of(known: Option<&Known>) -> Placement {
    let Some(known) = known else { return Placement::Attribute };
    if let Some(index) = PROCESS_ATTRIBUTES.iter().position(|name| *name == known.otel) {
        return Placement::Resource(index);
    }

    match known.role {
        Role::Scope => Placement::ScopeName,
        Role::TraceId => Placement::TraceId,
        Role::SpanId => Placement::SpanId,
        _ => Placement::Attribute,
    }
}
