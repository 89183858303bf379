//! The lines that follow the path and the owner in a slot's `slot` and `spool` files.
//!
//! Earlier versions ignore the lines that they do not know, and drop them when they adopt the slot.
//! The notes are kept in these files so that opening a client creates no further file, and so that
//! they stay with both the arena and the spool.
//!
//! | Line | Meaning |
//! |---|---|
//! | `adopted` | The first owner has ended. |
//! | `erased` | The slot was restored from its backlog marker, or its `slot` file was empty. |
//! | `discarded` | It has only a discarded backlog's loss reports, which any destination takes. |
//! | `rings` | The client has not closed, and recovery has not read the arena. |
//! | `persistent` | The whole slot is on a disk, so it needs no backlog marker. |
//! | `var-tmp DEVICE:INODE` | The `/var/tmp` that holds the spool, if the rings are elsewhere. |
//! | `heir OWNER` | An ancestor, whose end waits for the records. It may be repeated. |
//! | `rereads` | The next run reads again all input that has not reached the spool. |
//! | `pipes` | The input comes through pipes, whose content dies with the process. |
//! | `pending START END` | Covers the spooled records neither delivered nor reported as lost. |
//! | `settings QUERY` | How the writer encoded its records. |
//! | `program CHECKSUM NAME` | The program of a client without a `name`. |
//! | `url URL` | The destination with its options, then the names of those that may be secret. |
//! | `key HASH` | The salted hash of the destination's key (see `config/tenant_key.rs`). |
//! | `refused` | The server has refused that key, and not accepted it since. |
//! | `beside DESTINATION` | Another destination of the client. It may be repeated. |
//! | `end TEXT` | An end that no receiver has been told. It may be repeated. |
//!
//! The URL leaves out the options that may hold a secret. The settings are a URL query with the
//! writer's `format`, `passthrough`, `aliases`, `timestamps`, `template`, `attributes` and each
//! `resource.NAME`, and for a local output `layout` and `time_zone`. An HTTP output spools text,
//! and has the format of its documents in `documents`. OTLP adds its `service`, and the `worker`
//! number last; without it, that is 0. `json.types` and `record.origin` are there only if on,
//! and `program` only if that names the service.

use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fmt, fs, io};

use crate::config::{Destination, KeyHash, writer_settings};
use crate::primitives::end::{End, EndKind};
use crate::primitives::ids::InstanceId;
use crate::storage::slots::Program;
use crate::storage::slots::files::{
    NEW_SLOT_FILE, NO_OWNER, SLOT_FILE, SPOOL_DIR_FILE, overwrite, read_bounded,
};
use crate::sys::fs::file::remove_if_exists;

const ADOPTED: &str = "adopted";
const DISCARDED: &str = "discarded";
const ERASED: &str = "erased";
const OPEN_RINGS: &str = "rings";
const PERSISTENT: &str = "persistent";
const VAR_TMP_PREFIX: &str = "var-tmp ";
const HEIR_PREFIX: &str = "heir ";
const REREADS: &str = "rereads";
const PIPES: &str = "pipes";
const PENDING_PREFIX: &str = "pending ";
const SETTINGS_PREFIX: &str = "settings ";
const PROGRAM_PREFIX: &str = "program ";
const URL_PREFIX: &str = "url ";
const KEY_PREFIX: &str = "key ";
const KEY_REFUSED: &str = "refused";
const BESIDE_PREFIX: &str = "beside ";
const END_PREFIX: &str = "end ";
/// The read limit. The settings come from a URL or options of at most 64 KiB, and are escaped. The
/// ends take up to 512 KiB.
pub(super) const BYTES_MAX: u64 = 1 << 20;

/// What a slot says about the run that created it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// Whether the process that created the slot has ended, so that any owner has adopted it.
    pub is_adopted: bool,
    /// Whether the slot was restored from its backlog marker, or a power failure has emptied these
    /// notes.
    pub is_erased: bool,
    /// Whether the slot has only the loss reports of a discarded backlog. Any destination may take
    /// those, since their own is often the reason for discarding.
    pub is_discarded: bool,
    /// Whether the rings may hold records that the spool lacks. That ends when the client closes,
    /// or when recovery has read them.
    pub(super) has_open_rings: bool,
    /// Whether the rings and the spool are together on a disk.
    pub(crate) is_persistent: bool,
    /// The [identity](var_tmp_identity) of the `/var/tmp` that holds the spool, if the rings are
    /// elsewhere.
    pub(super) var_tmp: Option<String>,
    /// The tokens of the process's ancestors, nearest first.
    pub(super) ancestors: Vec<String>,
    /// Whether the next run reads again all input that has not reached the spool.
    pub(super) rereads_input: bool,
    /// Whether the input comes through pipes, whose content dies with the process.
    pub(super) reads_pipes: bool,
    /// Covers the spooled records that were neither delivered nor reported as lost.
    pub(super) pending: Range<u64>,
    /// The settings with which that process encoded its records (see `config::writer_settings`).
    pub settings: Option<String>,
    /// The program that has written the records, if its client had no `name`.
    pub program: Option<Program>,
    /// How to reach the slot's destination (see `config::StoredUrl`).
    pub url: Option<String>,
    /// `None` if the destination had no key, if the slot has no records left for the key to guard,
    /// or if it is older than release 0.3.0.
    pub key: Option<KeyHash>,
    /// Whether the server has refused that key, and not accepted it since.
    pub(crate) is_key_refused: bool,
    /// The other destinations of the same client.
    pub(crate) beside: Vec<Destination>,
    /// The ends to tell once the slot's records are delivered: its own, and any it has taken over.
    pub(super) ends: Vec<End>,
}

