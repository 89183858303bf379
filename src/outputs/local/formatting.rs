//! What a file or stream knows of the framework's formatter that makes its lines.
//!
//! A formatter may have a header and a footer. They are not records, so that no other destination
//! gets them. Its lines also decide the form of logdrive's own notices.
//!
//! The header is written when the appender starts on an empty file or a standard stream. On a file
//! that has lines, Logback and java.util.logging write it too and Log4j does not, as in their own
//! appenders. The footer is written when the appender stops. A rotation writes the footer and then
//! the header, with the text that the formatter gave at its start. A FIFO or device gets neither,
//! which causes a warning.
//!
//! A notice is only a warning, and no line, if the formatter has a header or footer, as for a JSON
//! array or CSV, or if its records do not end in a newline. Otherwise it is a JSON object after a
//! JSON line, or if there is a formatter but no line yet. In any other case it is a line in the
//! layout, or the default line.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use crate::outputs::local::{LocalTarget, OpenLog};
use crate::record::given_line::message_of;
use crate::record::utf16::Utf16;
use crate::sys::fs::stream;
use crate::sys::sync::mutex::Mutex;

/// How much of the end of a file is searched for its last line.
const TAIL_BYTES_MAX: u64 = 1 << 20;
/// How long a header or footer waits for a slow reader.
const STREAM_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of notices that may wait to become warnings.
const DIVERTED_MAX: usize = 16;

/// What a formatter puts around the lines of each file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Margins {
    /// The bytes before the first line.
    pub header: Vec<u8>,
    /// The bytes after the last line.
    pub footer: Vec<u8>,
    /// Whether the header is also written when a run continues an existing file.
    pub repeats_header: bool,
}

/// The form of a line, which a notice beside it must share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LineForm {
    pub(crate) is_json: bool,
    pub(crate) utf16: Option<Utf16>,
    /// Whether the formatter separates its records by something other than a newline.
    pub(crate) is_unterminated: bool,
}

impl LineForm {
    /// The bit of an encoded form that tells it from none.
    const KNOWN: u8 = 8;
    const UNTERMINATED: u8 = 16;

    /// Returns the form of a line in one of our layouts.
    #[inline]
    pub(super) fn of_utf8(line: &[u8]) -> Self {
        Self { is_json: is_object(line), ..Self::default() }
    }

    #[inline]
    pub(super) fn of(line: &[u8]) -> Self {
        let utf16 = Utf16::of(line);
        let is_json = if utf16.is_some() { is_object(&message_of(line)) } else { is_object(line) };
        Self { is_json, utf16, is_unterminated: utf16.is_none() && !line.ends_with(b"\n") }
    }

    #[inline]
    fn encode(self) -> u8 {
        let order = match self.utf16 {
            None => 0,
            Some(Utf16::Little) => 2,
            Some(Utf16::Big) => 4,
        };
        let ending = if self.is_unterminated { Self::UNTERMINATED } else { 0 };
        Self::KNOWN | ending | order | u8::from(self.is_json)
    }

    fn decode(bits: u8) -> Option<Self> {
        let utf16 = match bits & 6 {
            2 => Some(Utf16::Little),
            4 => Some(Utf16::Big),
            _ => None,
        };
        let is_unterminated = bits & Self::UNTERMINATED != 0;
        (bits & Self::KNOWN != 0).then_some(Self { is_json: bits & 1 != 0, utf16, is_unterminated })
    }
}

/// A handle that a destination's adapters and writers share. It is no part of the configuration, so
/// all handles are equal.
#[derive(Clone, Default)]
pub struct Formatting(Arc<Shared>);

#[derive(Default)]
struct Shared {
    place: Option<LocalTarget>,
    has_formatter: AtomicBool,
    /// Spares most processes the lock, which a forked child could inherit while it is held.
    has_margins: AtomicBool,
    margins: Mutex<Margins>,
    last_form: AtomicU8,
    /// The notices that the output has no place for.
    diverted: Mutex<Vec<String>>,
    /// Spares the lock in the same way.
    has_diverted: AtomicBool,
}

impl std::fmt::Debug for Formatting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Formatting")
    }
}

impl PartialEq for Formatting {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Formatting {
    pub(crate) fn new(place: Option<LocalTarget>) -> Self {
        Self(Arc::new(Shared { place, ..Shared::default() }))
    }

    /// Sets the margins before the formatter begins, for the files that recovery starts meanwhile.
    pub(crate) fn expect_margins(&self, margins: Margins) {
        if margins != Margins::default() {
            *self.0.margins.lock() = margins;
            // Relaxed: see `begin`.
            self.0.has_margins.store(true, Ordering::Relaxed);
        }
    }

    /// Notes that an adapter has a formatter.
    pub(crate) fn expect_formatter(&self) {
        // Relaxed: the flag guards no data.
        self.0.has_formatter.store(true, Ordering::Relaxed);
    }

    fn has_formatter(&self) -> bool {
        // Relaxed: as above.
        self.0.has_formatter.load(Ordering::Relaxed)
    }

