//! A `logging.Formatter` that `logdrive._handler._translation` has translated, and the values of
//! one line.
//!
//! The batcher puts a line together from a composed descriptor. The call does so itself if its
//! record has further attributes, or a value that Python had to convert.

use std::sync::{Mutex, PoisonError};

use logdrive_core::Code;
use logdrive_core::internals::bindings::client::AdapterApi;
use logdrive_core::internals::bindings::client::levels::Route;
use logdrive_core::internals::bindings::record::composed::{
    Attribute, Composed, Padding, Part, Width,
};
use logdrive_core::internals::bindings::record::site::{Kind, Raw, SiteId, VALUES_MAX};
use logdrive_core::internals::bindings::record::value::{Fields, FieldsBuf, Value};
use logdrive_core::internals::bindings::record::{Structured, Tag, push_line};
use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyFloat, PyString};

use crate::event::{Call, Content, Moment};
use crate::statics::intern;
use crate::text::Text;
use crate::values::common_scalar;
use crate::watch::Watch;

/// The expected size of the values of a line.
const VALUES_BYTES: usize = 256;
/// A float in this range has an integer part that an `i64` holds exactly.
const FLOAT_MAX: f64 = 1e15;

/// The native form of `logdrive._handler._translation.Translation`, which describes the fields.
pub(crate) struct Format {
    pub(crate) watch: Watch,
    /// Why the formatter itself is needed.
    pub(crate) obstacle: Option<String>,
    texts: Vec<String>,
    fields: Vec<Field>,
    format_second: Option<Py<PyAny>>,
    keeps_message: bool,
    /// The terminator, if a destination writes lines.
    end: Option<String>,
    /// The descriptor whose values are the fields, and then the attribute `logger`.
    descriptor: Option<SiteId>,
    /// The latest result of `format_second`. The lock is held only briefly and with the GIL.
    second: Mutex<Option<FormattedSecond>>,
}

struct FormattedSecond {
    second: i64,
    /// The texts before and after the milliseconds, or the one text.
    texts: Vec<Vec<u8>>,
}

/// The native form of `logdrive._handler._translation.Field`.
struct Field {
    name: Py<PyString>,
    convert: Py<PyAny>,
    takes: Takes,
    width: Width,
    source: FieldSource,
    compute: Option<Py<PyAny>>,
    default: Option<Py<PyAny>>,
}

#[derive(FromPyObject)]
struct Takes {
    takes_text: bool,
    takes_integer: bool,
    takes_float: bool,
}

/// Where a call without a `LogRecord` finds the value of a field.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FieldSource {
    Message,
    Time,
    Created,
    Milliseconds,
    Logger,
    Level,
    File,
    Line,
    Function,
    /// `compute` takes only whether the call is disabled.
    Nothing,
    Extra,
    /// Only a record has it.
    Record,
}

/// What a line is made of.
#[derive(Clone, Copy)]
pub(crate) enum Event<'a, 'py> {
    /// The `__dict__` of a `LogRecord`.
    Record(&'a Bound<'py, PyDict>),
    Call(&'a Call<'a, 'py>),
}

/// The texts of a line's fields.
pub(crate) struct Line<'a> {
    format: &'a Format,
    texts: Vec<u8>,
    /// Where each text ends.
    ends: [usize; VALUES_MAX],
    /// A bit for each text that has its width already.
    fitted: u64,
}

impl Format {
    pub(crate) fn new(translation: &Bound<'_, PyAny>, writes_lines: bool) -> PyResult<Self> {
        let mut format = Self {
            watch: translation.extract()?,
            obstacle: translation.getattr("obstacle")?.extract()?,
            texts: Vec::new(),
            fields: Vec::new(),
            format_second: translation.getattr("format_second")?.extract()?,
            keeps_message: translation.getattr("keeps_message")?.extract()?,
            end: None,
            descriptor: None,
            second: Mutex::new(None),
        };
        if format.obstacle.is_some() {
            return Ok(format);
        }

        format.texts = translation.getattr("texts")?.extract()?;
        for field in translation.getattr("fields")?.try_iter()? {
            format.fields.push(Field::new(&field?)?);
        }
        if writes_lines {
            format.end = Some(translation.getattr("terminator")?.extract()?);
        }
        format.descriptor = format.register();
        Ok(format)
    }

