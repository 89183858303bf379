//! What the records of one call site, or with the same attribute names and types, have in common,
//! whatever the output format.

use crate::primitives::names::is_reserved;
use crate::record::context;
use crate::record::message::Message;
use crate::record::plan::{Form, INHERITED_AT, Placeholder, Variable};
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
    /// The attributes that these records have. If an attribute's value differs between records, a
    /// dummy value of the right type is stored here.
    fields: FieldsBuf,
    /// One entry per attribute. It has the index and type of the value that each record passes for
    /// the attribute, or is `None` if the attribute is constant, such as the source location.
    variables: Vec<Option<Variable>>,
}

impl Outline {
    /// Starts the description of a call site's records, from which a plan is compiled. `message` is
    /// the parsed format string, and `kinds` are the types of the values that the call site passes.
    /// Attributes are added afterwards.
    pub(in crate::record) fn of_message(message: &Message, kinds: &[Kind]) -> Self {
        let parts = message.parts().map(|(constant, placeholder)| {
            let placeholder = placeholder.map(|argument| {
                let at = argument.at;
                let variable = Variable { at: at as u8, kind: kinds[at], is_c_text: false };
                Placeholder::Value(variable, Form::Argument(argument.conversion))
            });
            (constant.to_vec(), placeholder)
        });

        Self { message: parts.collect(), fields: FieldsBuf::unbounded(), variables: Vec::new() }
    }

    /// Describes, for compiling a plan, the records whose message is already formatted and whose
    /// attributes have the same names and types as `fields`. Returns `None` if there are too many
    /// attributes, or if one is an array or map or has a reserved name.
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

    /// Adds the inherited attributes in `context`, except those whose names are already taken.
    /// Returns `None` if a plan cannot write one of them.
    pub(crate) fn push_context(&mut self, context: Fields<'_>) -> Option<()> {
        let own = self.fields().as_bytes().to_vec();
        for (at, mut field) in context::visible(Fields::parse(&own)?, context) {
            let (name, value) = field.next()?;
            let at = u8::try_from(at).ok()?.checked_add(INHERITED_AT)?;
            let kind = Kind::of_value(value.kind());
            self.push(name, value, Some(Variable { at, kind, is_c_text: false }))?;
        }
        Some(())
    }

    /// Adds an attribute. For a constant attribute, pass its `value` and no `variable`. Otherwise
    /// `variable` says where each record stores the value, and `value` is only an example of its
    /// type. Returns `None` for a reserved name, an array or a map, which plans do not support.
    pub(crate) fn push(
        &mut self,
        name: &[u8],
        value: Value<'_>,
        variable: Option<Variable>,
    ) -> Option<()> {
        if is_reserved(name) || value.kind().is_nested() {
            return None;
        }

        self.fields.push(name, value);
        self.variables.push(variable);
        Some(())
    }

    pub(super) fn message(&self) -> impl Iterator<Item = (&[u8], Option<Placeholder>)> {
        self.message.iter().map(|(constant, placeholder)| (constant.as_slice(), *placeholder))
    }

    pub(crate) fn fields(&self) -> Fields<'_> {
        self.fields.fields()
    }

    /// Returns where each record stores the value of the attribute at `index`, and that value's
    /// type. Returns `None` if the attribute is constant, or if `index` is out of range.
    pub(crate) fn variable(&self, index: usize) -> Option<Variable> {
        *self.variables.get(index)?
    }
}
