//! Reads systemd's Journal Export Format with bounded memory.
//!
//! An entry is a list of fields followed by an empty line. A field is `NAME=VALUE\n`, or `NAME\n`,
//! a 64-bit little-endian length, the value and `\n`.

use std::collections::BTreeMap;
use std::io;
use std::io::{BufRead, Read};

use crate::sidecar::admission::Attribute;

const MESSAGE_BYTES_MAX: u64 = 16 << 20;
const FIELD_BYTES_MAX: u64 = 64 << 10;
/// The maximum length of a field name. journald has the same limit.
const NAME_BYTES_MAX: usize = 64;

/// One journal entry. Of a repeated field, it keeps the first value.
#[derive(Debug, Default)]
pub(super) struct Entry {
    fields: BTreeMap<String, Vec<u8>>,
    /// Whether a value exceeded its size limit.
    pub is_truncated: bool,
}

impl Entry {
    pub(crate) fn get(&self, name: &str) -> Option<&[u8]> {
        self.fields.get(name).map(Vec::as_slice)
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.get(name)?).ok()
    }

    /// Reads the next entry. The end of the input is `UnexpectedEof`, also between entries.
    pub(crate) fn read(input: &mut impl BufRead) -> io::Result<Self> {
        let mut entry = Self::default();
        loop {
            let (name, is_binary) = read_name(input)?;
            if name.is_empty() {
                return Ok(entry);
            }

            let limit = if name == "MESSAGE" { MESSAGE_BYTES_MAX } else { FIELD_BYTES_MAX };
            let mut value = Vec::new();
            if is_binary {
                let length = u64::from_le_bytes(read_array(input)?);
                input.take(length.min(limit)).read_to_end(&mut value)?;
                io::copy(&mut input.take(length.saturating_sub(limit) + 1), &mut io::sink())?;
                entry.is_truncated |= length > limit;
            } else {
                input.take(limit).read_until(b'\n', &mut value)?;
                if value.pop_if(|last| *last == b'\n').is_none() {
                    entry.is_truncated |= input.skip_until(b'\n')? > 1;
                }
            }

            if entry.fields.len() < Attribute::COUNT_MAX {
                entry.fields.entry(name).or_insert(value);
            }
        }
    }
}

/// Returns a field's name and whether its value has a length prefix.
fn read_name(input: &mut impl Read) -> io::Result<(String, bool)> {
    let mut name = String::new();
    while name.len() <= NAME_BYTES_MAX {
        match read_array(input)? {
            [end @ (b'=' | b'\n')] => return Ok((name, end == b'\n')),
            [byte] if byte.is_ascii_graphic() => name.push(byte.into()),
            _ => break,
        }
    }
    Err(io::Error::other("journalctl's output is not in export format; check `arguments`"))
}

fn read_array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes).map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_entries_are_returned() {
        let bytes = b"A=1=2\nMESSAGE\n\x03\0\0\0\0\0\0\0\n\n\xff\nA=second\n\n";
        let entry = Entry::read(&mut &bytes[..]).unwrap();
        assert_eq!((entry.text("A"), entry.get("MESSAGE")), (Some("1=2"), Some(&b"\n\n\xff"[..])));
        for end in 0..bytes.len() {
            assert_eq!(
                Entry::read(&mut &bytes[..end]).unwrap_err().kind(),
                io::ErrorKind::UnexpectedEof
            );
        }
    }

    #[test]
    fn an_oversized_value_is_truncated_and_the_next_field_is_intact() {
        let long = vec![b'x'; 100_000];
        for head in [b"A=".to_vec(), [&b"A\n"[..], &100_000_u64.to_le_bytes()].concat()] {
            let entry = Entry::read(&mut &[&head[..], &long, b"\nB=2\n\n"].concat()[..]).unwrap();
            assert_eq!(entry.get("A").unwrap().len() as u64, FIELD_BYTES_MAX);
            assert_eq!((entry.is_truncated, entry.text("B")), (true, Some("2")));
        }
    }
}
