//! Discovery from a file of `host:port` entries, separated by newlines, commas or spaces. `#`
//! begins a comment.
//!
//! The file is reread each time and compared by content. On any file system, that detects edits,
//! renames and the symbolic links that Kubernetes swaps for a ConfigMap. Malformed entries are
//! skipped and reported.

use std::path::PathBuf;

use crate::outputs::transport::discovery::{DiscoveryError, HostSource, Hosts, Listing, Skipped};
use crate::outputs::transport::host::parse_host;
use crate::outputs::transport::private_file;

/// Reads the server list from a file.
pub struct FileSource {
    path: PathBuf,
    port: u16,
}

impl FileSource {
    /// Creates a source for the file at `path`, which need not exist yet. `port` is used for
    /// entries without a port.
    pub fn new(path: PathBuf, port: u16) -> Self {
        Self { path, port }
    }
}

impl HostSource for FileSource {
    fn hosts(&mut self) -> Result<Listing, DiscoveryError> {
        let path = self.path.display().to_string();
        let bytes = private_file::read(&self.path)?;
        let text = String::from_utf8_lossy(&bytes);

        let mut hosts = Hosts::new();
        let mut skipped = Vec::new();
        for (index, line) in text.lines().enumerate() {
            let listed = line.split('#').next().unwrap_or_default();
            let entries = listed.split([',', ' ', '\t', '\r']).filter(|entry| !entry.is_empty());
            for entry in entries {
                match parse_entry(entry, self.port) {
                    Ok(host) => hosts.push(host),
                    Err(error) => {
                        let place = format!("{path} line {}", index + 1);
                        skipped.push(Skipped::new(place, error));
                    }
                }
            }
        }
        Listing::new(&path, vec![hosts], skipped)
    }
}

fn parse_entry(entry: &str, port_default: u16) -> Result<(String, u16), String> {
    // The C library would take a stray port for an IPv4 address: 9092 is 0.0.35.132.
    if entry.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!("`{entry:.20}` is a number and no host; write host:port"));
    }
    parse_host(entry, port_default).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_reread_on_each_fetch_and_common_formats_are_accepted() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("receivers");
        let mut source = FileSource::new(path.clone(), 514);
        let message = |source: &mut FileSource| source.hosts().unwrap_err().to_string();
        assert!(message(&mut source).contains("No such file"));
        let expected = [("::1".to_owned(), 7), ("a".to_owned(), 514), ("b".to_owned(), 1)];
        for text in [
            "\u{feff}a\r\n# ours\r\n B:1 # first\n\n[::1]:7\n",
            "a,B:1,\n[::1]:7,",
            "a, b:1\t[::1]:7",
        ] {
            std::fs::write(&path, text).unwrap();
            let listing = source.hosts().unwrap();
            assert_eq!(listing.groups.concat(), expected, "{text}");
            assert_eq!(listing.skipped, [], "{text}");
        }
        std::fs::write(&path, "# nobody\n").unwrap();
        assert!(message(&mut source).contains("receivers lists no host"));
        std::fs::write(&path, b"\xff\xfea\0").unwrap();
        assert!(message(&mut source).contains("it is UTF-16; save it as UTF-8"));
    }

    #[test]
    fn a_malformed_line_is_reported_and_the_others_are_used() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("receivers");
        std::fs::write(&path, b"a:1\nb:0\nc:2\n\xff\n").unwrap();
        let listing = FileSource::new(path, 514).hosts().unwrap();
        assert_eq!(listing.groups, [[("a".to_owned(), 1), ("c".to_owned(), 2)]]);
        assert_eq!(listing.skipped.len(), 2);
        let told = listing.skipped[0].to_string();
        assert!(told.contains("receivers line 2: `b:0` has no valid port"), "{told}");
    }

    #[test]
    fn a_number_is_no_host() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("receivers");
        std::fs::write(&path, "9092\n10.0.0.1\n1a 7\n").unwrap();
        let listing = FileSource::new(path, 514).hosts().unwrap();
        assert_eq!(listing.groups, [[("10.0.0.1".to_owned(), 514), ("1a".to_owned(), 514)]]);

        let [line, word] = &listing.skipped[..] else { panic!("{listing:?}") };
        assert!(line.to_string().contains("line 1: `9092` is a number"), "{line}");
        assert!(word.to_string().contains("line 3: `7` is a number"), "{word}");
    }
}
