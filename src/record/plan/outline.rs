//! What the records of one call site or shape have in common, whatever the output format.

use crate::primitives::names::is_reserved;
use crate::record::context;
use crate::record::message::Message;
use crate::record::plan::{Form, Slot, Variable};
use crate::record::site::{Kind, VALUES_MAX};
use crate::record::value::{Fields, FieldsBuf, Value};

/// The message and attributes that a group of records has in common, from which a `Plan` is
/// compiled.
#[derive(Debug)]
pub(crate) struct Outline {
    /// The message as pieces of constant text, each with the placeholder that follows it.
    message: Vec<(Vec<u8>, Option<Slot>)>,
    /// The attributes. One whose value differs between records holds a sample value of its type.
    fields: FieldsBuf,
    /// The variable of each attribute, or `None` if the attribute is constant.
    variables: Vec<Option<Variable>>,
}

impl Outline {
    /// Starts the outline of a call site whose values have these `kinds`.
    pub(in crate::record) fn of_message(message: &Message, kinds: &[Kind]) -> Self {
        let parts = message.parts().map(|(constant, placeholder)| {
            let slot = placeholder.map(|placeholder| {
                let (at, form) = (placeholder.at, Form::Argument(placeholder.conversion));
                Slot::Value(Variable { at: at as u8, kind: kinds[at], is_c_text: false }, form)
            });
            (constant.to_vec(), slot)
        });
        Self { message: parts.collect(), fields: FieldsBuf::unbounded(), variables: Vec::new() }
    }

    /// Returns the outline of records that have an already formatted message, and attributes with
    /// the names and types of `fields`. Returns `None` if a plan cannot write them.
    pub(crate) fn of_shape(fields: Fields<'_>) -> Option<Self> {
        let message = vec![(Vec::new(), Some(Slot::Message))];
        let mut outline = Self { message, fields: FieldsBuf::unbounded(), variables: Vec::new() };
        for (at, (name, value)) in fields.enumerate() {
            let kind = Kind::of_value(value.kind());
            let variable = Variable { at: at as u8, kind, is_c_text: false };
            outline.push(name, value, Some(variable))?;
        }
        (outline.variables.len() <= VALUES_MAX).then_some(outline)
    }

    /// Adds the fields of `context` as attributes. Their values are numbered from `first`, after
    /// the call's own values.
    pub(crate) fn push_context(&mut self, first: usize, context: Fields<'_>) -> Option<()> {
        let own = self.fields().as_bytes().to_vec();
        for (at, mut field) in context::visible(Fields::parse(&own)?, context) {
            let (name, value) = field.next()?;
            let (at, kind) = (u8::try_from(first + at).ok()?, Kind::of_value(value.kind()));
            self.push(name, value, Some(Variable { at, kind, is_c_text: false }))?;
        }
        Some(())
    }

    /// Adds an attribute. Returns `None` for a reserved name, an array or a map, which plans do not
    /// support.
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

    pub(super) fn message(&self) -> impl Iterator<Item = (&[u8], Option<Slot>)> {
        self.message.iter().map(|(constant, slot)| (constant.as_slice(), *slot))
    }

    pub(crate) fn fields(&self) -> Fields<'_> {
        self.fields.fields()
    }

    /// Returns which of the record's values fills the attribute at `index`, or `None` if the
    /// attribute is constant or does not exist.
    pub(crate) fn variable(&self, index: usize) -> Option<Variable> {
        *self.variables.get(index)?
    }
}