impl Notes {
    /// Returns these notes of a `slot` file, or those in `ring_dir` if that file has lost its own.
    pub(super) fn or_beside_rings(self, ring_dir: &Path) -> Self {
        if self.settings.is_some() || self.url.is_some() {
            return self;
        }
        let beside_rings = Self::read(&ring_dir.join(SPOOL_DIR_FILE));
        if (self.is_erased || self.is_discarded) && beside_rings == Self::default() {
            self
        } else {
            beside_rings
        }
    }

    /// Reads the notes in the file at `path`. Unknown and incomplete lines are skipped.
    pub(super) fn read(path: &Path) -> Self {
        let Ok(text) = read_bounded(path, BYTES_MAX) else { return Self::default() };
        // Only this file is complete before anybody can see it.
        let is_blank = path.ends_with(SLOT_FILE) && text.bytes().all(|byte| byte == 0);

        let mut lines = text.split_inclusive('\n').filter_map(|it| it.strip_suffix('\n'));
        let is_released = lines.nth(1) == Some(NO_OWNER);
        let has = |wanted: &str| lines.clone().any(|line| line == wanted);
        let values =
            |prefix: &'static str| lines.clone().filter_map(move |it| it.strip_prefix(prefix));

        let settings = values(SETTINGS_PREFIX).next().map(str::to_owned);
        let url = values(URL_PREFIX).next().map(str::to_owned);
        // Earlier versions have neither a URL nor a line for the rings.
        let is_unclosed = settings.is_some() && url.is_none() && !has(ADOPTED) && !is_released;

        Self {
            is_adopted: has(ADOPTED),
            is_erased: has(ERASED) || is_blank,
            is_discarded: has(DISCARDED),
            has_open_rings: has(OPEN_RINGS) || is_unclosed,
            is_persistent: has(PERSISTENT),
            var_tmp: values(VAR_TMP_PREFIX).next().map(str::to_owned),
            ancestors: values(HEIR_PREFIX).map(str::to_owned).collect(),
            rereads_input: has(REREADS),
            reads_pipes: has(PIPES),
            pending: values(PENDING_PREFIX).find_map(parse_range).unwrap_or(0..0),
            program: values(PROGRAM_PREFIX).find_map(Program::parse),
            key: values(KEY_PREFIX).find_map(KeyHash::parse),
            is_key_refused: has(KEY_REFUSED),
            beside: values(BESIDE_PREFIX).filter_map(Destination::parse).collect(),
            ends: values(END_PREFIX).filter_map(End::parse).collect(),
            settings,
            url,
        }
    }

    /// Returns whether the spool is in another `/var/tmp` than the one above `spool_root`, as with
    /// `PrivateTmp=` or in a container. That it seems to be missing then shows no loss.
    pub(super) fn has_other_var_tmp(&self, spool_root: &Path) -> bool {
        self.var_tmp.is_some() && self.var_tmp != var_tmp_identity(spool_root)
    }

    /// Returns whether the client's output needs worker numbers.
    pub(super) fn has_worker(&self) -> bool {
        self.settings.as_deref().and_then(writer_settings::worker).is_some()
    }

    /// Returns how many record numbers `instance` has used, if its exact end is noted.
    pub(super) fn records_of(&self, instance: InstanceId) -> Option<u64> {
        let is_exact = |end: &&End| end.instance == instance && end.kind == EndKind::Exact;
        self.ends.iter().find(is_exact).map(|end| end.records)
    }

    /// Returns whether the run `instance` has closed and lost nothing, so that its slot has stayed
    /// only to tell its end.
    pub(super) fn has_only_end_of(&self, instance: InstanceId) -> bool {
        let [end] = &self.ends[..] else { return false };
        end.instance == instance
            && end.kind == EndKind::Exact
            && end.refused.is_empty()
            && self.pending == (end.records..end.records)
    }
}