    fn register(&self) -> Option<SiteId> {
        let mut message = Vec::new();
        for (index, text) in self.texts.iter().enumerate() {
            if !text.is_empty() {
                message.push(Part::Text(text.as_bytes()));
            }
            if let Some(field) = self.fields.get(index) {
                message.push(Part::Value(u8::try_from(index).ok()?, field.width));
            }
        }

        let logger = [Part::Value(u8::try_from(self.fields.len()).ok()?, Width::ANY)];
        let composed = Composed {
            kinds: &vec![Kind::Text; self.fields.len() + 1],
            message: &message,
            end: self.end.as_ref().map(String::as_bytes),
            attributes: &[Attribute { name: "logger", parts: &logger }],
            template: b"",
            flags: 0,
        };
        composed.register()
    }

    /// Returns whether it shows a call's source location.
    #[inline]
    pub(crate) fn shows_location(&self) -> bool {
        use FieldSource::{File, Function, Line};
        self.fields.iter().any(|field| matches!(field.source, File | Line | Function))
    }

    /// Returns the name of a field that only a `LogRecord` has.
    #[inline]
    pub(crate) fn field_of_records<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyString>> {
        let field = self.fields.iter().find(|field| field.source == FieldSource::Record)?;
        Some(field.name.bind(py).clone())
    }

    /// Returns whether a call with these extras has a value for each field.
    #[inline]
    pub(crate) fn has_extras(&self, extra: Option<&Bound<'_, PyDict>>) -> bool {
        let mut fields = self.fields.iter().filter(|field| field.source == FieldSource::Extra);
        fields.all(|field| field.default.is_some() || extra.is_some_and(|it| field.is_in(it)))
    }

    /// Returns whether a record with this `__dict__` has a value for each field.
    #[inline]
    pub(crate) fn has_fields(&self, record: &Bound<'_, PyDict>) -> bool {
        self.fields.iter().all(|field| match field.source {
            FieldSource::Message => true,
            FieldSource::Time => moment_of(record).is_some(),
            _ => field.default.is_some() || field.is_in(record),
        })
    }

    /// Converts the values of `event`, which must have one for each field.
    #[inline]
    pub(crate) fn line<'py>(
        &self,
        py: Python<'py>,
        event: Event<'_, 'py>,
        message: &Content<'py>,
    ) -> PyResult<Line<'_>> {
        let texts = Vec::with_capacity(VALUES_BYTES);
        let mut line = Line { format: self, texts, ends: [0; _], fitted: 0 };
        for (index, field) in self.fields.iter().enumerate() {
            let start = line.texts.len();
            let value = match (field.source, message) {
                (FieldSource::Message, Content::Object(text)) => Some(text.clone()),
                (FieldSource::Message, Content::Utf8(text)) => {
                    line.texts.extend_from_slice(text);
                    field.take_back(py, &mut line.texts, start)
                }
                (FieldSource::Time, _) => {
                    self.push_time(py, &mut line.texts, event)?;
                    field.take_back(py, &mut line.texts, start)
                }
                _ => Some(field.value(py, event)?),
            };

            if let Some(value) = value
                && !field.push(&mut line.texts, &value)
            {
                let converted = field.convert.bind(py).call1((value,))?;
                line.texts.extend_from_slice(Text::of(&converted)?.bytes());
                if field.width != Width::ANY {
                    line.fitted |= 1 << index;
                }
            }
            line.ends[index] = line.texts.len();
        }
        Ok(line)
    }

    /// Sets `message` and `asctime` in the `__dict__` of a record, as `Formatter.format` does. The
    /// caller and later handlers may read them.
    #[inline]
    pub(crate) fn annotate<'py>(
        &self,
        record: &Bound<'py, PyDict>,
        message: &Content<'py>,
    ) -> PyResult<()> {
        let py = record.py();
        let text = |bytes: &[u8]| PyString::from_bytes(py, bytes);
        match message {
            Content::Object(object) => record.set_item(intern!(py, "message"), object)?,
            Content::Utf8(bytes) => record.set_item(intern!(py, "message"), text(bytes)?)?,
        }

        if self.format_second.is_some() {
            let mut time = Vec::with_capacity(VALUES_BYTES);
            self.push_time(py, &mut time, Event::Record(record))?;
            record.set_item(intern!(py, "asctime"), text(&time)?)?;
        }
        Ok(())
    }

    /// Appends `asctime`.
    #[inline]
    fn push_time(&self, py: Python<'_>, out: &mut Vec<u8>, event: Event<'_, '_>) -> PyResult<()> {
        let moment = match event {
            Event::Record(fields) => moment_of(fields).ok_or_else(missing)?,
            Event::Call(call) => call.moment,
        };
        let second = moment.seconds.floor() as i64;
        let push = |out: &mut Vec<u8>, texts: &[Vec<u8>]| {
            for (index, text) in texts.iter().enumerate() {
                if index > 0 {
                    let number = moment.milliseconds as u16;
                    out.extend([100, 10, 1].map(|unit| b'0' + (number / unit % 10) as u8));
                }
                out.extend_from_slice(text);
            }
        };

        let cache = || self.second.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = cache().as_ref().filter(|known| known.second == second) {
            push(out, &known.texts);
            return Ok(());
        }

        let format_second = self.format_second.as_ref().ok_or_else(missing)?;
        let mut texts = Vec::new();
        for text in format_second.bind(py).call1((second,))?.try_iter()? {
            texts.push(Text::of(&text?)?.bytes().to_vec());
        }
        push(out, &texts);
        *cache() = Some(FormattedSecond { second, texts });
        Ok(())
    }
}

