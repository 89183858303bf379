//! Translates the `repr` of a Python dict or list, which `text` and `json` store, into JSON.

const WORDS: [(&str, &str); 5] =
    [("True", "true"), ("False", "false"), ("None", "null"), ("(", "["), (")", "]")];

/// Returns the JSON for `literal`. Whatever has no JSON form stays as it is, and so fails to parse.
pub(super) fn to_json(literal: &[u8]) -> Vec<u8> {
    let mut json = Vec::with_capacity(literal.len());
    let mut rest = literal;
    while let Some((&byte, after)) = rest.split_first() {
        if byte == b'\'' || byte == b'"' {
            rest = append_string(&mut json, after, byte);
        } else if let Some((word, translation)) =
            WORDS.iter().find(|(word, _)| rest.starts_with(word.as_bytes()))
        {
            json.extend_from_slice(translation.as_bytes());
            rest = &rest[word.len()..];
        } else {
            json.push(byte);
            rest = after;
        }
    }
    json
}

/// Appends the string that `rest` has before the closing `quote`. Returns what follows it.
fn append_string<'a>(json: &mut Vec<u8>, mut rest: &'a [u8], quote: u8) -> &'a [u8] {
    json.push(b'"');
    loop {
        let (translation, length): (&[u8], usize) = match rest {
            [] => return rest,
            [byte, after @ ..] if *byte == quote => {
                json.push(b'"');
                return after;
            }
            [b'\\', b'\'', ..] => (b"'", 2),
            [b'\\', b'x', ..] => (br"\u00", 2),
            [b'\\', _, ..] => (&rest[..2], 2),
            [b'"', ..] => (br#"\""#, 1),
            _ => (&rest[..1], 1),
        };
        json.extend_from_slice(translation);
        rest = &rest[length..];
    }
}

#[cfg(test)]
mod tests {
    use logdrive::internals::cli::record::{FieldsBuf, Value};

    use crate::condition::attribute::Attribute;

    #[test]
    fn a_path_leads_into_the_repr_of_a_dict() {
        let repr = r#"{'id': 7, 'is': True, 'name': 'it\'s "None"\x01', 'at': {'x': (1, None)}}"#;
        let mut fields = FieldsBuf::unbounded();
        fields.push("user", Value::String(repr.as_bytes()));
        let finds = |name, value| Attribute::new(name, value).is_in(fields.fields(), None);
        assert!(finds("user.id", "7") && finds("user.is", "true"));
        assert!(finds("user.name", "it's \"None\"\u{1}") && finds("user.at.x", "[1,null]"));
        assert!(!finds("user.id", "8"));
    }
}
