//! The source location of a log call.

/// A source location. Empty strings and line 0 are omitted from the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location<'a> {
    /// The path of the source file.
    pub file: &'a [u8],
    /// The line number.
    pub line: u32,
    /// The function or module.
    pub function: &'a [u8],
}

impl<'a> Location<'a> {
    /// No location.
    pub const NONE: Self = Self { file: b"", line: 0, function: b"" };

    /// Returns the location as attributes, named as in OpenTelemetry's semantic conventions.
    /// Unknown parts are omitted.
    #[inline]
    pub fn pairs(
        self,
        digits: &'a mut itoa::Buffer,
    ) -> impl Iterator<Item = (&'static str, &'a [u8])> {
        let line = if self.line > 0 { digits.format(self.line) } else { "" };
        let pairs = [
            ("code.file.path", self.file),
            ("code.line.number", line.as_bytes()),
            ("code.function.name", self.function),
        ];
        pairs.into_iter().filter(|(_, value)| !value.is_empty())
    }
}
