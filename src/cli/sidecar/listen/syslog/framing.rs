//! Splits a byte stream into syslog messages: octet counting, LF or NUL trailers (RFC 6587), RELP.

use super::{header, relp};
use crate::sidecar::admission::char_boundary;

/// Digits in an octet count.
const LENGTH_DIGITS_MAX: usize = 8;

/// A message, or a fragment of one that was too long to buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    /// The content, without the framing.
    pub bytes: &'a [u8],
    /// Whether it starts a message.
    pub is_first: bool,
    /// Whether it ends a message.
    pub is_last: bool,
}

/// What to do with an incomplete message at the end of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Incomplete {
    /// Leave it in the input until more arrives.
    Keep,
    /// Return it as a fragment, to free memory.
    Split,
    /// Return it as a complete message, because the stream has ended. An incomplete RELP message is
    /// not returned, since the client will send it again.
    Finish,
}

/// The framing state of one connection.
#[derive(Debug, Default)]
pub(crate) struct Deframer {
    relp: Option<relp::Session>,
    has_started: bool,
    /// Bytes left of a message whose length is known.
    remaining: Option<usize>,
    /// Whether a fragment of the current message has been returned.
    is_continued: bool,
    /// Whether the sender ends messages with NUL, so that they may contain line feeds.
    uses_nul: bool,
    /// Whether the last message had an octet count.
    uses_counts: bool,
}

impl Deframer {
    /// Removes the next frame from the front of `input`; `None` if more input is needed.
    ///
    /// # Errors
    ///
    /// If a RELP sender violates the protocol. Plain syslog has no invalid input.
    pub(crate) fn next<'a>(
        &mut self,
        input: &mut &'a [u8],
        incomplete: Incomplete,
    ) -> Result<Option<Frame<'a>>, &'static str> {
        if !self.has_started && self.relp.is_none() && relp::is_greeting(input) {
            self.relp = Some(relp::Session::default());
        }
        if self.remaining.is_none() && !self.is_continued {
            self.remaining = match &mut self.relp {
                Some(session) => session.next_message(input)?,
                None => self.take_octet_count(input),
            };
            if self.relp.is_some() && self.remaining.is_none() {
                return Ok(None);
            }
        }

        let end = match self.remaining {
            Some(length) => (length <= input.len()).then_some((length, 0)),
            None => self.find_trailer(input).map(|length| (length, 1)),
        };
        let (length, trailer) = match (end, incomplete) {
            (Some(end), _) => end,
            (None, Incomplete::Finish) if !input.is_empty() && self.relp.is_none() => {
                (input.len(), 0)
            }
            // The last character may be incomplete.
            (None, Incomplete::Split) if input.len() > 4 => {
                (char_boundary(input, input.len() - 1), 0)
            }
            (None, _) => return Ok(None),
        };

        let is_last = end.is_some() || incomplete == Incomplete::Finish;
        let frame = Frame { bytes: &input[..length], is_first: !self.is_continued, is_last };
        *input = &input[length + trailer..];
        self.remaining =
            if is_last { None } else { self.remaining.map(|remaining| remaining - length) };
        self.has_started = true;
        self.is_continued = !is_last;
        Ok(Some(frame))
    }

    /// Whether the sender speaks RELP.
    pub(crate) fn is_relp(&self) -> bool {
        self.relp.is_some()
    }

    /// Returns whether the client speaks RELP and has sent the `close` command.
    pub(crate) fn is_closed(&self) -> bool {
        self.relp.as_ref().is_some_and(|session| session.is_closed)
    }

    /// The RELP responses to send once all frames returned so far are committed.
    pub(crate) fn take_responses(&mut self) -> String {
        self.relp.as_mut().map(|session| std::mem::take(&mut session.responses)).unwrap_or_default()
    }

    /// Consumes an octet count (RFC 6587), which is a length and a space, and returns the length.
    ///
    /// A plain line may also start with a number. It is therefore taken as a count only if a
    /// `<PRI>` follows, the previous message had a count, or the length fits the first message of
    /// the stream.
    fn take_octet_count(&mut self, input: &mut &[u8]) -> Option<usize> {
        let (length, rest) = octet_count(input)?;
        let has_priority = matches!(rest, [b'<', b'0'..=b'9', ..]);
        // `1 o` may be the start of RELP's `1 open`.
        let is_first_count = || !b"open".starts_with(rest) && is_counted(length, rest);
        self.uses_counts |= has_priority || (!self.has_started && is_first_count());
        if !self.uses_counts {
            return None;
        }

        *input = rest;
        Some(length)
    }

    /// Returns the index of the line feed or NUL that ends the first message in `input`, or `None`
    /// if the message is incomplete.
    ///
    /// A NUL ends a message if it is the last byte or a new message follows it. Once the client has
    /// ended a message with NUL, line feeds are treated as part of the message, which keeps stack
    /// traces together.
    fn find_trailer(&mut self, input: &[u8]) -> Option<usize> {
        let candidates = || memchr::memchr2_iter(b'\n', 0, input);
        let is_certain = |at: &usize| match (input[*at], &input[at + 1..]) {
            (_, []) | (0, [b'<' | b'{', ..]) => true,
            (0, _) => self.uses_nul,
            (_, rest) => header::priority(rest).is_some(),
        };

        let first = || candidates().find(|at| input[*at] == b'\n' || is_certain(at));
        let looks_ahead = self.uses_nul || !self.has_started;
        let certain = if looks_ahead { candidates().find(is_certain) } else { None };
        let end = match certain {
            Some(at) if input[at] == 0 => at,
            None if self.uses_nul => return None,
            _ => first()?,
        };

        // Some senders add a line feed that their count does not include.
        self.uses_counts &= end == 0;
        self.uses_nul = input[end] == 0;
        Some(end)
    }
}

