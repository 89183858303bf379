//! Executes plans to write records.
//!
//! Positions are taken modulo the size of the output buffer, so fixed-size stores need no bounds
//! check. A record that overflows the buffer is detected and declined after its last step.

use crate::primitives::time_format::{NANOS_PER_SECOND, TimeFormat};
use crate::record::json::{self, TimeText};
use crate::record::line;
use crate::record::plan::{
    Form, Framing, Mark, OUTPUT_BYTES_MAX, PIECE_BYTES, Placeholder, Plan, STEPS_MAX, Step,
    WINDOW_BYTES, digits,
};
use crate::record::shortcut::{Integer, Radix, Shortcut, WIDTH_MAX};
use crate::record::site::Call;
use crate::record::text::{self, Text};
use crate::record::value::{Fields, Kind};

/// The number of 64-bit words in which the renderer holds a record's format arguments and attribute
/// values, one word each. It is a power of two above the maximum number of such values.
const WORDS: usize = 64;

/// The output of a plan: the value and the headers of a Kafka record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rendered<'a> {
    /// The Kafka record's value (its payload), followed by its header count and its headers.
    pub(crate) bytes: &'a [u8],
    pub(crate) value_bytes: usize,
    pub(crate) header_count: usize,
    /// The length in bytes that the log message had before JSON escaping.
    pub(crate) message_bytes: usize,
    /// The offsets in `bytes` at which the plan wrote fixed text, such as parts of the format
    /// string. They tell the LZ4 compressor where repetitions are likely. Only the first
    /// `keys.len()` entries are used, each with the hash of its text from `keys`.
    pub(crate) starts: &'a [u16],
    pub(crate) keys: &'a [u16],
}

/// Executes plans, and owns the reusable buffers that they write to.
#[derive(Debug)]
pub(crate) struct Renderer {
    window: [u8; WINDOW_BYTES + PIECE_BYTES],
    /// One word for each value of the current record. A fixed-size value is stored directly. For a
    /// variable-length value, the low 32 bits are its length and the high 32 bits its offset in
    /// `Input::bytes`.
    words: [u64; WORDS],
    /// For each step of the plan, the offset in the output buffer at which it started writing the
    /// current record.
    starts: [u16; STEPS_MAX],
    time: TimeText,
    slow_path: SlowPath,
}

/// The data of the record that is being written: its strings and other variable-length values, its
/// message and its time. Its fixed-size values are held by the `Renderer` instead.
#[derive(Clone, Copy)]
struct Input<'a> {
    /// The buffer that contains the record's variable-length values.
    bytes: &'a [u8],
    message: &'a [u8],
    nanos: u64,
}

impl<'a> Input<'a> {
    #[inline(always)]
    fn text(&self, word: u64) -> Option<&'a [u8]> {
        self.bytes.get((word >> 32) as usize..)?.get(..word as u32 as usize)
    }
}

impl Renderer {
    /// Creates a renderer for plans whose time placeholders refer to `times`.
    #[inline(never)]
    pub(crate) fn new(times: &[TimeFormat]) -> Box<Self> {
        let time = TimeText::default();
        let slow_path = SlowPath { times: times.to_vec(), ..SlowPath::default() };
        Box::new(Self { window: [0; _], words: [0; _], starts: [0; _], time, slow_path })
    }

