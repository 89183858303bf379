//! Applies the rules of [`Names`] to a whole record.

use std::borrow::Cow;

use crate::primitives::names::{LINE_NAME, TEMPLATE_NAME, is_reserved};
use crate::record::redact::echoes::{remove_echoes, remove_echoes_if};
use crate::record::redact::{Names, REDACTED, fields, text_of};
use crate::record::text::Text;
use crate::record::utf16::Utf16;
use crate::record::value::{Fields, FieldsBuf, Kind, Value};
use crate::record::{RecordView, is_binary};

/// The longest name and specification of a placeholder, which bounds the search for it.
const PLACEHOLDER_BYTES_MAX: usize = 64;

/// Redacts records into reusable buffers.
#[derive(Debug)]
pub(crate) struct Redactor {
    names: Names,
    /// The redacted values of the current record and its context.
    secrets: Vec<Text>,
    attributes: FieldsBuf,
    body: Vec<u8>,
    format: Vec<u8>,
    /// The number of records that it has changed since [`Redactor::take_count`].
    count: u64,
}

impl Redactor {
    pub(crate) fn new(names: Names) -> Self {
        Self {
            names,
            secrets: Vec::new(),
            attributes: FieldsBuf::unbounded(),
            body: Vec::new(),
            format: Vec::new(),
            count: 0,
        }
    }

    pub(crate) fn take_count(&mut self) -> u64 {
        std::mem::take(&mut self.count)
    }

    /// Implements [`Names::redacted`].
    pub(super) fn into_copy(
        mut self,
        attributes: Fields<'_>,
        context: Fields<'_>,
        message: &[u8],
    ) -> (FieldsBuf, Vec<u8>) {
        self.fill(attributes, context, message);
        (self.attributes, self.body)
    }

