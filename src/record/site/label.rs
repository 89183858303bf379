//! Identifies the call site that logged a record, for level directives, rate limits and volume
//! counts.

use crate::primitives::names::TEMPLATE_NAME;
use crate::record::alias;
use crate::record::argument::Argument;
use crate::record::directives::Origin;
use crate::record::json::last_word;
use crate::record::site::composed::{COMPOSED_DIALECT, TEXT_DIALECT};
use crate::record::site::{self, Descriptor, Kind, SiteId, Values, captions};
use crate::record::tag::{SiteTag, TEXT_BYTES_MAX};
use crate::record::value::Value;
use crate::sys::memory::intern::Interner;

/// The name of the attribute that holds a logger's name.
pub(crate) const LOGGER_NAME: &str = "logger";
/// Takes the place of the template in calls that have neither a location nor a constant template.
/// Reports show those of one logger as one site.
const ANY_MESSAGE: &[u8] = b"(any message)";
/// The multiplier that mixes the bits of a hash: 2^64 divided by the golden ratio.
const HASH_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// The names of the loggers that the application has created, in at most 64 KiB.
static LOGGERS: Interner<2048> = Interner::new();

/// Remembers that the process has a logger with this name, if there is room.
pub(crate) fn declare_logger(name: &[u8]) {
    LOGGERS.intern(name);
}

/// Iterates over the process's named loggers, and its registered and tagged call sites.
pub(crate) fn all_known() -> impl Iterator<Item = Label<'static>> {
    let names = LOGGERS.indexes().filter_map(|index| LOGGERS.get(index));
    let loggers = names.map(|logger| Label::of_origin(Origin { logger, ..Origin::default() }));
    loggers.chain(site::REGISTERED.indexes().map(Label::of_index)).chain(SiteTag::labels())
}

/// Calls `visit` with each named string and integer among the `values` of the descriptor `id`.
pub(crate) fn visit_attributes(
    id: SiteId,
    values: impl Values,
    visit: &mut dyn FnMut(&[u8], Value<'_>),
) {
    let Some(mut encoded) = id.encoded().and_then(site::Encoded::parse) else { return };

    let declared = std::iter::from_fn(|| encoded.next_value());
    for (at, ((kind, name), word)) in declared.zip(values.words()).enumerate() {
        if kind == Kind::Text as u8 {
            visit(name, Value::String(values.bytes(at).unwrap_or_default()));
        } else if kind == Kind::Signed as u8 {
            visit(name, Value::Signed(word.cast_signed()));
        } else if kind == Kind::Unsigned as u8 {
            visit(name, Value::Unsigned(word));
        }
    }
}

/// Identifies the call site of a record, for level directives, rate limits and volume counts.
/// Unknown parts are empty or 0.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Label<'a> {
    pub(crate) origin: Origin<'a>,
    pub(crate) line: u32,
    /// Tells sites apart, but may hold any data. Reports must use [`Label::texts`].
    pub(crate) template: &'a [u8],
    pub(crate) source: Source,
}

/// Where the texts of a label come from, which decides whether reports may show them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Source {
    /// The program's code.
    Constant,
    /// A call, which may have built its template at run time.
    #[default]
    Call,
    /// A record's attributes, where `template` and `target` may be the application's own data.
    Attributes,
}

impl<'a> Label<'a> {
    pub(crate) fn of_origin(origin: Origin<'a>) -> Self {
        Self { origin, ..Self::default() }
    }

    pub(crate) fn of_call(origin: Origin<'a>, line: u32, template: &'a [u8]) -> Self {
        Self { origin, line, template, source: Source::Call }
    }

    /// Declares that the template holds no run-time text.
    pub(crate) fn constant(self) -> Self {
        Self { source: Source::Constant, ..self }
    }

    fn of_registered(index: u16, origin: Origin<'a>, encoded: &site::Encoded<'a>) -> Self {
        let label = Self::of_call(origin, encoded.location.line, encoded.format);
        if captions::is_constant(index) { label.constant() } else { label }
    }

    pub(crate) fn of_descriptor(descriptor: &Descriptor<'a>, module: &'a [u8]) -> Self {
        let origin = Origin { logger: b"", module, file: descriptor.location.file };
        Self::of_call(origin, descriptor.location.line, descriptor.format)
    }