/// Identifies the directory above `spool_root`, which outlasts a removal of all spools. The numbers
/// may change at a reboot, but they matter only beside the rings, which that erases.
pub(super) fn var_tmp_identity(spool_root: &Path) -> Option<String> {
    let metadata = fs::metadata(spool_root.parent()?).ok()?;
    Some(format!("{}:{}", metadata.dev(), metadata.ino()))
}

/// Formats a file that links a slot's ring and spool directories, for
/// `read_names` to parse. `other_dir` is the directory that the file points to, and `owner`
/// identifies the process that owns the slot.
pub(super) fn names(other_dir: &Path, owner: &str, notes: &Notes) -> String {
    format!("{}\n{owner}\n{notes}", other_dir.display())
}

/// Writes the file `slot` in `spool_dir`. It records `ring_dir`, the directory of the slot's arena,
/// and `owner`, the string that identifies the owning process.
pub(super) fn write_slot_file(
    spool_dir: &Path,
    ring_dir: &Path,
    owner: &str,
    notes: &Notes,
) -> io::Result<()> {
    let text = names(ring_dir, owner, notes);
    let fresh = spool_dir.join(NEW_SLOT_FILE);
    let path = spool_dir.join(SLOT_FILE);

    // The rename is atomic, so a crash leaves the old file intact.
    let written = fs::write(&fresh, &text).and_then(|()| fs::rename(&fresh, &path));
    let Err(error) = written else { return Ok(()) };

    let _harmless_leftover = remove_if_exists(&fresh);
    // Overwriting an allocated block works even on a full disk.
    overwrite(&path, &text).map_err(|_as_before| error)
}

fn parse_range(text: &str) -> Option<Range<u64>> {
    let (start, end) = text.split_once(' ')?;
    Some(start.parse().ok()?..end.parse().ok()?)
}

impl fmt::Display for Notes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_adopted {
            writeln!(f, "{ADOPTED}")?;
        }
        if self.is_erased {
            writeln!(f, "{ERASED}")?;
        }
        if self.is_discarded {
            writeln!(f, "{DISCARDED}")?;
        }
        if self.has_open_rings {
            writeln!(f, "{OPEN_RINGS}")?;
        }
        if self.is_persistent {
            writeln!(f, "{PERSISTENT}")?;
        }
        if let Some(identity) = &self.var_tmp {
            writeln!(f, "{VAR_TMP_PREFIX}{identity}")?;
        }
        for ancestor in &self.ancestors {
            writeln!(f, "{HEIR_PREFIX}{ancestor}")?;
        }
        if self.rereads_input {
            writeln!(f, "{REREADS}")?;
        }
        if self.reads_pipes {
            writeln!(f, "{PIPES}")?;
        }
        if self.pending.end > 0 {
            writeln!(f, "{PENDING_PREFIX}{} {}", self.pending.start, self.pending.end)?;
        }
        if let Some(settings) = &self.settings {
            writeln!(f, "{SETTINGS_PREFIX}{settings}")?;
        }
        if let Some(program) = &self.program {
            writeln!(f, "{PROGRAM_PREFIX}{program}")?;
        }
        if let Some(url) = &self.url {
            writeln!(f, "{URL_PREFIX}{url}")?;
        }
        if let Some(key) = &self.key {
            writeln!(f, "{KEY_PREFIX}{key}")?;
        }
        if self.is_key_refused {
            writeln!(f, "{KEY_REFUSED}")?;
        }
        for other in &self.beside {
            writeln!(f, "{BESIDE_PREFIX}{}", other.stored())?;
        }
        for end in &self.ends {
            writeln!(f, "{END_PREFIX}{end}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(owner: &str, lines: &str) -> Notes {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, format!("/rings\n{owner}\n{lines}")).unwrap();
        Notes::read(file.path())
    }

    #[test]
    fn golden_lines_are_read_and_written() {
        let lines = "adopted\nerased\ndiscarded\nrings\nrereads\npipes\npending 4 9\n\
            settings format=text\nprogram 0123abcd shop.py\nurl kafka://a:1/t\n\
            key 0123456789abcdef 00000001 00000002\nrefused\n\
            beside receivers://srv=file:///a.log\nbeside kafka://b:1\n";
        // Release 0.2.5 has written `left`.
        assert_eq!(read("1 2 3 4", &format!("later\nleft\n{lines}url torn")).to_string(), lines);
    }

    #[test]
    fn an_earlier_version_has_open_rings_until_it_closes_or_is_adopted() {
        assert!(read("1 2 3 4", "settings format=text\n").has_open_rings);
        assert!(!read(NO_OWNER, "settings format=text\n").has_open_rings);
        assert!(!read("1 2 3 4", "adopted\nsettings format=text\n").has_open_rings);
        assert!(!read("1 2 3 4", "settings format=text\nurl stdout://\n").has_open_rings);
    }
}
