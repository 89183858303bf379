//! Tells apart the programs whose clients have no `name`, and so share one directory of slots.
//!
//! A program is identified by the path of its entry point, without version numbers, so that the
//! next release recovers the last one's records.

use std::fmt;
use std::path::Path;

use crate::config::Settings;
use crate::config::entry_point::{self, NAME_CHARS_MAX, without_version};
use crate::primitives::checksum;

/// Deployment tools name the directories in this one as they like.
const RELEASES_DIR: &str = "releases";

/// The identity of a program, as a slot stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program {
    /// The file name without its version, in printable ASCII.
    name: String,
    /// The checksum of the directory and the name.
    checksum: u32,
}

impl Program {
    /// Returns this process's program, unless the client has a `name` or the program is unknown.
    pub(crate) fn of_client(settings: &Settings) -> Option<Self> {
        if settings.service.is_named {
            return None;
        }
        Self::at(entry_point::own()?)
    }

    fn at(path: &Path) -> Option<Self> {
        let mut identity = String::new();
        for dir in path.ancestors().skip(1) {
            let is_release = dir.parent().is_some_and(|parent| parent.ends_with(RELEASES_DIR));
            if let Some(dir) = dir.file_name()
                && !is_release
            {
                identity += without_version(&dir.to_string_lossy());
            }
            identity.push('/');
        }
        identity += &entry_point::stem(path)?;

        let name = entry_point::name(path)?;
        Some(Self { name, checksum: checksum::crc32c(identity.as_bytes()) })
    }

    /// Parses what `Display` has written. Stored text is untrusted.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (checksum, name) = text.split_once(' ')?;
        let checksum = u32::from_str_radix(checksum, 16).ok()?;
        let is_valid = name.len() <= NAME_CHARS_MAX && name.bytes().all(|it| it.is_ascii_graphic());
        is_valid.then(|| Self { name: name.to_owned(), checksum })
    }

    pub fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x} {}", self.checksum, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(path: &str) -> Program {
        Program::at(Path::new(path)).unwrap()
    }

    #[test]
    fn a_new_release_is_the_same_program() {
        for (old, new) in [
            ("/opt/shop-1.9/shop", "/opt/shop-1.10.2/shop"),
            ("/opt/shop/v1.2/shop", "/opt/shop/v2.0-rc1/shop"),
            ("/opt/shop-1.0-SNAPSHOT.jar", "/opt/shop-1.1.jar"),
            ("/srv/shop/releases/41/app.py", "/srv/shop/releases/42/app.py"),
            ("/srv/shop/20261230101500/app.py", "/srv/shop/20261231090000/app.py"),
            ("/srv/shop-2026-12-30/app.py", "/srv/shop-2027-01-02/app.py"),
            ("/srv/shop/3cb8f5b/shop", "/srv/shop/73f86f4/shop"),
            (
                "/nix/store/b6gvzjyb2pg0kjfwrjmg1vfhh54ad73z-shop-1.0/bin/shop",
                "/nix/store/p9w7a1y5f3sq0kk8xvmzc2d4hjr6n0lg-shop-1.1/bin/shop",
            ),
        ] {
            assert_eq!(at(old), at(new), "{old}");
        }
    }

    #[test]
    fn other_names_and_directories_are_other_programs() {
        for (one, other) in [
            ("/srv/payroll.py", "/srv/thumbnails.py"),
            ("/srv/payroll/main.py", "/srv/thumbnails/main.py"),
            ("/srv/app1/main.py", "/srv/app2/main.py"),
            ("/srv/tenant-1/main.py", "/srv/tenant-2/main.py"),
            ("/srv/step_1.py", "/srv/step_2.py"),
            ("/srv/20261230_users.py", "/srv/20261230_orders.py"),
            ("/opt/shop-1.0.jar", "/opt/blog-1.0.jar"),
            ("/srv/счёт.py", "/srv/заём.py"),
        ] {
            assert_ne!(at(one), at(other), "{one}");
        }
    }

    #[test]
    fn a_stored_identity_is_stable_and_printable() {
        let program = at("/srv/shop/my\napp-1.2.py");
        assert_eq!(program.to_string(), "c9b744ea my_app");
        assert_eq!(Program::parse(&program.to_string()), Some(program));
        assert_eq!(Program::parse("0123abcd a\u{1b}"), None);
    }
}
