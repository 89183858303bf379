//! The users who may write to our receiver, and their SASL PLAIN check.
//!
//! Only a keyed digest of each password is kept, under a random key. The time that a check takes
//! depends neither on the password nor on whether the user exists.

use std::collections::HashMap;
use std::fmt;

use ring::hmac;
use thiserror::Error;

const LINE_BYTES_MAX: usize = 1 << 10;

/// Why a user file is invalid. The message never quotes the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum UsersError {
    #[error(
        "line {0} of the user file: expected NAME:PASSWORD, both non-empty, at most 1024 bytes"
    )]
    Line(usize),
    #[error("line {0} of the user file: duplicate user name")]
    Twice(usize),
    #[error("cannot get random bytes from the operating system")]
    NoRandom,
}

/// The password digest of each user.
pub struct Users {
    key: hmac::Key,
    digests: HashMap<Vec<u8>, hmac::Tag>,
    dummy_digest: hmac::Tag,
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Users").field("count", &self.digests.len()).finish_non_exhaustive()
    }
}

impl Users {
    /// Parses lines of `name:password`, where the password may contain colons. Empty lines and
    /// those that begin with `#` are skipped.
    pub fn parse(text: &[u8]) -> Result<Self, UsersError> {
        let random = ring::rand::SystemRandom::new();
        let key =
            hmac::Key::generate(hmac::HMAC_SHA256, &random).map_err(|_| UsersError::NoRandom)?;

        let mut digests = HashMap::new();
        for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            if line.trim_ascii().is_empty() || line[0] == b'#' {
                continue;
            }

            let colon = line.iter().position(|byte| *byte == b':');
            let (name, password) = match colon {
                Some(at) if at > 0 && at + 1 < line.len() && line.len() <= LINE_BYTES_MAX => {
                    (&line[..at], &line[at + 1..])
                }
                Some(_) | None => return Err(UsersError::Line(index + 1)),
            };
            if digests.insert(name.to_vec(), hmac::sign(&key, password)).is_some() {
                return Err(UsersError::Twice(index + 1));
            }
        }

        // Unknown users are checked against this digest, so that they take as long as known ones.
        let dummy_digest = hmac::sign(&key, b"");
        Ok(Self { key, digests, dummy_digest })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.digests.is_empty()
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.digests.contains_key(name.as_bytes())
    }

    /// Checks a SASL PLAIN message: an authorization identity (empty or the user name), the user
    /// name and the password, separated by NULs.
    pub fn check_plain(&self, message: &[u8]) -> bool {
        let mut parts = message.splitn(3, |byte| *byte == 0);
        let (Some(acts_as), Some(name), Some(password)) =
            (parts.next(), parts.next(), parts.next())
        else {
            return false;
        };

        let known = self.digests.get(name);
        let expected = known.unwrap_or(&self.dummy_digest);
        let is_right = hmac::verify(&self.key, password, expected.as_ref()).is_ok();
        is_right && known.is_some() && (acts_as.is_empty() || acts_as == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_right_password_of_a_known_user_passes() {
        let users = Users::parse(b"# writers\nalice:won:der\r\n  \r\n\nbob:b\n").unwrap();
        for message in [&b"\0alice\0won:der"[..], b"alice\0alice\0won:der", b"\0bob\0b"] {
            assert!(users.check_plain(message));
        }
        for message in [
            &b""[..],
            b"\0\0",
            b"\0alice\0",
            b"\0alice\0won",
            b"\0alice\0won:derr",
            b"\0nobody\0",
            b"\0bob\0won:der",
            b"bob\0alice\0won:der",
            b"alice\0won:der",
            b"\0alice\0won:der\0",
            b"\0# writers\0x",
        ] {
            assert!(!users.check_plain(message), "{message:?}");
        }
        assert_eq!(format!("{users:?}"), "Users { count: 2, .. }");
    }

    #[test]
    fn errors_in_a_user_file_name_the_line_without_quoting_it() {
        for (text, error) in [
            (&b"alice"[..], UsersError::Line(1)),
            (b"alice:\n", UsersError::Line(1)),
            (b"\n:secret", UsersError::Line(2)),
            (b"a:b\na:c", UsersError::Twice(2)),
        ] {
            let refused = Users::parse(text).map(drop).unwrap_err();
            assert_eq!(refused, error);
            assert!(!refused.to_string().contains("secret"));
        }
    }
}
