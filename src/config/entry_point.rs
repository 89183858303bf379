//! Finds the executable, script or jar that a process runs, for clients without a `name`.
//!
//! A launcher such as gunicorn, or a main class, finds the application in the working directory,
//! which then takes the place of its own directory.

use std::path::{Path, PathBuf};
use std::{env, fs};

use once_cell::race::OnceBox;

pub(crate) const NAME_CHARS_MAX: usize = 64;
/// What Linux appends to the path of a running executable that an upgrade has replaced.
const DELETED_SUFFIX: &str = " (deleted)";
/// Python installs launchers in `bin`, and the modules that `python -m` runs in these.
const PACKAGE_DIRS: [&str; 2] = ["site-packages", "dist-packages"];
/// The length of an abbreviated commit ID. Dates and timestamps are at least as long.
const HASH_DIGITS_MIN: usize = 7;
/// The length of a hash in a larger alphabet, such as that of Nix.
const LONG_HASH_CHARS_MIN: usize = 32;

/// It is determined once, because the process may change its directory or its root later.
static OWN: OnceBox<Option<PathBuf>> = OnceBox::new();

/// Names the script, jar or main class that this process runs, for a binding whose executable is an
/// interpreter. Only the first call has an effect, and an empty path has none.
pub fn set_entry_point(entry_point: &Path) {
    if OWN.get().is_none() && !entry_point.as_os_str().is_empty() {
        let _set_by_another_thread = OWN.set(Box::new(locate(entry_point)));
    }
}

/// Returns the path of this process's entry point, unless it is unknown.
pub(crate) fn own() -> Option<&'static Path> {
    if OWN.get().is_none() {
        let _set_by_another_thread = OWN.set(Box::new(executable()));
    }
    OWN.get()?.as_deref()
}

/// Returns the path that stands for a script, jar, module or main class.
pub fn locate(entry_point: &Path) -> Option<PathBuf> {
    let file = fs::canonicalize(entry_point).ok().filter(|path| path.is_file());
    match file {
        Some(file) if !is_launcher(&file) => Some(without_main(&file).to_owned()),
        Some(launcher) => in_working_directory(without_main(&launcher)),
        None => in_working_directory(entry_point),
    }
}

/// Returns the file name of `path` without its version.
pub(crate) fn stem(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_string_lossy();
    // A file name that starts with a date has nothing else to tell it from others.
    let stem = Some(without_version(&name)).filter(|it| !it.is_empty()).unwrap_or(&name);
    Some(stem.to_owned())
}

/// Returns the `stem` of `path` in printable ASCII.
pub fn name(path: &Path) -> Option<String> {
    let printable = |c: char| if c.is_ascii_graphic() { c } else { '_' };
    Some(stem(path)?.chars().take(NAME_CHARS_MAX).map(printable).collect())
}

fn executable() -> Option<PathBuf> {
    let path = env::current_exe().ok()?;
    let path = path.to_string_lossy();
    Some(path.strip_suffix(DELETED_SUFFIX).unwrap_or(&path).into())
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
pub(crate) fn without_version(name: &str) -> &str {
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
            assert_eq!(locate(&file), Some(expected), "{file:?}");
        }
        let class = Path::new("com.shop.Main");
        assert_eq!(locate(class), Some(here.join(class)));
    }
}
