//! Quoting for the commands that messages suggest.

use std::fmt::Write as _;

/// Returns `text` as one word of a shell command, without control characters.
pub fn quoted(text: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_./:,+=@%".contains(it);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }

    let mut word = "'".to_owned();
    for character in text.chars() {
        if character == '\'' {
            word.push_str(r"'\''");
        } else if character.is_control() {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                let _infallible = write!(word, r"'$'\x{byte:02x}''");
            }
        } else {
            word.push(character);
        }
    }
    word + "'"
}

/// Returns a flag with its value. A value that begins with a hyphen would be taken for a flag.
pub fn flag(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{separator}{}", quoted(value))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn the_shell_reads_a_quoted_text_as_it_was() {
        for text in ["", "a://b:1/c", "a?b&c", "it's $(id) `id` \\ \"é\"", "a\n\u{1b}\u{85}b"] {
            let word = quoted(text);
            assert!(!word.contains(char::is_control), "{word}");
            let script = format!("printf '[%s]' {word}");
            let printed = Command::new("bash").args(["-c", &script]).output().unwrap().stdout;
            assert_eq!(String::from_utf8(printed).unwrap(), format!("[{text}]"));
        }
        assert_eq!(flag("--name", "-x"), "--name=-x");
    }
}
