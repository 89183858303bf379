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

/// The key and encoding with which one attribute is written to a JSON document.
#[derive(Debug)]
pub(super) enum Step {
    Skip,
    Value(EncodedKey),
    /// Writes the value as a JSON string, because the document format, such as ECS, defines the
    /// field as a string. The variant holds the field's JSON key.
    String(EncodedKey),
    /// Writes a binary trace or span ID as a hexadecimal string under this key.
    Hexadecimal(EncodedKey),
    /// Writes a field that the schema defines as an integer, such as `process.pid`. An integer
    /// value is written under the first key. Any other value is written under the second, such as
    /// `_process.pid`, so that it cannot conflict with the field's type.
    Integer(EncodedKey, EncodedKey),
    /// Writes an exception's type (0), message (1) or stack trace (2) into the nested JSON object
    /// that groups them. The number is an index into [`EXCEPTION`].
    Exception(usize),
}

/// The cached JSON keys and encodings for a record's attributes. Records with the same attribute
/// names and types share one `KeyTable`. It has one `Step` for each attribute, followed by one for
/// each resource attribute.
#[derive(Debug, Default)]
pub(super) struct KeyTable {
    pub(super) steps: Vec<Step>,
    /// Whether a map attribute collides with a built-in object of the document format. For example,
    /// a map called `host` collides with the object that holds `host.name`. The caller must then
    /// flatten such maps into dotted names and get the table for the result.
    pub(super) has_overlap: bool,
    /// The resource attributes of a recent record, in binary encoding. `resource_json` caches their
    /// JSON, which is reused for records with the same resource.
    pub(super) resource: Vec<u8>,
    pub(super) resource_json: Vec<u8>,
}

/// The three lists of fields whose names and types determine a `KeyTable`. The first has the
/// record's attributes and the second its resource attributes. The third has the members of the
/// message if that is a JSON object and the `passthrough` option is set, and is otherwise empty.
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
        for piece in &self.pieces {
            out.extend_from_slice(piece);
        }
        out.truncate(end);
    }
}

impl KeyTable {
    #[cold]
    pub(super) fn new(style: Style, [fields, resource, taken]: Shape<'_>) -> Self {
        let schema = style.schema;
        let own_count = fields.count();
        let overlaps =
            |(name, value): (_, Value<'_>)| value.kind() == Kind::Map && schema.is_object(name);
        let has_overlap =
            fields.chain(resource).chain(taken).any(overlaps) && schema != Schema::Plain;

        let meanings = [alias::meanings(fields, style.aliases), alias::meanings(resource, true)];
        let present: HashSet<_> = taken.map(|(name, _)| name).collect();
        let parents: HashSet<_> = taken.map(|(name, _)| root(name)).collect();
        let mut steps = Vec::new();
        let mut used = HashSet::new();
        let mut keys = Vec::from_iter(taken.map(Key::new));

        let attributes = fields.chain(resource).zip(meanings.concat());
        for (index, ((given, value), known)) in attributes.enumerate() {
            let (mut name, mut step) = field(style, known, given, value.kind());
            let is_map = value.kind() == Kind::Map;
            let is_repeated = !used.insert(name.clone());

            let is_of_resource = index >= own_count;
            let is_overridden = is_of_resource
                && match schema {
                    Schema::Plain => {
                        fields.pairs().any(|(own, _)| overrides(own, given, style.keeps_host))
                    }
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
        set_keys(&mut steps, &keys[taken.count()..]);

        Self { steps, has_overlap, ..Self::default() }
    }
}

/// Gives `steps` their final `keys`, in order. A skipped attribute has none, and an integer two.
fn set_keys(steps: &mut [Step], keys: &[Key]) {
    let mut keys = keys.iter();
    let mut next = || keys.next().map(|key| EncodedKey::new(&key.name)).unwrap_or_default();

    for step in steps {
        match step {
            Step::Skip => {}
            Step::Exception(_) => {
                // `write_exception` makes its own keys.
                next();
            }
            Step::Value(key) | Step::String(key) | Step::Hexadecimal(key) => *key = next(),
            Step::Integer(key, other) => {
                *key = next();
                *other = next();
            }
        }
    }
}

/// Returns the JSON field name and the encoding for the attribute named `given`, ignoring conflicts
/// with other attributes. `known` is set if it is a standard attribute, such as the trace ID.
///
/// The returned `Step` holds empty JSON keys. The caller sets them after resolving name conflicts.
fn field(style: Style, known: Option<&Known>, given: &[u8], kind: Kind) -> (String, Step) {
    let schema = style.schema;
    let unset = EncodedKey::default;
    let is_binary_id = kind == Kind::Bytes
        && known.is_some_and(|it| matches!(it.role, Role::TraceId | Role::SpanId));

    if schema == Schema::Plain {
        let name = String::from_utf8_lossy(given).into_owned();
        let is_fixed = schema.fixed().any(|fixed| fixed == name);
        let step = if !style.json_types {
            Step::String(unset())
        } else if is_binary_id {
            Step::Hexadecimal(unset())
        } else {
            Step::Value(unset())
        };
        return (if is_fixed { escaped(&name) } else { name }, step);
    }

    let name = keys::path(given);
    let exception = schema.names().exception;
    if let Some(index) = EXCEPTION.iter().position(|attribute| *attribute == name) {
        return (exception[index].to_owned(), Step::Exception(index));
    }

    match known {
        Some(known) if is_binary_id => {
            (schema.name_of(known).to_owned(), Step::Hexadecimal(unset()))
        }
        Some(known) if known.role == Role::Integer => {
            (schema.name_of(known).to_owned(), Step::Integer(unset(), unset()))
        }
        Some(known) => (schema.name_of(known).to_owned(), Step::String(unset())),
        None if exception.contains(&name.as_str()) => (name, Step::String(unset())),
        None => {
            let is_metadata = name.starts_with('_')
                && METADATA.split(' ').any(|own| own.as_bytes() == root(given));
            let is_built_in =
                schema.scalars().any(|path| path == name) || schema.is_object(given) || is_metadata;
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
