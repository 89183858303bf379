//! The message templates that appenders have registered, each with the name of its logger.
//!
//! A template has one descriptor for each *shape*: the types of a call's arguments, and the names
//! and types of its attributes. Entries are never replaced, so a log call takes no lock.

use std::hash::{DefaultHasher, Hash, Hasher};

use logdrive::internals::client::levels::Route;
use logdrive::internals::client::site::Envelope;
use logdrive::internals::client::{Call, Inlet};
use logdrive::internals::record::directives::Origin;
use logdrive::internals::record::site::{
    Descriptor, Dialect, Kind, Location, Raw, SiteId, VALUES_MAX,
};
use logdrive::internals::record::value::{Fields, FieldsBuf, Value};
use logdrive::internals::record::{SiteTag, Structured};
use logdrive::internals::sys::set_once::SetOnce;
use logdrive::{Code, Logger, Severity};

const TEMPLATES_MAX: usize = 8192;
const PROBES: usize = 16;
/// The calls of further shapes are formatted at once.
const SHAPES_MAX: usize = 8;
/// A larger event is formatted at once. The core counts the numbers of a statement differently, and
/// would truncate an oversized one a few bytes earlier than the same record from a framework.
const EVENT_BYTES_MAX: usize = 2048;
/// Most calls have at most this many arguments and attributes.
const FEW_VALUES: usize = 12;

static TEMPLATES: [SetOnce<Template>; TEMPLATES_MAX] = [const { SetOnce::new() }; _];

/// A format in which each `{}` stands for the next argument.
pub(crate) struct Template {
    logger: Vec<u8>,
    format: String,
    shapes: [SetOnce<Shape>; SHAPES_MAX],
}

struct Shape {
    /// The name and type of each argument, and then of each attribute.
    values: Vec<(Vec<u8>, Kind)>,
    /// `None` if the core could not register the descriptor.
    id: Option<SiteId>,
}

/// One call of a template.
#[derive(Clone, Copy)]
pub(crate) struct Event<'a> {
    /// Unix time in nanoseconds.
    pub(crate) nanos: u64,
    /// Strings and integers, without names.
    pub(crate) arguments: Fields<'a>,
    pub(crate) attributes: Fields<'a>,
}

impl Template {
    /// Returns the template's index, or `None` if there is no room for it.
    pub(crate) fn register(logger: &[u8], format: &str) -> Option<usize> {
        let mut hasher = DefaultHasher::new();
        (logger, format).hash(&mut hasher);
        let first = hasher.finish() as usize % TEMPLATES_MAX;
        for index in (first..first + PROBES).map(|index| index % TEMPLATES_MAX) {
            if TEMPLATES[index].get().is_none() {
                let (logger, format) = (logger.to_vec(), format.to_owned());
                let template = Self { logger, format, shapes: Default::default() };
                let _set_by_another_thread = TEMPLATES[index].set(Box::new(template));
            }
            if Self::get(index).is_some_and(|it| it.logger == logger && it.format == format) {
                return Some(index);
            }
        }
        None
    }

