//! Input files for tests: real logs from Loghub if available, and edge cases.

use std::fs;
use std::path::{Path, PathBuf};

/// Lines with unusual bytes and line endings, and no final newline.
pub const ODD: &[u8] = b"plain\n\nwith CR\r\n\rleading\nNUL \0 inside\n\xff\xfe\x80 no UTF-8\n\n\n\
    tab\tand \x1b[31mescape\x1b[0m\n\xe2\x82\xac euro\n \nlast line without a newline";

/// Files to ship: those of loghub, and one with odd lines in `dir`.
///
/// `LOGHUB` names a directory of `.log` files. If it is unset, lines are generated.
pub fn files(dir: &Path) -> Vec<PathBuf> {
    let odd = dir.join("odd.log");
    fs::write(&odd, ODD).unwrap();
    let mut files = loghub().unwrap_or_else(|| {
        let generated = dir.join("generated.log");
        let lines = (0..40_000).map(|number| format!("{number} {}\r\n", "x".repeat(number % 300)));
        fs::write(&generated, lines.collect::<String>()).unwrap();
        vec![generated]
    });
    files.push(odd);
    files
}

fn loghub() -> Option<Vec<PathBuf>> {
    let dir = std::env::var_os("LOGHUB")?;
    let mut files: Vec<PathBuf> = fs::read_dir(dir)
        .expect("LOGHUB names a directory")
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .collect();
    files.sort();
    assert!(!files.is_empty(), "LOGHUB has no .log files");
    Some(files)
}

/// Splits a file into lines, including an unterminated last one.
pub fn lines_of(bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut lines: Vec<Vec<u8>> = bytes.split(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect();
    if lines.last().is_some_and(Vec::is_empty) {
        lines.pop();
    }
    lines
}