    /// Writes the statement `call` with the `plan` that was compiled for its call site. `variable`
    /// is the bit mask of its variable-length values, and `nanos` its Unix time. Returns `None` if
    /// the plan cannot write the record or the record is malformed.
    #[inline(always)]
    pub(crate) fn call<'a>(
        &'a mut self,
        plan: &'a Plan,
        call: &Call<'_>,
        mut variable: u64,
        nanos: u64,
    ) -> Option<Rendered<'a>> {
        let mut offset = 0;
        for (place, word) in self.words.iter_mut().zip(call.words) {
            *place = u64::from_le_bytes(*word);
            if variable & 1 != 0 {
                let length = u64::from(u16::try_from(*place).ok()?);
                *place |= offset << 32;
                offset += length;
            }
            variable >>= 1;
        }
        if offset != call.bytes.len() as u64 {
            return None;
        }
        let end = self.run(plan, &Input { bytes: call.bytes, message: &[], nanos })?;
        Some(self.rendered(plan, end))
    }

    /// Writes a record whose `message` is already formatted, with a `plan` that was compiled for
    /// the names and types of `fields`. `nanos` is its Unix time. Returns `None` if the plan cannot
    /// write the record.
    pub(crate) fn shaped<'a>(
        &'a mut self,
        plan: &'a Plan,
        message: &[u8],
        mut fields: Fields<'_>,
        nanos: u64,
    ) -> Option<Rendered<'a>> {
        let bytes = fields.as_bytes();
        if bytes.len() + message.len() > OUTPUT_BYTES_MAX {
            return None;
        }
        for place in &mut self.words {
            let Some((_, kind, value)) = fields.next_encoded() else { break };
            let offset = bytes.len() - fields.as_bytes().len() - value.len();
            *place = match value.first_chunk() {
                _ if kind == Kind::String as u8 || kind == Kind::Bytes as u8 => {
                    (offset as u64) << 32 | value.len() as u64
                }
                Some(word) => u64::from_le_bytes(*word),
                None => value.first().copied().unwrap_or_default().into(),
            };
        }
        let end = self.run(plan, &Input { bytes, message, nanos })?;
        // Messages and locations are variable here, so the compressor gets no keys and must search
        // for their repetitions itself.
        Some(Rendered { keys: &[], ..self.rendered(plan, end) })
    }

    /// Executes `plan` to write one record into the renderer's output buffer. Returns the record's
    /// length in bytes, or `None` if it does not fit or a value cannot be written.
    #[inline(never)]
    fn run(&mut self, plan: &Plan, input: &Input<'_>) -> Option<usize> {
        let mut out = Output { window: &mut self.window, end: 0 };
        self.slow_path.escape_bytes = plan.escape_bytes;
        for (index, step) in plan.steps.iter().enumerate() {
            self.starts[index % STEPS_MAX] = out.end as u16;
            out.constant(step);
            let (start, word) = (out.end, self.words[usize::from(step.at) % WORDS]);
            if out.shortcut(step, word, input, &mut self.time).is_none() {
                let bytes = self.slow_path.write(
                    plan.placeholders.get(index)?,
                    step.framing,
                    word,
                    input,
                )?;
                out.copy(bytes)?;
            }
            if step.framing == Framing::Header {
                out.write_length(start)?;
            }
        }
        (out.end <= OUTPUT_BYTES_MAX).then_some(out.end)
    }

    /// Returns the record that `plan` has just written, which is the first `end` bytes of the
    /// renderer's buffer. It is inlined so that the result stays in registers.
    #[inline(always)]
    fn rendered<'a>(&'a self, plan: &'a Plan, end: usize) -> Rendered<'a> {
        let position = |mark: Mark| usize::from(self.starts[usize::from(mark.step)]) + mark.offset;
        Rendered {
            bytes: &self.window[..end],
            value_bytes: position(plan.value_end),
            header_count: plan.header_count,
            starts: &self.starts,
            keys: &plan.keys,
            message_bytes: position(plan.message[1])
                - position(plan.message[0])
                - self.slow_path.escape_bytes,
        }
    }
}

/// Scratch buffers for formatting and escaping the values that a plan's fast routines cannot
/// handle, such as strings that contain quotes.
#[derive(Debug, Default)]
struct SlowPath {
    text: Text,
    json: Vec<u8>,
    quoted: Vec<u8>,
    line: String,
    times: Vec<TimeFormat>,
    /// The number of bytes that JSON escaping has added to the log message of the record that is
    /// being written. It is subtracted to report the message's original length.
    escape_bytes: usize,
}