    /// Redacts the attributes and message of `record`. `context` must hold all of its inherited
    /// attributes, even those that another attribute with the same name overrides, because their
    /// values may still appear in the message.
    #[inline(always)]
    pub(crate) fn apply<'a>(
        &'a mut self,
        record: RecordView<'a>,
        context: Fields<'_>,
    ) -> RecordView<'a> {
        // Most records have no secret, and need no copy.
        let names = &mut self.names;
        let may_change = names.may_change_fields(context)
            || names.may_change_fields(record.fields())
            || record.format.is_some_and(|format| names.may_change_format(format))
            || names.may_change_message(record.body);
        if may_change { self.rebuild(record, context) } else { record }
    }

    #[cold]
    fn rebuild<'a>(&'a mut self, record: RecordView<'a>, context: Fields<'_>) -> RecordView<'a> {
        let masked =
            record.format.and_then(|format| self.names.mask_arguments(format, record.body));
        self.fill(record.fields(), context, masked.as_deref().unwrap_or(record.body));

        // A statement is text in some character set, and so is a framework's event, which has a
        // time of its own. Any other message may be a payload, binary or in Base64, which the
        // default must not change.
        let is_encoded =
            is_binary(record.body) || self.names.scanner.rules.masks_whole(record.body);
        if record.format.is_none() && !record.is_wall_time && is_encoded {
            self.body = match self.names.requested() {
                Some(names) => names.redacted(record.fields(), context, record.body).1,
                None => record.body.to_vec(),
            };
        }

        let mut format = record.format;
        if let Some(template) = format
            && let Cow::Owned(masked) = self.redact_template(template, record.body)
        {
            self.format = masked;
            format = Some(&self.format);
        }

        let attributes = self.attributes.fields().as_bytes();
        self.count += u64::from(attributes != record.attributes || self.body != record.body);
        RecordView { attributes, body: &self.body, format, ..record }
    }

    fn fill(&mut self, attributes: Fields<'_>, context: Fields<'_>, message: &[u8]) {
        self.secrets.clear();
        self.collect_secrets(attributes);
        self.collect_secrets(context);
        if self.names.scanner.rules.masks_whole(message) {
            // A formatter's line and a template repeat it.
            self.secrets.push(text_of(Value::String(message.trim_ascii_end())));
        }

        let body = self.redact_text(message);
        self.attributes.clear();

        // Each exception attribute is searched only once, so that repeated names cannot multiply
        // the work.
        let mut exception = [Some(&b"exception.message"[..]), Some(b"exception.stacktrace")];
        for (name, value) in attributes {
            let is_reserved = is_reserved(name);
            if is_reserved && value.kind().is_nested() {
                self.copy(b"", name, value);
            } else if let Value::String(line) = value
                && name == LINE_NAME.as_bytes()
            {
                let has_secret = *body != *message;
                let line = self.redact_line(line, has_secret);
                let line = line.unwrap_or_else(|| [&body[..], b"\n"].concat().into());
                self.attributes.push(name, Value::String(&line));
            } else if !is_reserved && self.names.masks(name, value) {
                self.attributes.push(name, Value::String(REDACTED.as_bytes()));
            } else if is_reserved {
                self.attributes.push(name, value);
            } else if let Value::String(template) = value
                && name == TEMPLATE_NAME.as_bytes()
            {
                // A template's hash must be the same as for a call with deferred formatting.
                let template = self.redact_template(template, message);
                self.attributes.push(name, Value::String(&template));
            } else if let Value::String(text) = value
                && exception.iter_mut().any(|it| it.take_if(|it| *it == name).is_some())
            {
                let text = self
                    .without_echoes(text, |text| fields::redact(&self.names.scanner, name, text));
                self.attributes.push(name, Value::String(&text));
            } else {
                self.copy(name, name, value);
            }
        }

        self.body.clear();
        self.body.extend_from_slice(&body);
    }

    /// Redacts a formatter's line. Returns `None` if the message `has_secret` and the line is in a
    /// charset in which that cannot be found.
    fn redact_line<'a>(&self, line: &'a [u8], has_secret: bool) -> Option<Cow<'a, [u8]>> {
        let redact = |text: &[u8]| {
            let redacted = self.redact_text(text);
            (*redacted != *text).then(|| redacted.into_owned())
        };
        let in_utf16 = || {
            let order = Utf16::of(line)?;
            Some(order.encode(&redact(order.decode(line).as_bytes())?))
        };

        if let Some(redacted) = redact(line).or_else(in_utf16) {
            return Some(redacted.into());
        }

        // The formatter may have masked the secret, or not shown the message.
        let is_legible = !line.contains(&0) && str::from_utf8(line).is_ok();
        (is_legible || !has_secret).then_some(line.into())
    }

    fn redact_template<'a>(&self, template: &'a [u8], message: &[u8]) -> Cow<'a, [u8]> {
        self.without_echoes(template, |text| self.mask_template(text, message))
    }

    /// Redacts the template of `message`, which may have been built from run-time text. If the only
    /// sensitive value is a placeholder, the template stays as it is, and so does its hash.
    fn mask_template<'a>(&self, template: &'a [u8], message: &[u8]) -> Cow<'a, [u8]> {
        let Cow::Owned(masked) = fields::redact(&self.names.scanner, b"", template) else {
            return template.into();
        };

        // The range of the template that redaction has changed.
        let start = template.iter().zip(&masked).take_while(|(old, new)| old == new).count();
        let from_end = template[start..].iter().rev().zip(masked.iter().rev());
        let end = template.len() - from_end.take_while(|(old, new)| old == new).count();
        if is_placeholder(&template[start..end], message) { template.into() } else { masked.into() }
    }

    fn redact_text<'a>(&self, text: &'a [u8]) -> Cow<'a, [u8]> {
        self.without_echoes(text, |text| fields::redact(&self.names.scanner, b"", text))
    }

    /// Applies `scan`, which finds fields by name, and masks each occurrence of a redacted value.
    fn without_echoes<'a>(
        &self,
        text: &'a [u8],
        scan: impl Fn(&[u8]) -> Cow<'_, [u8]>,
    ) -> Cow<'a, [u8]> {
        if self.secrets.is_empty() {
            return scan(text);
        }
        let secrets = || self.secrets.iter().map(Text::as_bytes);
        let mut text = Cow::from(text);

        // The scan may mask only the first of several words, and the rest would not be recognized.
        if !secrets().all(is_one_word) {
            remove_echoes_if(&mut text, &mut secrets(), |echo| !is_one_word(echo));
        }
        if let Cow::Owned(scanned) = scan(&text) {
            text = scanned.into();
        }
        // A single word may also be a name, which the scan had to see.
        remove_echoes(&mut text, secrets().filter(|secret| is_one_word(secret)));
        text
    }

    fn collect_secrets(&mut self, attributes: Fields<'_>) {
        for (name, value) in attributes {
            if is_reserved(name) {
                // The members of a resource or scope are attributes too.
                if let Value::Map(members) = value {
                    self.collect_secrets(members);
                }
            } else if self.names.masks(name, value) {
                self.secrets.push(text_of(value));
            }
        }
    }

    /// Appends `value` to the redacted attributes under `name`, and replaces the sensitive values
    /// nested inside it. `path` is the value's dotted path from the top-level attribute, such as
    /// `user.card`, which is matched against the names to redact.
    fn copy(&mut self, path: &[u8], name: &[u8], value: Value<'_>) {
        let redact = |text| fields::redact(&self.names.scanner, path, text);
        match value {
            Value::String(text) => self.attributes.push(name, Value::String(&redact(text))),
            Value::Bytes(bytes) if is_binary(bytes) => {
                let requested = self.names.requested();
                let masked = requested.map(|names| fields::redact(&names.scanner, path, bytes));
                self.attributes.push(name, Value::Bytes(masked.as_deref().unwrap_or(bytes)));
            }
            Value::Bytes(bytes) => self.attributes.push(name, Value::Bytes(&redact(bytes))),
            Value::Array(members) | Value::Map(members) => {
                if !self.attributes.open(name, value.kind(), 0) {
                    return;
                }

                let parent = &path[path.len().saturating_sub(fields::PATH_BYTES_MAX)..];
                let key = pair_key(members);
                for (at, (name, member)) in members.enumerate() {
                    let path: Cow<'_, _> = match (value.kind(), key) {
                        (Kind::Map, _) => [parent, name].join(&b'.').into(),
                        (_, Some(key)) if at == 1 && self.names.masks(key, member) => key.into(),
                        _ => parent.into(),
                    };
                    if self.names.masks(&path, member) {
                        self.attributes.push(name, Value::String(REDACTED.as_bytes()));
                    } else {
                        self.copy(&path, name, member);
                    }
                }
                self.attributes.close();
            }
            _ if self.names.masks_number(value) => {
                self.attributes.push(name, Value::String(REDACTED.as_bytes()));
            }
            _ => self.attributes.push(name, value),
        }
    }
}

/// Returns whether `text` is one placeholder, such as `{}`, `{name:?}`, `%s` or `%(name)s`, that
/// formatting has replaced in `message`.
fn is_placeholder(text: &[u8], message: &[u8]) -> bool {
    let inside = match text {
        [b'{', inside @ .., b'}'] | [b'%', b'(', inside @ .., b')', _] => inside,
        [b'%', _] => &[],
        _ => return false,
    };

    inside.len() <= PLACEHOLDER_BYTES_MAX
        && inside.iter().all(|byte| byte.is_ascii_alphanumeric() || b"_.:?".contains(byte))
        && !message.windows(text.len()).any(|window| window == text)
}

/// Treats the array `members` as a name-value pair, such as `["authorization", "x"]`, and returns
/// the name. Returns `None` if it has more than two members, or the first is not a string or binary
/// data.
fn pair_key(mut members: Fields<'_>) -> Option<&[u8]> {
    match (members.next()?.1, members.nth(1)) {
        (Value::String(key) | Value::Bytes(key), None) => Some(key),
        _ => None,
    }
}

fn is_one_word(text: &[u8]) -> bool {
    text.iter().copied().all(fields::is_word)
}
