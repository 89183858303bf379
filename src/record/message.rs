//! Messages as constant text and conversions of arguments.
//!
//! Each format syntax (`Dialect`) has one parser, which drives a [`Writer`]. For a call without a
//! registered descriptor, the writer formats immediately. Otherwise it builds a [`Message`], so
//! that the format is parsed only once.

use std::fmt;

use crate::record::argument::{Argument, Kind};
use crate::record::braces::{self, Spec, Style};
use crate::record::printf;
use crate::record::shortcut::Shortcut;
use crate::record::text::{POINT, Text};

/// How a placeholder turns its argument into text. Whether a conversion fails depends only on the
/// argument's type, not on its value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Conversion {
    /// Rust's `{}`.
    Display,
    /// Rust's `{:.2}`.
    Precise(usize),
    Printf(printf::Conversion),
    /// C++'s `{}`, which accepts every type.
    PlainBraces(Style),
    Braces(Spec, Style),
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
            Self::Printf(conversion) => conversion.write(text, argument, point),
            Self::PlainBraces(style) => braces::write_plain(text, argument, *style),
            Self::Braces(spec, style) => {
                braces::write_field(text, argument, spec, *style).ok_or(fmt::Error)
            }
        }
    }

    /// Returns a fast path that writes the same text as this conversion for common values of type
    /// `kind`, or `Shortcut::None` if there is none. Precompiled plans (`record::plan`) use it.
    pub(super) fn shortcut(&self, kind: Kind) -> Shortcut {
        match (self, kind) {
            (Self::Display, _) => Shortcut::display(kind),
            (Self::Precise(precision), Kind::Float) => Shortcut::fixed(*precision, 0),
            (Self::Precise(_), _) => Shortcut::None,
            (Self::Printf(conversion), _) => conversion.shortcut(kind),
            (Self::PlainBraces(style), _) => Spec::default().shortcut(kind, *style),
            (Self::Braces(spec, style), _) => spec.shortcut(kind, *style),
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

/// The destination of a format string parser, which passes it the constant text and the
/// placeholders in order. It either formats the message immediately, or collects the parts for a
/// `Message`.
pub(crate) struct Writer<'a> {
    text: &'a mut Text,
    arguments: &'a [Argument<'a>],
    point: &'a [u8],
    /// If set, placeholders are collected here instead of being formatted, and `arguments` are only
    /// samples of their types.
    placeholders: Option<&'a mut Vec<Placeholder>>,
}

impl<'a> Writer<'a> {
    /// Creates a writer that formats `arguments` into `text`, which must be empty. `point` is the
    /// decimal point for `printf` conversions.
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
        conversion.write(self.text, *self.arguments.get(at).ok_or(fmt::Error)?, self.point)?;
        if let Some(placeholders) = &mut self.placeholders {
            self.text.truncate(offset);
            placeholders.push(Placeholder { offset, at, conversion });
        }
        Ok(())
    }

    /// Discards everything that was written.
    pub(super) fn restart(&mut self) {
        self.text.clear();
        self.placeholders.iter_mut().for_each(|placeholders| placeholders.clear());
    }
}

/// A format string that is parsed into constant text and placeholders for its arguments.
#[derive(Debug)]
pub(super) struct Message {
    constants: Vec<u8>,
    placeholders: Vec<Placeholder>,
}

impl Message {
    /// Parses a format string once, for use with many records. `parse` must run the format's parser
    /// on the given writer. `samples` has a dummy value for each argument, which only supplies its
    /// type. Returns `None` if parsing or an allocation fails.
    pub(super) fn record(
        samples: &[Argument<'_>],
        parse: impl FnOnce(&mut Writer<'_>) -> fmt::Result,
    ) -> Option<Self> {
        let (mut text, mut found) = (Text::default(), Vec::new());
        let placeholders = Some(&mut found);
        parse(&mut Writer { text: &mut text, arguments: samples, point: POINT, placeholders })
            .ok()?;
        text.is_whole().then(|| Self { constants: text.as_bytes().to_vec(), placeholders: found })
    }

    /// Returns each constant with the placeholder that follows it. The last constant has none.
    pub(super) fn parts(&self) -> impl Iterator<Item = (&[u8], Option<&Placeholder>)> {
        let mut start = 0;
        self.placeholders.iter().map(Some).chain([None]).map(move |placeholder| {
            let end = placeholder.map_or(self.constants.len(), |it| it.offset);
            (&self.constants[std::mem::replace(&mut start, end)..end], placeholder)
        })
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