    /// Returns the label of another framework's event, whose logger name is one of its `values`.
    pub(crate) fn of_described_event(descriptor: &Descriptor<'a>, values: &[Argument<'a>]) -> Self {
        let mut label = Self::of_descriptor(descriptor, b"");
        for (name, value) in descriptor.names.iter().zip(values) {
            if let (&LOGGER_NAME, Argument::Text(logger)) = (name, value) {
                label.origin.logger = logger;
            }
        }
        label.or_any_message()
    }

    /// Like [`Label::of_described_event`], for the registered descriptor `id`. `text_at` returns
    /// the string at an index of the event's values.
    pub(crate) fn of_event(id: SiteId, text_at: impl Fn(usize) -> Option<&'a [u8]>) -> Self {
        let Some(mut encoded) = id.encoded().and_then(site::Encoded::parse) else {
            return Self::default();
        };

        let mut origin = Origin { logger: b"", module: b"", file: encoded.location.file };
        for (at, (kind, name)) in std::iter::from_fn(|| encoded.next_value()).enumerate() {
            if kind == Kind::Text as u8 && name == LOGGER_NAME.as_bytes() {
                origin.logger = text_at(at).unwrap_or_default();
            }
        }

        if encoded.dialect != COMPOSED_DIALECT {
            return Self::of_registered(id.index(), origin, &encoded).or_any_message();
        }
        if origin.logger.is_empty() {
            origin.logger = site::take_string(&mut encoded.rest).unwrap_or_default();
        }
        Self::of_registered(id.index(), origin, &encoded)
    }

    fn or_any_message(self) -> Self {
        if self.is_site() { self } else { Self { template: ANY_MESSAGE, ..self } }
    }

    /// Identifies a record's call site from the attributes that bindings and framework adapters
    /// add, such as `logger` and `code.file.path`.
    pub(crate) fn of_attributes(attributes: impl Iterator<Item = (&'a [u8], Value<'a>)>) -> Self {
        let mut label = Self { source: Source::Attributes, ..Self::default() };
        for (name, value) in attributes {
            label.add_attribute(name, value);
        }
        label
    }

    // Not inlined, so that the instances of the generic `of_attributes` share one copy.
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

    /// Returns the name, the path and the template as reports show them: shortened, and without
    /// run-time text. The end of a path says more than its start.
    pub(crate) fn texts(&self) -> [&'a [u8]; 3] {
        let start = |text: &'a [u8]| &text[..text.len().min(TEXT_BYTES_MAX)];
        let file = &self.origin.file[self.origin.file.len().saturating_sub(TEXT_BYTES_MAX)..];
        let name = match self.source {
            Source::Constant | Source::Call => self.name(),
            Source::Attributes => self.origin.logger,
        };
        [start(name), file, start(self.shown_template())]
    }

    fn shown_template(&self) -> &'a [u8] {
        if self.source == Source::Constant || self.template.is_empty() {
            self.template
        } else if self.has_location() {
            b""
        } else {
            captions::get(self.site_hash()).unwrap_or(ANY_MESSAGE)
        }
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
        if self.has_location() {
            hash(self.line.into(), self.origin.file)
        } else {
            hash(hash(0, self.name()), self.template)
        }
    }
}

impl Label<'static> {
    /// Returns the label of the call site whose descriptor is at `index` in the process-wide table,
    /// or an empty label if there is no such descriptor.
    pub(crate) fn of_index(index: u16) -> Self {
        Self::decode(index).unwrap_or_default()
    }

    pub(crate) fn of_id(id: SiteId) -> Self {
        Self::of_index(id.index())
    }

    fn decode(index: u16) -> Option<Self> {
        let mut encoded = site::Encoded::parse(site::REGISTERED.get(index)?)?;
        if encoded.dialect == TEXT_DIALECT {
            return None;
        }

        // The module follows the values.
        while encoded.next_value().is_some() {}
        let module = site::take_string(&mut encoded.rest).unwrap_or_default();
        let origin = Origin { logger: b"", module, file: encoded.location.file };
        Some(Self::of_registered(index, origin, &encoded))
    }
}

/// Mixes `word` into a hash. The hashes only key bounded tables, so they need no secret.
#[inline(always)]
pub(crate) fn mix(seed: u64, word: u64) -> u64 {
    let product = u128::from(seed.rotate_left(26) ^ word ^ HASH_FACTOR) * u128::from(HASH_FACTOR);
    (product >> 64) as u64 ^ product as u64
}

/// Mixes `bytes` into a hash.
// Not inlined, so that its loop is not repeated in each log call that needs a hash.
#[inline(never)]
pub(crate) fn hash(seed: u64, bytes: &[u8]) -> u64 {
    let words = bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
    mix(words.fold(mix(seed, bytes.len() as u64), mix), last_word(bytes))
}