/// Returns the time of a `LogRecord`, unless the application has set an unusual one.
#[inline]
fn moment_of(record: &Bound<'_, PyDict>) -> Option<Moment> {
    let py = record.py();
    let number = |name, limit| {
        let number = record.get_item(name).ok()??.cast_exact::<PyFloat>().ok()?.value();
        (0.0..limit).contains(&number).then_some(number)
    };
    let seconds = number(intern!(py, "created"), FLOAT_MAX)?;
    Some(Moment { seconds, milliseconds: number(intern!(py, "msecs"), 1000.0)? })
}

/// Returns the attribute `logger`, if there is no other.
#[inline]
fn sole_logger_name(mut attributes: Fields<'_>) -> Option<&[u8]> {
    let (b"logger", Value::String(name)) = attributes.next()? else { return None };
    attributes.next().is_none().then_some(name)
}

#[cold]
fn missing() -> PyErr {
    PyValueError::new_err("a field of the format is missing from the record")
}

impl Field {
    fn new(field: &Bound<'_, PyAny>) -> PyResult<Self> {
        let padding = match field.getattr("padding")?.extract()? {
            "after" => Padding::After,
            "zeros" => Padding::Zeros,
            _ => Padding::Before,
        };
        let source = match field.getattr("source")?.extract()? {
            "message" => FieldSource::Message,
            "time" => FieldSource::Time,
            "created" => FieldSource::Created,
            "milliseconds" => FieldSource::Milliseconds,
            "logger" => FieldSource::Logger,
            "level" => FieldSource::Level,
            "file" => FieldSource::File,
            "line" => FieldSource::Line,
            "function" => FieldSource::Function,
            "nothing" => FieldSource::Nothing,
            "extra" => FieldSource::Extra,
            _ => FieldSource::Record,
        };

        let min = field.getattr("width_min")?.extract()?;
        let max = field.getattr("width_max")?.extract()?;
        Ok(Self {
            name: field.getattr("name")?.extract()?,
            convert: field.getattr("convert")?.unbind(),
            takes: field.extract()?,
            width: match (min, max) {
                (0, u16::MAX) => Width::ANY,
                _ => Width { min, max, padding },
            },
            source,
            compute: field.getattr("compute")?.extract()?,
            default: field.getattr("default")?.extract::<Vec<Py<PyAny>>>()?.pop(),
        })
    }

    #[inline]
    fn is_in(&self, values: &Bound<'_, PyDict>) -> bool {
        values.contains(&self.name).unwrap_or(false)
    }

