//! What the records of one call site, or with the same attribute names and types, have in common,
//! whatever the output format.

use crate::primitives::names::is_reserved;
use crate::record::context;
use crate::record::message::Message;
use crate::record::plan::{Form, Placeholder, Variable};
use crate::record::site::{Kind, VALUES_MAX};
use crate::record::value::{Fields, FieldsBuf, Value};

/// What a group of similar records, such as those of one call site, has in common: the constant
/// text of the message, and the attributes' names and types. It is independent of the output
/// format, and is the input from which a `Plan` is compiled.
#[derive(Debug)]
pub(crate) struct Outline {
    /// The log message, as pieces of constant text. Each is paired with the placeholder that
    /// follows it, if there is one.
    message: Vec<(Vec<u8>, Option<Placeholder>)>,
    /// The attributes. One whose value differs between records holds a sample value of its type.
    fields: FieldsBuf,
    /// For each attribute in `fields`, which of a record's values supplies it, or `None` if it is
    /// the same for all records.
    variables: Vec<Option<Variable>>,
}

impl Outline {
    /// Creates an outline with a call site's parsed format string `message` and no attributes yet.
    /// `kinds` are the types of the values that the call site passes.
    pub(in crate::record) fn of_message(message: &Message, kinds: &[Kind]) -> Self {
        let parts = message.parts().map(|(constant, placeholder)| {
            let placeholder = placeholder.map(|argument| {
                let (at, form) = (argument.at, Form::Argument(argument.conversion));
                Placeholder::Value(
                    Variable { at: at as u8, kind: kinds[at], is_c_text: false },
                    form,
                )
            });
            (constant.to_vec(), placeholder)
        });
        Self { message: parts.collect(), fields: FieldsBuf::unbounded(), variables: Vec::new() }
    }

    /// Returns the outline for records whose message is already formatted, and whose attributes
    /// have the same names and types as `fields`. Returns `None` if there are too many attributes,
    /// or `push` rejects one.
    pub(crate) fn of_shape(fields: Fields<'_>) -> Option<Self> {
        let message = vec![(Vec::new(), Some(Placeholder::Message))];
        let mut outline = Self { message, fields: FieldsBuf::unbounded(), variables: Vec::new() };
        for (at, (name, value)) in fields.enumerate() {
            let kind = Kind::of_value(value.kind());
            let variable = Variable { at: at as u8, kind, is_c_text: false };
            outline.push(name, value, Some(variable))?;
        }
        (outline.variables.len() <= VALUES_MAX).then_some(outline)
    }

    /// Adds the `context` fields, which a record inherits from its logger and thread, as
    /// attributes, except for names that are already taken. `first` is the number of values that
    /// the log call itself passes; the context's values are indexed after those. Returns `None` if
    /// a plan cannot write one of the fields.
    pub(crate) fn push_context(&mut self, first: usize, context: Fields<'_>) -> Option<()> {
        let own = self.fields().as_bytes().to_vec();
        for (at, mut field) in context::visible(Fields::parse(&own)?, context) {
            let (name, value) = field.next()?;
            let (at, kind) = (u8::try_from(first + at).ok()?, Kind::of_value(value.kind()));
            self.push(name, value, Some(Variable { at, kind, is_c_text: false }))?;
        }
        Some(())
    }

    /// Adds an attribute. `variable` says which of a record's values supplies it; if that is
    /// `None`, `value` is the same for all records. Returns `None` for a reserved name, an array or
    /// a map, which plans do not support.
    pub(crate) fn push(
        &mut self,
        name: &[u8],
        value: Value<'_>,
        variable: Option<Variable>,
    ) -> Option<()> {
        (!is_reserved(name) && !value.kind().is_nested()).then(|| {
            self.fields.push(name, value);
            self.variables.push(variable);
        })
    }

    pub(super) fn message(&self) -> impl Iterator<Item = (&[u8], Option<Placeholder>)> {
        self.message.iter().map(|(constant, placeholder)| (constant.as_slice(), *placeholder))
    }

    pub(crate) fn fields(&self) -> Fields<'_> {
        self.fields.fields()
    }

    /// Returns which of a record's values supplies the attribute at `index`. Returns `None` if the
    /// attribute is the same for all records, or if `index` is out of range.
    pub(crate) fn variable(&self, index: usize) -> Option<Variable> {
        *self.variables.get(index)?
    }
}
