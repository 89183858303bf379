//! Maps attributes to valid structured data (RFC 5424, section 6.3).

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::header::{Header, is_name_byte};

/// The ID of the structured data element that holds a record's attributes. 32473 is the private
/// enterprise number that RFC 5612 reserves for documentation.
const ATTRIBUTES_ID: &str = "logdrive@32473";
const NAME_BYTES_MAX: usize = 32;

/// One `name="value"` parameter in the structured data of a syslog message. It holds one attribute,
/// or a piece of an attribute that is split across messages.
#[derive(Clone)]
pub(super) struct Parameter<'a> {
    pub element: &'a str,
    /// The parameter's name. It is empty if this entry is only a placeholder for a structured data
    /// element that has no parameters, written as `[ID]`.
    pub name: Cow<'a, [u8]>,
    pub value: Cow<'a, str>,
}

/// Converts a record's attributes to syslog structured data parameters, grouped by element. Omits
/// attributes whose information is already in the message's `header`. If `is_bsd` is set, the
/// format is RFC 3164, and all parameters go into one element, `ATTRIBUTES_ID`.
pub(super) fn collect<'a>(
    attributes: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    header: &Header<'a>,
    is_bsd: bool,
) -> Vec<Parameter<'a>> {
    let mut parameters = Vec::new();
    let mut names = Names::default();
    for (name, value) in attributes.filter(|(name, value)| !header.contains(name, value, is_bsd)) {
        let (element, name) = match header.element_of(name).filter(|_| !is_bsd) {
            Some((ATTRIBUTES_ID, name)) => (ATTRIBUTES_ID, names.unique(name)),
            Some((element, name)) if !name.is_empty() || value.is_empty() => {
                (element, sanitize(name))
            }
            _ => (ATTRIBUTES_ID, names.unique(name)),
        };
        parameters.push(Parameter { element, name, value: String::from_utf8_lossy(value) });
    }
    group(&mut parameters);
    parameters
}

/// Sorts syslog structured data parameters so that those of one element (`[ID name="value" ...]`)
/// are adjacent, because an element's ID may occur only once in a message.
pub(super) fn group(parameters: &mut [Parameter<'_>]) {
    parameters.sort_by_key(|one| (one.element == ATTRIBUTES_ID, one.element));
}

/// The parameter names that a message already uses, each with the last number that was appended to
/// make a repeated name unique (`name_2`, `name_3`). syslog-ng keeps only one value per name.
#[derive(Default)]
struct Names<'a>(BTreeMap<Cow<'a, [u8]>, u32>);

impl<'a> Names<'a> {
    fn unique(&mut self, name: &'a [u8]) -> Cow<'a, [u8]> {
        let base = sanitize(if name.is_empty() { b"_" } else { name });
        let mut name = base.clone();
        while self.0.contains_key(&name) {
            let number = self.0.entry(base.clone()).or_default();
            *number += 1;
            let suffix = format!("_{number}");
            let kept = base.iter().copied().take(NAME_BYTES_MAX - suffix.len());
            name = kept.chain(suffix.bytes()).collect();
        }
        self.0.insert(name.clone(), 1);
        name
    }
}

fn sanitize(name: &[u8]) -> Cow<'_, [u8]> {
    let name = &name[..name.len().min(NAME_BYTES_MAX)];
    if name.iter().copied().all(is_name_byte) {
        return name.into();
    }
    name.iter().map(|byte| if is_name_byte(*byte) { *byte } else { b'_' }).collect()
}