    /// Returns the value of a field other than the message and the time.
    #[inline]
    fn value<'py>(&self, py: Python<'py>, event: Event<'_, 'py>) -> PyResult<Bound<'py, PyAny>> {
        let named = |values: Option<&Bound<'py, PyDict>>| {
            let value = values.map(|it| it.get_item(&self.name)).transpose()?.flatten();
            value.or_else(|| Some(self.default.as_ref()?.bind(py).clone())).ok_or_else(missing)
        };

        let call = match event {
            Event::Record(fields) => return named(Some(fields)),
            Event::Call(call) => call,
        };

        let location = || call.location.ok_or_else(missing);
        let given = match self.source {
            FieldSource::Created => call.moment.seconds.into_bound_py_any(py)?,
            FieldSource::Milliseconds => call.moment.milliseconds.into_bound_py_any(py)?,
            FieldSource::Logger => call.logger_name.clone(),
            FieldSource::Level => call.level.into_bound_py_any(py)?,
            FieldSource::File => location()?.file.clone().into_any(),
            FieldSource::Line => location()?.line.into_bound_py_any(py)?,
            FieldSource::Function => location()?.function.clone(),
            FieldSource::Nothing => call.is_disabled.into_bound_py_any(py)?,
            FieldSource::Message | FieldSource::Time | FieldSource::Extra | FieldSource::Record => {
                return named(call.extra);
            }
        };

        match &self.compute {
            Some(compute) => compute.bind(py).call1((given,)),
            None => Ok(given),
        }
    }

    /// Removes and returns the text from `start` on, if Python has to convert it.
    #[inline]
    fn take_back<'py>(
        &self,
        py: Python<'py>,
        texts: &mut Vec<u8>,
        start: usize,
    ) -> Option<Bound<'py, PyAny>> {
        if self.takes.takes_text {
            return None;
        }
        let text = texts.split_off(start);
        Some(PyString::new(py, &String::from_utf8_lossy(&text)).into_any())
    }

    /// Appends `value` without its width. Returns `false` if Python has to convert it.
    #[inline]
    fn push(&self, out: &mut Vec<u8>, value: &Bound<'_, PyAny>) -> bool {
        let Takes { takes_text, takes_integer, takes_float } = self.takes;
        let number = match common_scalar(value) {
            Some(Value::String(text)) if takes_text => {
                out.extend_from_slice(text);
                return true;
            }
            Some(Value::Signed(number @ 0..)) if takes_integer => number,
            Some(Value::Double(number @ 0.0..FLOAT_MAX)) if takes_float => number as i64,
            _ => return false,
        };

        let mut digits = itoa::Buffer::new();
        out.extend_from_slice(digits.format(number).as_bytes());
        true
    }
}

impl Line<'_> {
    /// Logs `record` with this line. Its text is the message without the format.
    #[inline]
    pub(crate) fn write(
        &self,
        api: AdapterApi<'_>,
        route: Route,
        record: Structured<'_>,
        tag: Tag,
    ) -> Result<(), Code> {
        let keeps_message = self.format.keeps_message && !api.options().writes_only_lines;
        let batcher_can_compose = self.fitted == 0 && !keeps_message;
        if batcher_can_compose
            && let Some(id) = self.format.descriptor
            && let Some(time) = record.time
            && let Some(logger) = sole_logger_name(record.fields)
        {
            let mut values = [Raw::Bytes(logger); VALUES_MAX];
            let count = self.format.fields.len();
            for (index, value) in values[..count].iter_mut().enumerate() {
                *value = Raw::Bytes(self.text(index));
            }
            return api.write_composed(route, id, &values[..=count], None, time, tag);
        }

        let mut line = self.put_together();
        let length = line.len();
        line.extend_from_slice(self.format.end.as_deref().unwrap_or_default().as_bytes());
        let text = if keeps_message { record.text } else { &line[..length] };

        let mut fields = FieldsBuf::unbounded();
        fields.extend(record.fields);
        if self.format.end.is_some() {
            push_line(&mut fields, text, &line);
        }
        let record = Structured { fields: fields.fields(), time: record.time, text };
        api.write_message(route, None, record, tag)
    }

    #[inline]
    fn text(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.texts[start..self.ends[index]]
    }

    fn put_together(&self) -> Vec<u8> {
        let mut line = Vec::with_capacity(self.texts.len() + VALUES_BYTES);
        for (index, text) in self.format.texts.iter().enumerate() {
            line.extend_from_slice(text.as_bytes());
            if let Some(field) = self.format.fields.get(index) {
                let is_fitted = self.fitted & (1 << index) != 0;
                let width = if is_fitted { Width::ANY } else { field.width };
                width.append(&mut line, self.text(index));
            }
        }
        line
    }
}