    /// Writes the header where it is due, and keeps `margins` for the files after a rotation.
    /// `mode` is that of a new file.
    pub(crate) fn begin(&self, margins: &Margins, mode: Option<u32>) -> io::Result<()> {
        // The lock keeps the writer from starting the same file.
        let mut kept = self.0.margins.lock();
        kept.clone_from(margins);
        // Relaxed: the lock guards the margins.
        self.0.has_margins.store(true, Ordering::Relaxed);

        self.append(mode, |size| {
            let is_due = size == 0 || margins.repeats_header;
            if is_due { margins.header.clone() } else { Vec::new() }
        })
    }

    /// Writes `footer`. Later files get no margins.
    pub(crate) fn end(&self, footer: &[u8], mode: Option<u32>) -> io::Result<()> {
        let header = std::mem::take(&mut *self.0.margins.lock()).header;
        self.append(mode, |size| match size {
            0 if self.is_file() => [&header, footer].concat(),
            _ => footer.to_vec(),
        })
    }

    /// Writes the header to `log`, if that is still empty.
    pub(super) fn start_file(&self, log: &mut OpenLog) -> io::Result<()> {
        // Relaxed: see `begin`.
        if log.size > 0 || !self.0.has_margins.load(Ordering::Relaxed) {
            return Ok(());
        }
        let margins = self.0.margins.lock();
        log.refresh()?;
        if log.size == 0 { log.append(&margins.header) } else { Ok(()) }
    }

    /// Returns whether a notice after a line of this `form` would corrupt the output. A header or
    /// footer makes the file one document, such as a JSON array or a CSV table.
    pub(super) fn excludes_notices(&self, form: LineForm) -> bool {
        let Margins { header, footer, .. } = self.margins();
        // A byte order mark does not count.
        form.is_unterminated || header.iter().chain(&footer).any(u8::is_ascii_graphic)
    }

    /// Keeps `notice` for the application's warnings.
    pub(super) fn divert(&self, notice: &[u8]) {
        let mut diverted = self.0.diverted.lock();
        if diverted.len() < DIVERTED_MAX {
            diverted.push(String::from_utf8_lossy(notice).into_owned());
        }
        // Relaxed: the lock guards the notices.
        self.0.has_diverted.store(true, Ordering::Relaxed);
    }

    pub(crate) fn take_diverted(&self) -> Vec<String> {
        // Relaxed: see `divert`.
        if !self.0.has_diverted.swap(false, Ordering::Relaxed) {
            return Vec::new();
        }
        std::mem::take(&mut self.0.diverted.lock())
    }

    pub(crate) fn margins(&self) -> Margins {
        // Relaxed: see `begin`.
        if !self.0.has_margins.load(Ordering::Relaxed) {
            return Margins::default();
        }
        self.0.margins.lock().clone()
    }

    fn is_file(&self) -> bool {
        self.0.place.as_ref().is_some_and(|place| place.number().is_none())
    }

    /// Appends what `bytes` returns for the file's size, which is 0 for a stream.
    fn append(&self, mode: Option<u32>, bytes: impl Fn(u64) -> Vec<u8>) -> io::Result<()> {
        let Some(place) = &self.0.place else { return Ok(()) };
        if let Some(number) = place.number() {
            let write = |piece: &[u8]| stream::borrow(number).write_all(piece);
            return stream::write_when_ready(number, &bytes(0), STREAM_TIMEOUT, write);
        }

        let Some(mut log) = place.create_log(mode) else {
            return Err(io::Error::other(format!("cannot open {place} as a regular file")));
        };
        log.append(&bytes(log.size))
    }

    /// Notes the form of a line that is about to be written.
    #[inline]
    pub(super) fn note(&self, form: LineForm) {
        // Relaxed: the value stands alone.
        self.0.last_form.store(form.encode(), Ordering::Relaxed);
    }

    /// Returns the form of the last line. Before any line of a formatter it returns JSON, which
    /// does less harm among text than text does among JSON.
    #[cold]
    pub(super) fn form_of_notice(&self) -> LineForm {
        // Relaxed: see `note`.
        let last = LineForm::decode(self.0.last_form.load(Ordering::Relaxed));
        let stored = || match &self.0.place {
            Some(LocalTarget::File(path)) if path.is_file() => form_of_file(path),
            Some(_) | None => None,
        };
        last.or_else(stored)
            .unwrap_or(LineForm { is_json: self.has_formatter(), ..LineForm::default() })
    }
}

/// Returns whether `line` looks like a JSON object, or like the last line of an indented one.
#[inline]
fn is_object(line: &[u8]) -> bool {
    matches!(line, [b'{' | b'}', ..]) && line.trim_ascii_end().ends_with(b"}")
}

/// Returns the form of the last line of the file at `path`, if it has one.
fn form_of_file(path: &Path) -> Option<LineForm> {
    let file = File::open(path).ok()?;
    let size = file.metadata().ok()?.len();
    let start = size.saturating_sub(TAIL_BYTES_MAX);
    let mut tail = vec![0; (size - start) as usize];
    file.read_exact_at(&mut tail, start).ok()?;

    let utf16 = Utf16::of(&tail);
    let text = message_of(&tail);
    let line = text.rsplit(|byte| *byte == b'\n').find(|line| !line.is_empty())?;
    Some(LineForm { utf16, ..LineForm::of_utf8(line) })
}
