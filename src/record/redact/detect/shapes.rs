//! Finds the secrets that have a shape of their own: a URL's password, tokens and private keys.

use std::ops::Range;

use crate::record::redact::detect::Mask;
use crate::record::redact::detect::quotes::{Quote, after_backslashes};
use crate::record::redact::detect::values::{Extent, Place, value_at};
use crate::record::redact::detect::words::{
    is_boundary, is_random, is_stand_in, is_token, skip_back, up_to,
};
use crate::record::redact::fields::skip;
use crate::record::redact::prefilter::{ByteSet, Pattern};
use crate::record::redact::trie::Trie;

/// The words that announce a secret. Their case matters.
const WORDS: [(&str, Shape); 21] = [
    ("://", Shape::UserInfo),
    ("Bearer ", Shape::Bearer),
    ("bearer ", Shape::Bearer),
    ("IDENTIFIED BY ", Shape::SqlPassword),
    ("eyJ", Shape::Jwt),
    // OpenAI and Anthropic.
    ("sk-", Shape::Prefix),
    // Stripe.
    ("sk_live_", Shape::Prefix),
    ("rk_live_", Shape::Prefix),
    ("sk_test_", Shape::Prefix),
    // GitHub and GitLab.
    ("ghp_", Shape::Prefix),
    ("gho_", Shape::Prefix),
    ("ghs_", Shape::Prefix),
    ("ghu_", Shape::Prefix),
    ("github_pat_", Shape::Prefix),
    ("glpat-", Shape::Prefix),
    // Slack.
    ("xoxb-", Shape::Prefix),
    ("xoxp-", Shape::Prefix),
    ("/services/T", Shape::Webhook),
    // Google.
    ("AIza", Shape::Prefix),
    // Telegram.
    ("/bot", Shape::Bot),
    ("PRIVATE KEY", Shape::PrivateKey),
];
const TOKEN_BYTES_MIN: usize = 16;
/// How much of a token decides whether it is one.
const JUDGED_BYTES_MAX: usize = 64;
/// Enough for a header that names its key and its certificate.
const JWT_HEADER_BYTES_MAX: usize = 512;
/// What precedes `PRIVATE KEY` in the longest header, `BEGIN ENCRYPTED `.
const KEY_LABEL_BYTES_MAX: usize = 16;
/// The lengths of the full lines of a PEM and an OpenSSH key.
const KEY_LINE_BYTES: [usize; 2] = [64, 70];

#[derive(Clone, Copy, Debug)]
enum Shape {
    UserInfo,
    Bearer,
    SqlPassword,
    Jwt,
    /// The start of a vendor's token.
    Prefix,
    /// The path `/services/TEAM/CHANNEL/SECRET`.
    Webhook,
    /// The path `/botNUMBER:SECRET`.
    Bot,
    PrivateKey,
}

/// Maps a word to an index in [`WORDS`].
#[derive(Debug)]
pub(super) struct Shapes(Trie<u8>);

impl Shapes {
    /// Adds what the scanner must look for to `patterns`.
    pub(super) fn new(patterns: &mut Vec<Pattern>) -> Self {
        let words = Vec::from_iter(WORDS.iter().map(|(word, _)| word.as_bytes()).zip(0..));
        let exactly = |byte| ByteSet::of(&[byte]);
        patterns.extend(words.iter().map(|(word, _)| Pattern::end_of(word, exactly)));
        Self(Trie::new(&words))
    }

    /// Returns the secret that a word ending at offset `end` announces.
    pub(super) fn check<'a>(&self, text: &'a [u8], end: usize) -> Option<Mask<'a>> {
        let (start, index) = self.0.suffixes(&text[..end]).next()?;
        let (word, shape) = WORDS[usize::from(index)];
        let is_exact = text[start..end] == *word.as_bytes();
        let starts_token = is_exact && is_boundary(&text[..start]);

        let secret = match shape {
            Shape::UserInfo => password_of_url(text, end)?,
            Shape::Bearer => end..token_end(text, end, b"./+=~")?,
            Shape::SqlPassword if is_exact => string_at(text, end)?,
            Shape::Jwt if starts_token => start..jwt_end(text, end)?,
            Shape::Prefix if starts_token => start..token_end(text, end, b"")?,
            Shape::Webhook if is_exact => end..webhook_end(text, end)?,
            Shape::Bot if is_exact => end..bot_end(text, end)?,
            Shape::PrivateKey if is_exact => private_key(text, start..end)?,
            Shape::SqlPassword
            | Shape::Jwt
            | Shape::Prefix
            | Shape::Webhook
            | Shape::Bot
            | Shape::PrivateKey => {
                return None;
            }
        };
        Some(Mask::plain(secret))
    }
}

