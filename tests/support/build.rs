//! Locates artifacts that a test cannot declare as dependencies: the C library and the examples.
//! The checks build them before any test starts.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Returns the target directory of the running test's profile.
pub fn profile_dir() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    // A test is in PROFILE/build/PACKAGE/HASH/out, or with the cross toolchain in PROFILE/deps.
    test.ancestors().find(|dir| dir.join("build").is_dir()).unwrap().to_owned()
}

/// Returns the path of the artifact `name` of `make build`. Panics unless it is up to date.
pub fn artifact(name: &str) -> PathBuf {
    let path = profile_dir().with_file_name("debug").join(name);
    assert!(is_current(&path), "{} is missing or out of date; run `make build`", path.display());
    path
}

/// Returns whether `artifact` exists, and none of the sources that cargo lists for it is newer.
pub fn is_current(artifact: &Path) -> bool {
    let modified = |path: &Path| fs::metadata(path).and_then(|metadata| metadata.modified());
    let Ok(built) = modified(artifact) else { return false };
    let Ok(rule) = fs::read_to_string(artifact.with_extension("d")) else { return false };
    // The file is a rule for make, in which a backslash escapes a space.
    let rule = rule.replace("\\ ", "\0");
    let mut sources = rule.split_whitespace().skip(1).map(|source| source.replace('\0', " "));
    // A source can be dated in the future, as when it comes from a zip file.
    let is_newer = |changed: SystemTime| changed > built && changed.elapsed().is_ok();
    !sources.any(|source| modified(Path::new(&source)).is_ok_and(is_newer))
}