impl SlowPath {
    #[inline(never)]
    fn write<'a>(
        &'a mut self,
        placeholder: &Placeholder,
        framing: Framing,
        word: u64,
        input: &Input<'a>,
    ) -> Option<&'a [u8]> {
        self.text.clear();
        self.json.clear();
        self.line.clear();
        let bytes = match placeholder {
            Placeholder::Nanos | Placeholder::Timestamp => return None,
            Placeholder::Message => input.message,
            Placeholder::Value(variable, form) => {
                let argument = variable.kind.argument(word, || input.text(word))?;
                form.write(argument, variable.is_c_text, &mut self.text, &mut self.json)?
            }
            Placeholder::Time(index) => {
                let second = (input.nanos / NANOS_PER_SECOND).cast_signed();
                let nanos = (input.nanos % NANOS_PER_SECOND) as u32;
                return Some(self.times.get_mut(*index)?.text(second, nanos));
            }
            Placeholder::Column(variable, column) => {
                let argument = variable.kind.argument(word, || input.text(word))?;
                let text = Form::Text.write(
                    argument,
                    variable.is_c_text,
                    &mut self.text,
                    &mut self.json,
                )?;
                column.append(&mut self.line, text);
                return Some(self.line.as_bytes());
            }
        };
        match framing {
            _ if is_verbatim(framing, bytes) => return Some(bytes),
            Framing::Line => return line::is_printable(bytes).then_some(bytes),
            Framing::Word => {
                line::append_word(&mut self.line, bytes);
                return Some(self.line.as_bytes());
            }
            Framing::None | Framing::Header | Framing::Escaped | Framing::EscapedMessage => {}
        }
        // Invalid UTF-8 could form a character with its neighbour.
        self.quoted.clear();
        json::write_string(&mut self.quoted, str::from_utf8(bytes).ok()?.as_bytes());
        let escaped = &self.quoted[1..self.quoted.len() - 1];
        if framing == Framing::EscapedMessage {
            self.escape_bytes += escaped.len() - bytes.len();
        }
        Some(escaped)
    }
}

/// Returns whether a quick check shows that `text` can be copied as it is.
#[inline(always)]
fn is_verbatim(framing: Framing, text: &[u8]) -> bool {
    match framing {
        Framing::None | Framing::Header => true,
        Framing::Escaped | Framing::EscapedMessage => {
            json::plain_prefix::<true>(text) == text.len()
        }
        Framing::Line => line::is_printable_ascii(text),
        Framing::Word => line::is_bare_ascii(text),
    }
}

#[inline(always)]
fn is_plain_ascii(text: &[u8]) -> bool {
    text.iter().all(|byte| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\'))
}

/// Appends bytes to the buffer `window`, of which the first `end` bytes are already written. A
/// method that returns `None` leaves `end` unchanged.
struct Output<'a> {
    window: &'a mut [u8; WINDOW_BYTES + PIECE_BYTES],
    end: usize,
}

