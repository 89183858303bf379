//! Tells apart the programs whose clients have no `name`, and so share one directory of slots.
//!
//! A program is identified by the path of its executable, script or jar, without version numbers,
//! so that the next release recovers the last one's records. A launcher such as gunicorn, or a main
//! class, finds the application in the working directory, which then takes the place of the path.

use std::path::{Path, PathBuf};
use std::{env, fmt, fs};

use once_cell::race::OnceBox;

use crate::config::Settings;
use crate::primitives::checksum;

const NAME_CHARS_MAX: usize = 64;
/// What Linux appends to the path of a running executable that an upgrade has replaced.
const DELETED_SUFFIX: &str = " (deleted)";
/// Deployment tools name the directories in this one as they like.
const RELEASES_DIR: &str = "releases";
/// Python installs launchers in `bin`, and the modules that `python -m` runs in these.
const PACKAGE_DIRS: [&str; 2] = ["site-packages", "dist-packages"];
/// The length of an abbreviated commit ID. Dates and timestamps are at least as long.
const HASH_DIGITS_MIN: usize = 7;
/// The length of a hash in a larger alphabet, such as that of Nix.
const LONG_HASH_CHARS_MIN: usize = 32;

/// It is determined once, because the process may change its directory or its root later.
static OWN: OnceBox<Option<Program>> = OnceBox::new();

/// The identity of a program, as a slot stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Program {
    /// The file name without its version, in printable ASCII.
    name: String,
    /// The checksum of the directory and the name.
    checksum: u32,
}

/// Names the script, jar or main class that this process runs, for a binding whose executable is an
/// interpreter. Only the first call has an effect, and an empty path has none.
pub fn set_entry_point(entry_point: &Path) {
    if OWN.get().is_none() && !entry_point.as_os_str().is_empty() {
        let _set_by_another_thread = OWN.set(Box::new(Program::of_entry_point(entry_point)));
    }
}

impl Program {
    /// Returns this process's program, unless the client has a `name` or the program is unknown.
    pub(crate) fn of_client(settings: &Settings) -> Option<Self> {
        if settings.service.is_named {
            return None;
        }
        if OWN.get().is_none() {
            let _set_by_another_thread = OWN.set(Box::new(Self::of_executable()));
        }
        OWN.get()?.clone()
    }

    fn of_executable() -> Option<Self> {
        let path = env::current_exe().ok()?;
        let path = path.to_string_lossy();
        Self::at(Path::new(path.strip_suffix(DELETED_SUFFIX).unwrap_or(&path)))
    }

    fn of_entry_point(entry_point: &Path) -> Option<Self> {
        let file = fs::canonicalize(entry_point).ok().filter(|path| path.is_file());
        let path = match file {
            Some(file) if !is_launcher(&file) => without_main(&file).to_owned(),
            Some(launcher) => in_working_directory(without_main(&launcher))?,
            None => in_working_directory(entry_point)?,
        };
        Self::at(&path)
    }

    fn at(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_string_lossy();
        // A file name that starts with a date has nothing else to tell it from others.
        let name = Some(without_version(&name)).filter(|it| !it.is_empty()).unwrap_or(&name);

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
        identity += name;

        let printable = |c: char| if c.is_ascii_graphic() { c } else { '_' };
        Some(Self {
            name: name.chars().take(NAME_CHARS_MAX).map(printable).collect(),
            checksum: checksum::crc32c(identity.as_bytes()),
        })
    }

    /// Parses what `Display` has written. Stored text is untrusted.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (checksum, name) = text.split_once(' ')?;
        let checksum = u32::from_str_radix(checksum, 16).ok()?;
        let is_valid = name.len() <= NAME_CHARS_MAX && name.bytes().all(|it| it.is_ascii_graphic());
        is_valid.then(|| Self { name: name.to_owned(), checksum })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x} {}", self.checksum, self.name)
    }
}

fn is_launcher(file: &Path) -> bool {
    file.parent().is_some_and(|dir| dir.ends_with("bin"))
        || file.iter().any(|dir| PACKAGE_DIRS.iter().any(|known| dir == *known))
}

/// Returns the package that `python -m` has run, if `file` is its main module.
fn without_main(file: &Path) -> &Path {
    match file.parent() {
        Some(package) if file.ends_with("__main__.py") => package,
        Some(_) | None => file,
    }
}

fn in_working_directory(path: &Path) -> Option<PathBuf> {
    Some(env::current_dir().ok()?.join(path.file_name()?))
}

/// Cuts the name of a file or directory before its first word that is a version, date or hash.
fn without_version(name: &str) -> &str {
    const SEPARATORS: [char; 4] = ['-', '_', '+', '@'];
    let mut start = 0;
    for word in name.split(SEPARATORS) {
        if is_version(word) {
            return name[..start].trim_end_matches(SEPARATORS);
        }
        start += word.len() + 1;
    }
    name
}

fn is_version(word: &str) -> bool {
    let (first, rest) = word.split_once('.').unwrap_or((word, ""));
    let number = first.strip_prefix('v').unwrap_or(first);
    let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    let is_dotted = is_number && rest.starts_with(|next: char| next.is_ascii_digit());
    let is_year = is_number && word.len() == 4 && word.starts_with("20");

    let is_hash = first.len() >= HASH_DIGITS_MIN && first.bytes().all(|it| it.is_ascii_hexdigit());
    let is_long_hash = first.len() >= LONG_HASH_CHARS_MIN;
    let has_digit = first.bytes().any(|byte| byte.is_ascii_digit());
    is_dotted || is_year || (has_digit && (is_hash || is_long_hash))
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
    fn a_launcher_or_class_is_located_by_the_working_directory() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        let here = env::current_dir().unwrap();
        for (file, expected) in [
            ("shop/app.py", root.join("shop/app.py")),
            ("shop/__main__.py", root.join("shop")),
            ("venv/bin/gunicorn", here.join("gunicorn")),
            ("venv/site-packages/celery/__main__.py", here.join("celery")),
        ] {
            let file = root.join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, "").unwrap();
            assert_eq!(Program::of_entry_point(&file), Program::at(&expected), "{file:?}");
        }
        let class = Path::new("com.shop.Main");
        assert_eq!(Program::of_entry_point(class), Program::at(&here.join(class)));
    }

    #[test]
    fn a_stored_identity_is_stable_and_printable() {
        let program = at("/srv/shop/my\napp-1.2.py");
        assert_eq!(program.to_string(), "c9b744ea my_app");
        assert_eq!(Program::parse(&program.to_string()), Some(program));
        assert_eq!(Program::parse("0123abcd a\u{1b}"), None);
    }
}