/// Splits off `LENGTH SP`.
fn octet_count(input: &[u8]) -> Option<(usize, &[u8])> {
    let digits =
        input.iter().take(LENGTH_DIGITS_MAX).take_while(|byte| byte.is_ascii_digit()).count();
    let rest = input[digits..].strip_prefix(b" ")?;
    Some((str::from_utf8(&input[..digits]).ok()?.parse().ok()?, rest))
}

/// Returns whether `length`, the number at the start of a stream, is an octet count. `input` is the
/// data after the number. It is one if `length` bytes later the data ends or another count starts.
fn is_counted(length: usize, input: &[u8]) -> bool {
    let starts_count =
        |rest: &[u8]| rest.iter().all(u8::is_ascii_digit) || octet_count(rest).is_some();
    if length == 0 {
        return false;
    }
    let Some((message, rest)) = input.split_at_checked(length) else { return false };
    if !message.contains(&b'\n') {
        return starts_count(rest);
    }

    // A line may have that length by chance, so the next count must fit too.
    octet_count(rest).and_then(|(next, rest)| rest.get(next..)).is_some_and(starts_count)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const OPEN: &str = "1 open 14 relp_version=0\n";

    /// Feeds `stream` in reads of `step` bytes. Returns messages and responses.
    fn deframe(stream: &str, step: usize) -> Result<(Vec<String>, String), &'static str> {
        let (mut deframer, mut pending, mut messages) =
            (Deframer::default(), Vec::new(), Vec::new());
        for read in stream.as_bytes().chunks(step).chain([&[][..]]) {
            pending.extend_from_slice(read);
            let mut input = &pending[..];
            let mode = |input: &[u8]| match (read.len(), input.len()) {
                (0, _) => Incomplete::Finish,
                (_, 40..) => Incomplete::Split,
                _ => Incomplete::Keep,
            };
            while let mode = mode(input)
                && let Some(frame) = deframer.next(&mut input, mode)?
            {
                messages.extend(frame.is_first.then(String::new));
                messages.last_mut().unwrap().push_str(str::from_utf8(frame.bytes).unwrap());
            }
            pending = input.to_vec();
        }
        Ok((messages, deframer.take_responses()))
    }

    proptest! {
        #[test]
        fn messages_survive_any_framing_and_read_size(
            messages in prop::collection::vec("<14>[a-c1 <é😀]{0,60}", 1..8),
            framing in 0..4,
            step in 1..200_usize,
        ) {
            let mut stream = if framing == 3 { OPEN } else { "" }.to_owned();
            for (number, text) in (2..).zip(&messages) {
                stream += &match framing {
                    0 => format!("{text}\n"),
                    1 => format!("{text}\0"),
                    2 => format!("{} {text}", text.len()),
                    _ => format!("{number} syslog {} {text}\n", text.len()),
                };
            }
            let (found, responses) = deframe(&stream, step).unwrap();
            let acknowledged = responses.matches(" rsp 6 200 OK\n").count();
            prop_assert_eq!(acknowledged, if framing == 3 { messages.len() } else { 0 });
            prop_assert_eq!(found, messages);
        }
    }

    #[test]
    fn a_split_relp_greeting_is_not_an_octet_count() {
        for step in 1..OPEN.len() {
            assert_eq!(deframe(&format!("{OPEN}2 syslog 4 <14>\n"), step).unwrap().0, ["<14>"]);
        }
    }

    #[test]
    fn the_other_trailer_stays_inside_a_message() {
        assert_eq!(deframe("<11>a\n  b\0<11>c\nd\0", 99).unwrap().0, ["<11>a\n  b", "<11>c\nd"]);
        assert_eq!(deframe("<11>a\0b\n12 c\nend", 99).unwrap().0, ["<11>a\0b", "12 c", "end"]);
    }

    #[test]
    fn octet_counts_need_no_priority_and_numbers_in_lines_stay_text() {
        for step in [1, 3, 99] {
            let messages = |stream| deframe(stream, step).unwrap().0;
            assert_eq!(messages("5 hello8 one\ntwo!2 {}"), ["hello", "one\ntwo!", "{}"]);
            assert_eq!(messages("5 <14>a5 plain"), ["<14>a", "plain"]);
            assert_eq!(messages("404 not found\n2 ab\n"), ["404 not found", "2 ab"]);
            assert_eq!(messages("5 <14>a<14>b\n2 of 3\n"), ["<14>a", "<14>b", "2 of 3"]);
        }
        assert_eq!(deframe("6 hello\n3 ab\n", 99).unwrap().0, ["hello\n", "ab\n"]);
        assert_eq!(deframe("7 apples\n13 pears\n", 99).unwrap().0, ["7 apples", "13 pears"]);
        assert_eq!(deframe("3 apples\n", 99).unwrap().0, ["3 apples"]);
    }

    #[test]
    fn a_stray_nul_does_not_hold_back_later_lines() {
        assert_eq!(deframe("<13>A\0B\nC\n", 6).unwrap().0, ["<13>A", "B", "C"]);
    }

    #[test]
    fn relp_acknowledges_only_complete_frames() {
        let session = |rest: &str| deframe(&format!("{OPEN}{rest}"), 7);
        let (messages, responses) = session("2 syslog 9 <14>").unwrap();
        assert!(messages.is_empty() && !responses.contains("2 rsp"), "{responses}");
        let (_, responses) = session("2 other 1 x\n3 close 0\n").unwrap();
        assert!(
            responses.ends_with("500 unknown command\n3 rsp 0\n0 serverclose 0\n"),
            "{responses}"
        );
        assert!(session("2 syslog 1 ab\n").is_err() && session("x syslog 1 a\n").is_err());
    }
}
