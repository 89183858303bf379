//! Identifies the call site that logged a record, for level directives, rate limits and volume
//! counts.

use crate::primitives::names::TEMPLATE_NAME;
use crate::record::alias;
use crate::record::directives::Origin;
use crate::record::json::last_word;
use crate::record::site::{self, Descriptor, SiteId};
use crate::record::value::Value;

/// The name of the attribute that holds a logger's name.
pub(crate) const LOGGER_NAME: &str = "logger";
/// The multiplier that mixes the bits of a hash: 2^64 divided by the golden ratio.
const HASH_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// Identifies the call site of a record, for level directives, rate limits and volume counts.
/// Unknown parts are empty or 0.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Label<'a> {
    pub(crate) origin: Origin<'a>,
    pub(crate) line: u32,
    pub(crate) template: &'a [u8],
}

impl<'a> Label<'a> {
    pub(crate) fn of_descriptor(descriptor: &Descriptor<'a>, module: &'a [u8]) -> Self {
        let origin = Origin { logger: b"", module, file: descriptor.location.file };
        Self { origin, line: descriptor.location.line, template: descriptor.format }
    }

    /// Identifies a record's call site from the attributes that bindings and framework adapters
    /// add, such as `logger` and `code.file.path`.
    pub(crate) fn of_attributes(attributes: impl Iterator<Item = (&'a [u8], Value<'a>)>) -> Self {
        let mut label = Self::default();
        for (name, value) in attributes {
            label.add_attribute(name, value);
        }
        label
    }

    #[inline(never)]
    fn add_attribute(&mut self, name: &[u8], value: Value<'a>) {
        match (name, value) {
            (b"code.line.number", _) => {
                self.line = alias::integer(value).and_then(|it| it.try_into().ok()).unwrap_or(0);
            }
            (b"code.file.path", Value::String(file)) => self.origin.file = file,
            (b"target", Value::String(module)) => self.origin.module = module,
            (_, Value::String(text)) if name == LOGGER_NAME.as_bytes() => self.origin.logger = text,
            (_, Value::String(text)) if name == TEMPLATE_NAME.as_bytes() => self.template = text,
            _ => {}
        }
    }

    /// The logger name, or else the module.
    pub(crate) fn name(&self) -> &'a [u8] {
        if self.origin.logger.is_empty() { self.origin.module } else { self.origin.logger }
    }

    pub(crate) fn has_location(&self) -> bool {
        !self.origin.file.is_empty() && self.line > 0
    }

    /// Returns whether a source location or a format string is known. Either identifies one call
    /// site, which a logger name alone does not.
    pub(crate) fn is_site(&self) -> bool {
        self.has_location() || !self.template.is_empty()
    }

    /// Returns a hash that identifies the call site. It covers the file and line if they are known,
    /// and otherwise the logger name and format string. The location is preferred because a call
    /// site can build its format string at run time.
    pub(crate) fn site_hash(&self) -> u64 {
        match self.has_location() {
            true => hash(self.line.into(), self.origin.file),
            false => hash(hash(0, self.name()), self.template),
        }
    }
}

impl Label<'static> {
    /// Returns the label of the call site whose descriptor is at `index` in the process-wide table,
    /// or an empty label if there is no such descriptor.
    pub(crate) fn of_index(index: u16) -> Self {
        site::REGISTERED.get(index).and_then(Self::of_encoded).unwrap_or_default()
    }

    pub(crate) fn of_id(id: SiteId) -> Self {
        Self::of_index(id.index())
    }

    fn of_encoded(bytes: &'static [u8]) -> Option<Self> {
        let mut encoded = site::Encoded::parse(bytes)?;
        while encoded.next_value().is_some() {}
        let module = site::take_string(&mut encoded.rest).unwrap_or_default();
        let origin = Origin { logger: b"", module, file: encoded.location.file };
        Some(Self { origin, line: encoded.location.line, template: encoded.format })
    }
}

/// Mixes `word` into a hash. The hashes only key bounded tables, so they need no secret.
#[inline(always)]
pub(crate) fn mix(seed: u64, word: u64) -> u64 {
    let product = u128::from(seed.rotate_left(26) ^ word ^ HASH_FACTOR) * u128::from(HASH_FACTOR);
    (product >> 64) as u64 ^ product as u64
}

/// Mixes `bytes` into a hash.
#[inline(never)]
pub(crate) fn hash(seed: u64, bytes: &[u8]) -> u64 {
    let words = bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
    mix(words.fold(mix(seed, bytes.len() as u64), mix), last_word(bytes))
}
