//! The control file, through which commands reach all processes of a name.
//!
//! ```text
//! logdrive-control 1
//! boot <boot ID, or - if unknown>
//! <key> <from> <until> <value>       one line for each request
//! crc32c <8 hex digits, of all preceding bytes>
//! ```
//!
//! Times are nanoseconds of `CLOCK_MONOTONIC`, so a request expires without its writer and
//! regardless of the wall clock. `from` also identifies the request. Writers rename a new file.
//!
//! The file has at most [`FILE_BYTES_MAX`]. It must belong to the reader or to root, and be
//! writable only by its owner. The keys `level` and `site.rate_max` override those options, and
//! unknown keys are ignored.

use std::fs::OpenOptions;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use crate::primitives::checksum::crc32c;
use crate::sys::fs::file;
use crate::sys::fs::owner::has_forced_owner;
use crate::sys::time::uptime;

/// The name of the file through which commands such as `logdrive level` send requests to an
/// application's running processes. It is in `<root>/<name>`, outside any slot, so processes that
/// start later see it too.
pub const CONTROL_FILE: &str = "@control";
const HEADER: &str = "logdrive-control 1";
const UNKNOWN_BOOT: &str = "-";
const FILE_BYTES_MAX: u64 = 16 << 10;

/// A request from the command line to an application's running processes, stored as one line of the
/// `@control` file. It is a temporary setting such as a level, or a one-time action such as sending
/// the flight recorder's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The name of the setting or action. Readers ignore keys that they do not know.
    pub key: String,
    /// When it begins to apply, as time since the boot.
    pub from: Duration,
    /// When it ends, likewise.
    pub until: Duration,
    /// The value of the setting, which must not contain a line break.
    pub value: String,
}

impl Request {
    /// Returns a string that identifies this request. A process lists it in its statistics file
    /// once it has applied the request, which confirms that to the waiting command.
    pub fn id(&self) -> String {
        format!("{}@{}", self.key, self.from.as_nanos())
    }

    /// Returns whether the request applies at `now`.
    pub fn is_active(&self, now: Duration) -> bool {
        (self.from..self.until).contains(&now)
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.splitn(4, ' ');
        let key = words.next()?.to_owned();
        let mut time = || words.next()?.parse().ok().map(Duration::from_nanos);
        let from = time()?;
        let until = time()?;
        Some(Self { key, from, until, value: words.next()?.to_owned() })
    }
}

/// Reads the requests that were written since the system booted, including expired ones. A missing
/// file has no requests.
///
/// # Errors
///
/// Fails if the file is damaged, or if a user other than `user` and root could have written it.
pub fn read(path: &Path, user: u32) -> io::Result<Vec<Request>> {
    // Without a file, a lack of descriptors or of permissions is not worth a warning.
    if path.symlink_metadata().is_err() {
        return Ok(Vec::new());
    }
    let file = match file::open_private(path, OpenOptions::new().read(true)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened?,
    };

    let metadata = file.metadata()?;
    let invalid = |reason: &str| io::Error::new(io::ErrorKind::InvalidData, reason);
    if !metadata.is_file() {
        return Err(invalid("it is not a regular file"));
    }
    let is_trusted = [user, 0].contains(&metadata.uid()) || has_forced_owner(path, &metadata);
    if !is_trusted || metadata.mode() & 0o022 != 0 {
        return Err(invalid("another user can write it"));
    }

    let mut text = String::new();
    file.take(FILE_BYTES_MAX).read_to_string(&mut text)?;
    decode(&text, uptime::boot_id().as_deref()).map_err(invalid)
}

fn decode(text: &str, boot: Option<&str>) -> Result<Vec<Request>, &'static str> {
    let (body, checksum) = text.rsplit_once("crc32c ").ok_or("it has no checksum")?;
    if checksum != format!("{:08x}\n", crc32c(body.as_bytes())) {
        return Err("its checksum does not match");
    }

    let mut lines = body.lines();
    if lines.next() != Some(HEADER) {
        return Err("its version is unknown");
    }

    let written_in = lines.next().and_then(|line| line.strip_prefix("boot "));
    let written_in = written_in.ok_or("it has no boot ID")?;
    if written_in != UNKNOWN_BOOT && boot.is_some_and(|boot| boot != written_in) {
        return Ok(Vec::new());
    }

    lines.map(|line| Request::parse(line).ok_or("a line is malformed")).collect()
}

/// Returns the text of a control file with `requests`, which is valid during the boot `boot`.
pub fn encode(requests: &[Request], boot: Option<&str>) -> String {
    let mut text = format!("{HEADER}\nboot {}\n", boot.unwrap_or(UNKNOWN_BOOT));
    for Request { key, from, until, value } in requests {
        text += &format!("{key} {} {} {value}\n", from.as_nanos(), until.as_nanos());
    }
    format!("{text}crc32c {:08x}\n", crc32c(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const GOLDEN: &str = "logdrive-control 1\nboot b1\nlevel 5000000000 65000000000 info,db=debug\n\
        crc32c da590b79\n";

    fn request() -> Request {
        let (from, until) = (Duration::from_secs(5), Duration::from_secs(65));
        Request { key: "level".to_owned(), from, until, value: "info,db=debug".to_owned() }
    }

    #[test]
    fn the_format_is_stable_and_requests_end_with_their_boot() {
        assert_eq!(encode(&[request()], Some("b1")), GOLDEN);
        assert_eq!(decode(GOLDEN, Some("b1")), Ok(vec![request()]));
        assert_eq!(decode(GOLDEN, None), Ok(vec![request()]));
        assert_eq!(decode(GOLDEN, Some("b2")), Ok(Vec::new()));
    }

    #[test]
    fn every_truncation_and_changed_byte_is_detected() {
        for at in 0..GOLDEN.len() {
            assert!(decode(&GOLDEN[..at], None).is_err(), "cut at {at}");
            let mut bytes = GOLDEN.as_bytes().to_vec();
            bytes[at] ^= 1;
            assert!(decode(str::from_utf8(&bytes).unwrap(), None).is_err(), "changed at {at}");
        }
    }

    #[test]
    fn only_a_regular_file_that_others_cannot_write_is_trusted() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link) = (dir.path().join("file"), dir.path().join("link"));
        let read = |path: &Path| read(path, file::effective_user()).ok();
        assert_eq!(read(&path), Some(Vec::new()));
        fs::write(&path, encode(&[request()], None)).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        assert_eq!(read(&path), Some(vec![request()]));
        std::os::unix::fs::symlink(&path, &link).unwrap();
        assert_eq!((read(&link), read(dir.path())), (None, None));
        fs::set_permissions(&path, Permissions::from_mode(0o664)).unwrap();
        assert_eq!(read(&path), None);
    }
}