/// Returns the password of a URL whose authority begins at `start`. It may contain `/` and `@`.
fn password_of_url(text: &[u8], start: usize) -> Option<Range<usize>> {
    let colon = skip(text, start, |byte| is_token(byte) || b".%+$@".contains(&byte));
    if text.get(colon) != Some(&b':') {
        return None;
    }

    let start = colon + 1;
    let digits_end = skip(text, start, |byte| byte.is_ascii_digit());
    let is_port = digits_end > start && text.get(digits_end).is_none_or(|it| b"/?;,'".contains(it));
    if is_port {
        return None;
    }

    // The last `@` before the path ends the password.
    let mut end = None;
    for at in start..text.len() {
        match text[at..] {
            [..=b' ' | b'"', ..] | [b':', b'/', b'/', ..] => break,
            [b'/' | b'?' | b'\'' | b',', ..] if end.is_some() => break,
            [b'@', ..] => end = Some(at),
            _ => {}
        }
    }

    let end = end?;
    let is_image_tag = text[end..].starts_with(b"@sha256:");
    (!is_image_tag && !is_stand_in(&text[start..end])).then_some(start..end)
}

/// Returns the contents of the quoted string at `start`.
fn string_at(text: &[u8], start: usize) -> Option<Range<usize>> {
    Quote::at(text, start)?;
    Some(value_at(text, start, Extent::Word, Place::Unknown).range).filter(|it| !it.is_empty())
}

/// Returns the end of the token at `start`, which may also contain the bytes in `punctuation`.
fn token_end(text: &[u8], start: usize, punctuation: &[u8]) -> Option<usize> {
    let is_part = |byte| is_token(byte) || punctuation.contains(&byte);
    let head = &text[start..skip(up_to(text, start, JUDGED_BYTES_MAX), start, is_part)];
    if head.len() < TOKEN_BYTES_MIN || !is_random(head) {
        return None;
    }

    // A final dot ends the sentence.
    Some(skip_back(text, skip(text, start, is_part), |byte| byte == b'.'))
}

fn jwt_end(text: &[u8], start: usize) -> Option<usize> {
    // Without a second part, it is other JSON in Base64, such as a cursor.
    let header_end = skip(up_to(text, start, JWT_HEADER_BYTES_MAX), start, is_token);
    let has_payload = matches!(text[header_end..], [b'.', next, ..] if is_token(next));
    has_payload.then(|| token_end(text, start, b"."))?
}

fn webhook_end(text: &[u8], start: usize) -> Option<usize> {
    let team_end = skip(text, start, |byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
    text[team_end..].starts_with(b"/B").then(|| token_end(text, start, b"/"))?
}

fn bot_end(text: &[u8], start: usize) -> Option<usize> {
    let number_end = skip(text, start, |byte| byte.is_ascii_digit());
    let has_number = number_end > start && text.get(number_end) == Some(&b':');
    has_number.then(|| token_end(text, number_end + 1, b""))?
}

/// Returns what follows the header that has the words `PRIVATE KEY` at `label`, up to the footer.
fn private_key(text: &[u8], label: Range<usize>) -> Option<Range<usize>> {
    let before = &text[label.start.saturating_sub(KEY_LABEL_BYTES_MAX)..label.start];
    let is_header = before.windows(b"BEGIN ".len()).any(|word| word == b"BEGIN ");
    let after = &text[label.end..];
    let key = after.strip_prefix(b" BLOCK").unwrap_or(after).strip_prefix(b"-----")?;
    if !is_header {
        return None;
    }

    let start = text.len() - key.len();
    let mut end = start;
    while end < text.len() && !text[end..].starts_with(b"-----END") {
        if Quote::at(text, end).is_some_and(|quote| quote.bytes.ends_with(b"\"")) {
            break;
        }
        end = after_backslashes(text, end).max(end + 1);
    }
    (!text[start..end].trim_ascii().is_empty()).then_some(start..end)
}

/// Returns whether `text` is a full line of a key. A pipe can make each line a record.
pub(super) fn is_line_of_key(text: &[u8]) -> bool {
    // About 26 letters of such a line have each case. A hash or a path lacks one of them.
    const LETTERS_MIN: usize = 12;

    let count = |is_counted: fn(&u8) -> bool| text.iter().filter(|byte| is_counted(byte)).count();
    KEY_LINE_BYTES.contains(&text.len())
        && text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(byte))
        && count(u8::is_ascii_uppercase) >= LETTERS_MIN
        && count(u8::is_ascii_lowercase) >= LETTERS_MIN
}
