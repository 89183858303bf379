//! Conditions on a record, in the one syntax that `cat` selects by and the parser drops by:
//! `expression::Expression` for the whole record, and `attribute::Attribute` for one value.

pub(crate) mod attribute;
pub(crate) mod expression;
mod grep_syntax;
mod python_literal;