impl Output<'_> {
    #[inline(always)]
    fn store<const N: usize>(&mut self, at: usize, bytes: &[u8; N]) {
        const { assert!(N <= PIECE_BYTES) };
        if let Some(room) = self.window[at % WINDOW_BYTES..].first_chunk_mut() {
            *room = *bytes;
        }
    }

    /// Appends the first `count` of `bytes`. All `N` bytes are stored, because a fixed-size store
    /// is faster, and later output overwrites the excess.
    #[inline(always)]
    fn put<const N: usize>(&mut self, (bytes, count): ([u8; N], usize)) {
        self.store(self.end, &bytes);
        self.end += count;
    }

    #[inline(always)]
    fn constant(&mut self, step: &Step) {
        let mut at = self.end;
        self.store(at, &step.first);
        for piece in &step.more {
            at += PIECE_BYTES;
            self.store(at, piece);
        }
        self.end += usize::from(step.constant_bytes);
    }

    #[inline(always)]
    fn copy(&mut self, bytes: &[u8]) -> Option<()> {
        self.window.get_mut(self.end..)?.get_mut(..bytes.len())?.copy_from_slice(bytes);
        self.end += bytes.len();
        Some(())
    }

    #[inline(always)]
    fn shortcut(
        &mut self,
        step: &Step,
        word: u64,
        input: &Input<'_>,
        time: &mut TimeText,
    ) -> Option<()> {
        match step.shortcut {
            Shortcut::End => {}
            Shortcut::Decimal(bits) if word >> bits == 0 => self.put(digits::decimal(word)),
            Shortcut::Signed(bits) if word.cast_signed().unsigned_abs() >> bits == 0 => {
                self.put((*b"-", (word >> 63) as usize));
                self.put(digits::decimal(word.cast_signed().unsigned_abs()));
            }
            Shortcut::Integer(integer) if word >> integer.bits == 0 => self.integer(word, integer),
            Shortcut::None | Shortcut::Decimal(_) | Shortcut::Signed(_) | Shortcut::Integer(_) => {
                return None;
            }
            Shortcut::Nanos => self.copy(itoa::Buffer::new().format(input.nanos).as_bytes())?,
            Shortcut::Timestamp => {
                let start = time.start(input.nanos);
                self.put((start, start.len()));
                self.put((digits::decimals(input.nanos % NANOS_PER_SECOND, 9), 10));
                self.put((*b"Z\"", 2));
            }
            Shortcut::Message | Shortcut::Text => {
                let is_message = matches!(step.shortcut, Shortcut::Message);
                let text = if is_message { input.message } else { input.text(word)? };
                if !is_verbatim(step.framing, text) {
                    return None;
                }
                self.copy(text)?;
            }
            Shortcut::PaddedText { width, is_left } => {
                // Printable ASCII has one column per byte in every dialect.
                let text =
                    input.text(word).filter(|it| it.len() <= WIDTH_MAX && is_plain_ascii(it))?;
                let padding = usize::from(width).saturating_sub(text.len());
                self.put(([b' '; WIDTH_MAX], if is_left { 0 } else { padding }));
                // A failure means that the output is full, so the record is declined anyway.
                self.copy(text)?;
                self.put(([b' '; WIDTH_MAX], if is_left { padding } else { 0 }));
            }
            Shortcut::Digits => match input.text(word)? {
                digits @ [b'1'..=b'9', rest @ ..]
                    if rest.len() < 18 && rest.iter().all(u8::is_ascii_digit) =>
                {
                    self.copy(digits)?;
                }
                _ => return None,
            },
            Shortcut::Bool if word == 0 => self.put((*b"false", 5)),
            Shortcut::Bool => self.put((*b"true", 4)),
            Shortcut::Fixed { precision, width } => {
                self.fixed(f64::from_bits(word), precision, width)?;
            }
            Shortcut::Shortest | Shortcut::ShortestWithPoint | Shortcut::ShortestOfStdFormat => {
                self.shortest(f64::from_bits(word), step.shortcut)?;
            }
        }
        Some(())
    }

    #[inline(always)]
    fn integer(&mut self, number: u64, Integer { radix, width, fill, .. }: Integer) {
        let end = self.end + usize::from(width);
        if radix == Radix::PrefixedHex {
            self.put((*b"0x", 2));
        }
        let (digits, count) = match radix {
            Radix::Decimal => digits::decimal(number),
            _ => digits::hexadecimal(number, radix == Radix::UpperHex),
        };
        self.put(([fill; WIDTH_MAX], end.saturating_sub(self.end + count)));
        self.put((digits, count));
    }

    #[inline(always)]
    fn fixed(&mut self, number: f64, precision: u8, width: u8) -> Option<()> {
        let (whole, fraction) = text::round_fixed(number, precision.into())?;
        let (digits, count) = digits::decimal(whole);
        let decimals = if precision > 0 { usize::from(precision) + 1 } else { 0 };
        if width > 0 {
            self.put(([b' '; WIDTH_MAX], usize::from(width).saturating_sub(count + decimals)));
        }
        self.put((digits, count));
        self.put((digits::decimals(fraction, precision), decimals));
        Some(())
    }

    #[inline(always)]
    fn shortest(&mut self, number: f64, style: Shortcut) -> Option<()> {
        // No style uses an exponent for a fraction in this range.
        if !(1e-3..1e12).contains(&number) && number.to_bits() != 0 {
            return None;
        }
        // No two decimals of up to 15 digits give the same double, so such a match is the shortest.
        let thousandths = (number * 1000.0 + 0.5) as i64;
        if thousandths as f64 / 1000.0 != number {
            digits::has_no_tie(number).then_some(())?;
            return self.copy(zmij::Buffer::new().format_finite(number).as_bytes());
        }
        let (whole, fraction) = (thousandths as u64 / 1000, thousandths as u64 % 1000);
        let (decimals, length) = digits::thousandths(fraction);
        let length = match style {
            Shortcut::ShortestWithPoint => length.max(2),
            Shortcut::ShortestOfStdFormat if length == 0 && whole >= 100_000 => return None,
            _ => length,
        };
        self.put(digits::decimal(whole));
        self.put((decimals, length));
        Some(())
    }

    /// Fills in the length prefix of the Kafka header value that was written from offset `start`
    /// on. The prefix is a zig-zag varint, for which one byte before `start` is reserved. If it
    /// needs two bytes, the value is moved up by one.
    #[inline(always)]
    fn write_length(&mut self, start: usize) -> Option<()> {
        let zigzagged = 2 * (self.end - start);
        if zigzagged < 1 << 7 {
            self.store(start - 1, &[zigzagged as u8]);
            return Some(());
        }
        self.window.get_mut(start..=self.end)?.copy_within(..zigzagged / 2, 1);
        self.store(start - 1, &[zigzagged as u8 | 0x80, (zigzagged >> 7) as u8]);
        self.end += 1;
        Some(())
    }
}