    #[inline]
    pub(crate) fn get(index: usize) -> Option<&'static Self> {
        TEMPLATES.get(index)?.get()
    }

    /// Applies the level directives and the rate limit to a call.
    #[inline]
    pub(crate) fn route(&self, logger: &Logger, severity: Severity) -> Option<Route> {
        let origin = Origin { logger: &self.logger, ..Origin::default() };
        let call = Call { origin, template: self.format.as_bytes(), ..Call::default() };
        Inlet::of(logger).route(severity, call)
    }

    /// Logs an event, and leaves its formatting to the batcher if possible.
    #[inline]
    pub(crate) fn log(&self, logger: &Logger, route: Route, event: Event<'_>) -> Result<(), Code> {
        self.defer(logger, route, event).unwrap_or_else(|| self.log_formatted(logger, route, event))
    }

    /// Returns `None` without logging if the event is large, or its shape has no descriptor.
    #[inline]
    fn defer(&self, logger: &Logger, route: Route, event: Event<'_>) -> Option<Result<(), Code>> {
        let bytes = event.arguments.as_bytes().len() + event.attributes.as_bytes().len();
        if self.format.len() + bytes > EVENT_BYTES_MAX {
            return None;
        }
        for slot in &self.shapes {
            let shape = slot.get().or_else(|| self.add_shape(slot, event))?;
            // Clearing room for all possible values would take as long as filling in a few.
            let (mut few, mut many);
            let room: &mut [Raw<'_>] = if shape.values.len() <= FEW_VALUES {
                few = [Raw::Word(0); FEW_VALUES];
                &mut few
            } else {
                many = [Raw::Word(0); VALUES_MAX];
                &mut many
            };
            if let Some(values) = shape.read(event, room) {
                let envelope = Envelope { time: Some(event.nanos), ..Envelope::default() };
                return Some(Inlet::of(logger).write_values(route, shape.id?, values, envelope));
            }
        }
        None
    }

    /// Returns the shape in `slot`, which is that of `event` unless another thread came first.
    #[cold]
    fn add_shape<'a>(&self, slot: &'a SetOnce<Shape>, event: Event<'_>) -> Option<&'a Shape> {
        let mut names = Vec::new();
        let mut kinds = Vec::new();
        for (name, value) in event.arguments.chain(event.attributes) {
            names.push(str::from_utf8(name).ok()?);
            kinds.push(raw(value)?.0);
        }
        if kinds.len() > VALUES_MAX {
            return None;
        }
        let descriptor = Descriptor {
            dialect: Dialect::Holes,
            format: self.format.as_bytes(),
            arguments: event.arguments.count(),
            names: &names,
            location: Location::NONE,
            flags: 0,
        };
        let id = descriptor.register_in_module(&kinds, &self.logger);
        let values = names.iter().map(|name| name.as_bytes().to_vec()).zip(kinds).collect();
        let _set_by_another_thread = slot.set(Box::new(Shape { values, id }));
        slot.get()
    }

    #[cold]
    fn log_formatted(&self, logger: &Logger, route: Route, event: Event<'_>) -> Result<(), Code> {
        let mut buffer = FieldsBuf::unbounded();
        let mut arguments = event.arguments.to_strings(&mut buffer);
        let mut text = Vec::new();
        for piece in self.format.split("{}") {
            text.extend_from_slice(piece.as_bytes());
            if let Some((_, Value::String(argument))) = arguments.next() {
                text.extend_from_slice(argument);
            }
        }
        let body = Structured { fields: event.attributes, time: Some(event.nanos), text: &text };
        let origin = Origin { logger: &self.logger, ..Origin::default() };
        let site = SiteTag::new(origin, 0, self.format.as_bytes());
        Inlet::of(logger).write_message(route, None, body, true, site.into())
    }
}

impl Shape {
    /// Puts the event's values in `room` and returns them, if the event has this shape.
    #[inline(always)]
    fn read<'a, 'r>(&self, event: Event<'a>, room: &'r mut [Raw<'a>]) -> Option<&'r [Raw<'a>]> {
        let Event { mut arguments, mut attributes, .. } = event;
        let room = room.get_mut(..self.values.len())?;
        for ((known_name, known_kind), place) in self.values.iter().zip(&mut *room) {
            let fields = if arguments.is_empty() { &mut attributes } else { &mut arguments };
            let (name, value) = fields.next()?;
            let (kind, value) = raw(value)?;
            if kind != *known_kind || name != known_name {
                return None;
            }
            *place = value;
        }
        (arguments.is_empty() && attributes.is_empty()).then_some(room)
    }
}

/// Returns `None` for a value that plans do not support.
#[inline(always)]
fn raw(value: Value<'_>) -> Option<(Kind, Raw<'_>)> {
    Some(match value {
        Value::String(text) => (Kind::Text, Raw::Bytes(text)),
        Value::Signed(number) => (Kind::Signed, Raw::Word(number.cast_unsigned())),
        Value::Unsigned(number) => (Kind::Unsigned, Raw::Word(number)),
        Value::Double(number) => (Kind::Float, Raw::Word(number.to_bits())),
        Value::Bool(flag) => (Kind::Bool, Raw::Word(flag.into())),
        Value::Null => (Kind::Null, Raw::Word(0)),
        Value::Bytes(_) | Value::Array(_) | Value::Map(_) => return None,
    })
}
