//! Decides how each attribute is written as JSON. The decision is made once per *shape*, which is
//! the sequence of a record's attribute names and types.

use std::collections::HashSet;

use crate::primitives::names::{is_reserved, overrides};
use crate::record::alias::{self, Known, Role};
use crate::record::json::keys::{self, Key};
use crate::record::json::schema::EXCEPTION;
use crate::record::json::{Schema, Style, write_string};
use crate::record::value::{Fields, Kind, Value};

/// The metadata field names that Elasticsearch and OpenSearch reserve.
const METADATA: &str = "_id _index _source _version _routing _type _seq_no _primary_term _ignored \
    _ignored_source _field_names _nested_path _doc_count _size _tier _tsid _feature _index_mode \
    _data_stream_timestamp _inference_fields _ts_routing_hash";

/// How one attribute is written.
#[derive(Debug)]
pub(super) enum Step {
    Skip,
    Value(EncodedKey),
    /// A built-in field of type string.
    String(EncodedKey),
    /// A trace or span ID whose bytes are written as a hexadecimal string under this key.
    Hexadecimal(EncodedKey),
    /// A built-in field of type integer. The first key is used for integers, and the second for any
    /// other value.
    Integer(EncodedKey, EncodedKey),
    /// A member of the exception object, by its index in [`EXCEPTION`].
    Exception(usize),
}

/// How to write the records that have the same attribute names and types: one step per attribute,
/// then one per resource attribute.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    /// Whether a map has the name of a built-in object, so that it must be flattened first.
    pub(super) has_overlap: bool,
    /// The encoded resource of a recent record, and its JSON members.
    pub(super) resource: Vec<u8>,
    pub(super) resource_json: Vec<u8>,
}

/// The field lists that determine a `Plan`: a record's attributes, its resource, and the members of
/// a JSON message that is passed through.
pub(super) type Shape<'a> = [Fields<'a>; 3];

/// A JSON key, already encoded as `,"name":`.
#[derive(Debug, Default)]
pub(super) struct EncodedKey {
    /// The encoded key, padded to 32-byte pieces because a fixed-size copy needs no `memcpy` call.
    pieces: Vec<[u8; 32]>,
    bytes: usize,
}

impl EncodedKey {
    fn new(name: &str) -> Self {
        let mut key = encode_key(name);
        let bytes = key.len();
        key.resize(bytes.next_multiple_of(32), 0);
        Self { pieces: key.as_chunks().0.to_vec(), bytes }
    }

    #[inline]
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let end = out.len() + self.bytes;
        self.pieces.iter().for_each(|piece| out.extend_from_slice(piece));
        out.truncate(end);
    }
}

impl Plan {
    #[cold]
    pub(super) fn new(style: Style, [fields, resource, taken]: Shape<'_>) -> Self {
        let (schema, own) = (style.schema, fields.count());
        let overlaps =
            |(name, value): (_, Value<'_>)| value.kind() == Kind::Map && schema.is_object(name);
        let has_overlap =
            fields.chain(resource).chain(taken).any(overlaps) && schema != Schema::Plain;
        let meanings = [alias::meanings(fields, style.aliases), alias::meanings(resource, true)];
        let present: HashSet<_> = taken.map(|(name, _)| name).collect();
        let parents: HashSet<_> = taken.map(|(name, _)| root(name)).collect();
        let (mut steps, mut used) = (Vec::new(), HashSet::new());
        let mut keys = Vec::from_iter(taken.map(Key::new));
        let attributes = fields.chain(resource).zip(meanings.concat());
        for (index, ((given, value), known)) in attributes.enumerate() {
            let (mut name, mut step) = field(schema, known, given, value.kind());
            let (is_map, is_repeated) = (value.kind() == Kind::Map, !used.insert(name.clone()));
            let is_overridden = index >= own
                && match schema {
                    Schema::Plain => fields.pairs().any(|(own, _)| overrides(own, given)),
                    Schema::Otel | Schema::Ecs => is_repeated,
                };
            let is_present = present.contains(given) || present.contains(name.as_bytes());
            if is_overridden || is_present || is_reserved(given) {
                step = Step::Skip;
            } else if matches!(step, Step::Exception(_)) && (is_repeated || !taken.is_empty()) {
                step = Step::String(EncodedKey::default());
            } else if parents.contains(name.as_bytes()) {
                name = escaped(&name);
            }
            match step {
                Step::Skip => {}
                Step::Integer(..) => {
                    keys.extend([name.clone(), escaped(&name)].map(|name| Key { name, is_map }));
                }
                _ => keys.push(Key { name, is_map }),
            }
            steps.push(step);
        }
        match schema {
            Schema::Plain => keys::number_duplicates(&mut keys),
            Schema::Otel | Schema::Ecs => {
                keys::separate(&mut keys, &Vec::from_iter(schema.scalars()));
            }
        }
        let mut keys = keys.iter().skip(taken.count());
        let mut next = || keys.next().map(|key| EncodedKey::new(&key.name)).unwrap_or_default();
        for step in &mut steps {
            match step {
                Step::Skip => {}
                Step::Exception(_) => drop(next()),
                Step::Value(key) | Step::String(key) | Step::Hexadecimal(key) => *key = next(),
                Step::Integer(key, other) => (*key, *other) = (next(), next()),
            }
        }
        Self { steps, has_overlap, ..Self::default() }
    }
}

/// Returns the JSON field name and the `Step` for one attribute, ignoring conflicts with other
/// attributes. The step's keys are left empty.
fn field(schema: Schema, known: Option<&Known>, given: &[u8], kind: Kind) -> (String, Step) {
    let unset = EncodedKey::default;
    if schema == Schema::Plain {
        let name = String::from_utf8_lossy(given).into_owned();
        let is_fixed = schema.fixed().any(|fixed| fixed == name);
        return (if is_fixed { escaped(&name) } else { name }, Step::String(unset()));
    }
    let (name, exception) = (keys::path(given), schema.names().exception);
    if let Some(index) = EXCEPTION.iter().position(|attribute| *attribute == name) {
        return (exception[index].to_owned(), Step::Exception(index));
    }
    match known {
        Some(known)
            if matches!((known.role, kind), (Role::TraceId | Role::SpanId, Kind::Bytes)) =>
        {
            (schema.name_of(known).to_owned(), Step::Hexadecimal(unset()))
        }
        Some(known) if known.role == Role::Integer => {
            (schema.name_of(known).to_owned(), Step::Integer(unset(), unset()))
        }
        Some(known) => (schema.name_of(known).to_owned(), Step::String(unset())),
        None if exception.contains(&name.as_str()) => (name, Step::String(unset())),
        None => {
            let is_built_in = schema.scalars().any(|path| path == name)
                || schema.is_object(given)
                || name.starts_with('_')
                    && METADATA.split(' ').any(|own| own.as_bytes() == root(given));
            (if is_built_in { escaped(&name) } else { name }, Step::Value(unset()))
        }
    }
}

fn escaped(name: &str) -> String {
    format!("_{name}")
}

fn root(name: &[u8]) -> &[u8] {
    name.split(|byte| *byte == b'.').next().unwrap_or(name)
}

pub(super) fn encode_key(name: &str) -> Vec<u8> {
    let mut key = vec![b','];
    write_string(&mut key, name.as_bytes());
    key.push(b':');
    key
}
