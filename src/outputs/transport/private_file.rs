//! Reads a small file that may hold a secret into memory that is wiped when dropped.

use std::fs::File;
use std::io;
use std::io::Read;
use std::path::Path;

use thiserror::Error;
use zeroize::Zeroizing;

/// The size of the largest file that `read` accepts, in bytes. It leaves room for CA bundles: one
/// with all public CAs has about 230 KiB.
pub(crate) const FILE_BYTES_MAX: u64 = 4 << 20;

/// Why a file could not be read. The message never contains its contents.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("cannot read {path}: {reason}")]
pub struct Unreadable {
    path: String,
    reason: String,
}

/// The byte-order mark of UTF-8.
const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";
/// The byte-order marks of little-endian and big-endian UTF-16.
const UTF16_BOMS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

/// Reads the whole file, without any byte-order mark. May block.
///
/// Fails if the file is unreadable, larger than `FILE_BYTES_MAX`, or UTF-16.
pub fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, Unreadable> {
    let unreadable = |reason: String| Unreadable { path: shown(path), reason };
    let refused = |error: io::Error| unreadable(error.to_string());
    let file = File::open(path).map_err(refused)?;

    // Allocated at its full size, because a reallocation would leave copies of a secret behind.
    let announced = file.metadata().map_or(0, |metadata| metadata.len()).min(FILE_BYTES_MAX);
    let mut bytes = Zeroizing::new(Vec::with_capacity(announced as usize + 1));
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(refused)?;

    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(unreadable(format!("it is larger than {FILE_BYTES_MAX} bytes")));
    }
    if UTF16_BOMS.iter().any(|mark| bytes.starts_with(mark)) {
        return Err(unreadable("it is UTF-16; save it as UTF-8".to_owned()));
    }
    if bytes.starts_with(UTF8_BOM) {
        bytes.drain(..UTF8_BOM.len());
    }
    Ok(bytes)
}

/// Returns `path` for a message, unless it is a key that was given in place of its file.
fn shown(path: &Path) -> String {
    let text = path.display().to_string();
    if text.contains("-----BEGIN") { "PEM text that was given as a path".to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_is_stripped() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("password");
        std::fs::write(&path, b"\xef\xbb\xbfsecret\r\n").unwrap();
        assert_eq!(**read(&path).unwrap(), *b"secret\r\n");
        std::fs::write(&path, b"\xff\xfes\0").unwrap();
        assert!(read(&path).unwrap_err().to_string().ends_with("it is UTF-16; save it as UTF-8"));
    }
}
