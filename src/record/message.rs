//! Messages as constant text and conversions of arguments.
//!
//! Each format syntax (`Dialect`) has one parser, which drives a [`Writer`]. For a call without a
//! registered descriptor, the writer formats immediately. Otherwise it builds a [`Message`], so
//! that the format is parsed only once.

use std::fmt;

use crate::record::argument::{Argument, Kind};
use crate::record::braces::{self, Spec, Style};
use crate::record::printf;
use crate::record::rust_format::Padded;
use crate::record::shortcut::Shortcut;
use crate::record::text::{POINT, Text};
use crate::record::width::Width;

/// How a placeholder turns its argument into text. Whether a conversion fails depends only on the
/// argument's type, not on its value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Conversion {
    /// Rust's `{}`.
    Display,
    /// A Rust placeholder with a precision, such as `{:.2}`. The variant holds the precision.
    Precise(usize),
    /// A Rust placeholder with a width or a radix, such as `{:08x}`.
    Padded(Padded),
    Printf(printf::Conversion),
    /// A C++ `{}` placeholder without options, which accepts an argument of any type. `Style` says
    /// whether to imitate the `fmt` library or `std::format`.
    PlainBraces(Style),
    Braces(Spec, Style),
    /// A value with a width in a composed descriptor.
    Fitted(Width),
}

impl Conversion {
    pub(super) fn write(
        &self,
        text: &mut Text,
        argument: Argument<'_>,
        point: &[u8],
    ) -> fmt::Result {
        match self {
            Self::Display => argument.write_text(text),
            Self::Precise(precision) => argument.write_precisely(text, *precision),
            Self::Padded(padded) => padded.write(text, argument),
            Self::Printf(conversion) => conversion.write(text, argument, point),
            Self::PlainBraces(style) => braces::write_plain(text, argument, *style),
            Self::Braces(spec, style) => {
                braces::write_field(text, argument, spec, *style).ok_or(fmt::Error)
            }
            Self::Fitted(width) => width.write(text, argument),
        }
    }

    /// Selects the specialized routine with which a plan formats common values of type `kind` for
    /// this placeholder. The routine produces the same text as `Conversion::write`, only faster.
    /// Returns `Shortcut::None` if there is no such routine.
    pub(super) fn shortcut(&self, kind: Kind) -> Shortcut {
        match (self, kind) {
            (Self::Display, _) => Shortcut::display(kind),
            (Self::Precise(precision), Kind::Float) => Shortcut::fixed(*precision, 0),
            (Self::Precise(_), _) => Shortcut::None,
            (Self::Padded(padded), _) => padded.shortcut(kind),
            (Self::Printf(conversion), _) => conversion.shortcut(kind),
            (Self::PlainBraces(style), _) => Spec::default().shortcut(kind, *style),
            (Self::Braces(spec, style), _) => spec.shortcut(kind, *style),
            (Self::Fitted(width), _) => Shortcut::fitted(*width, kind),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Placeholder {
    /// The placeholder's byte offset in the message's constant text.
    offset: usize,
    /// The index of the placeholder's argument.
    pub(super) at: usize,
    pub(super) conversion: Conversion,
}

/// Receives the literal text and the placeholders of a format string, in order, from its parser. It
/// either formats the message immediately, or collects these parts so that later records can be
/// formatted without parsing.
pub(crate) struct Writer<'a> {
    text: &'a mut Text,
    arguments: &'a [Argument<'a>],
    point: &'a [u8],
    /// If set, placeholders are collected here instead of being formatted. `arguments` then holds
    /// dummy values, which only serve to check that each placeholder accepts its argument's type.
    placeholders: Option<&'a mut Vec<Placeholder>>,
}

impl<'a> Writer<'a> {
    /// Creates a writer that formats `arguments` into `text`, which must be empty for a format
    /// string. `point` is the decimal point for `printf` conversions.
    pub(crate) fn new(text: &'a mut Text, arguments: &'a [Argument<'a>], point: &'a [u8]) -> Self {
        Self { text, arguments, point, placeholders: None }
    }

    pub(super) fn arguments(&self) -> &'a [Argument<'a>] {
        self.arguments
    }

    pub(super) fn written_bytes(&self) -> usize {
        self.text.as_bytes().len()
    }

    #[inline]
    pub(super) fn constant(&mut self, bytes: &[u8]) {
        self.text.push(bytes);
    }

    /// Writes the argument at index `at`. Fails if it is missing or `conversion` does not apply to
    /// its type.
    pub(super) fn argument(&mut self, at: usize, conversion: Conversion) -> fmt::Result {
        let offset = self.written_bytes();
        let argument = *self.arguments.get(at).ok_or(fmt::Error)?;
        conversion.write(self.text, argument, self.point)?;

        if let Some(placeholders) = &mut self.placeholders {
            self.text.truncate(offset);
            placeholders.push(Placeholder { offset, at, conversion });
        }
        Ok(())
    }

    /// Discards everything that was written.
    pub(super) fn restart(&mut self) {
        self.text.clear();
        if let Some(placeholders) = &mut self.placeholders {
            placeholders.clear();
        }
    }
}

/// A format string that is parsed into constant text and placeholders for its arguments.
#[derive(Debug)]
pub(super) struct Message {
    constants: Vec<u8>,
    placeholders: Vec<Placeholder>,
}

impl Message {
    /// Parses a format string once, so that many records can be formatted with the result. The
    /// callback `parse` does the parsing, and must pass the literal text and placeholders to the
    /// `Writer` that it receives. `samples` has a dummy value of the right type for each argument.
    /// Returns `None` if parsing or an allocation fails.
    pub(super) fn parse(
        samples: &[Argument<'_>],
        parse: impl FnOnce(&mut Writer<'_>) -> fmt::Result,
    ) -> Option<Self> {
        let mut text = Text::default();
        let mut found = Vec::new();
        let placeholders = Some(&mut found);
        let mut writer = Writer { text: &mut text, arguments: samples, point: POINT, placeholders };
        parse(&mut writer).ok()?;

        text.is_whole().then(|| Self { constants: text.as_bytes().to_vec(), placeholders: found })
    }

    /// Iterates over the pieces of literal text in the format string, each with the placeholder
    /// that follows it. The last piece has no placeholder.
    pub(super) fn parts(&self) -> impl Iterator<Item = (&[u8], Option<&Placeholder>)> {
        let mut start = 0;
        self.placeholders.iter().map(Some).chain([None]).map(move |placeholder| {
            let end = placeholder.map_or(self.constants.len(), |it| it.offset);
            let constant = &self.constants[start..end];
            start = end;
            (constant, placeholder)
        })
    }

    /// Returns the whole text, if it has no placeholder.
    pub(super) fn as_constant(&self) -> Option<&[u8]> {
        self.placeholders.is_empty().then_some(&self.constants)
    }

    pub(super) fn write(&self, text: &mut Text, arguments: &[Argument<'_>]) -> Option<()> {
        for (constant, placeholder) in self.parts() {
            text.push(constant);
            if let Some(Placeholder { at, conversion, .. }) = placeholder {
                conversion.write(text, *arguments.get(*at)?, POINT).ok()?;
            }
        }
        text.is_whole().then_some(())
    }
}
