//! Warnings and losses that the file source reports about a file.

use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use logdrive::internals::cli::sys::file::effective_user;

use crate::sidecar::files::fingerprint::Head;
use crate::sidecar::files::table::GENERATIONS_MAX;

const WHY_LOST: &str = "the file was deleted or truncated and no rotated copy was found; keep \
    rotated files longer, or name their directory with --archives";
const WHY_GIVEN_UP: &str = "the file was deleted, and keeping it open would exceed \
    --deleted-bytes-max; check the destination, or raise that limit or spool.bytes_max";
const WHY_NO_POD: &str = "the file was deleted, and the sidecar stopped before the API server said \
    whether its pod has opted out";

/// The content of files that was lost before it was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FileLoss {
    /// The bytes that are known to have existed.
    pub(crate) bytes: u64,
    /// An estimate of the lines in them, and at least one for each file.
    pub(crate) records: u64,
}

impl FileLoss {
    /// Returns the loss of `bytes` from one file, which began with `head`.
    pub(super) fn new(bytes: u64, head: &Head) -> Self {
        Self { bytes, records: head.estimate_lines(bytes).max(1) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// No file has the content from `offset` on.
    Lost {
        offset: u64,
        loss: FileLoss,
    },
    /// Like `Lost`, for a deleted file that was closed because of `deleted_bytes_max`.
    GivenUp {
        offset: u64,
        loss: FileLoss,
    },
    /// Like `Lost`, for a deleted file whose pod was still unknown when the source stopped.
    PodUnresolved {
        offset: u64,
        loss: FileLoss,
    },
    /// A container's log that was read to its known end is gone, and may have grown before.
    Vanished,
    /// The directory has changed while it was unobserved.
    Unobserved {
        seconds: u64,
    },
    /// A matched file of this size is gone, and could not be read while it existed.
    NeverRead {
        bytes: u64,
    },
    /// An archive that is the only copy of its content ends early.
    Damaged {
        offset: u64,
        cause: String,
    },
    /// The file was truncated, and the events do not show that all its lines had been seen.
    Truncated,
    /// A power failure has destroyed the lines from `offset` on, of which `loss` is known to have
    /// been unread.
    Cut {
        offset: u64,
        loss: FileLoss,
    },
    /// The file is read as UTF-8, although it looks like UTF-16.
    UnmarkedUtf16,
    Replaced,
    Compressed,
    /// The file was skipped. It is named like a rotated copy of the log at this path, but that log
    /// was not rotated.
    NoRotation(Arc<Path>),
    TooManyFiles,
    UnknownPod,
    TooMuchMetadata,
}

impl Notice {
    /// Returns what is known to be lost, or `None` if this is not a loss.
    pub(crate) fn loss(&self) -> Option<FileLoss> {
        match self {
            Self::Lost { loss, .. } | Self::GivenUp { loss, .. } => Some(*loss),
            Self::PodUnresolved { loss, .. } => Some(*loss),
            Self::Cut { loss, .. } if loss.bytes > 0 => Some(*loss),
            Self::NeverRead { bytes } => Some(FileLoss::new(*bytes, &Head::default())),
            Self::Damaged { .. } => Some(FileLoss::new(0, &Head::default())),
            _ => None,
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost { offset, loss } => write_loss(f, *offset, loss.bytes, WHY_LOST),
            Self::GivenUp { offset, loss } => write_loss(f, *offset, loss.bytes, WHY_GIVEN_UP),
            Self::PodUnresolved { offset, loss } => write_loss(f, *offset, loss.bytes, WHY_NO_POD),
            Self::Vanished => f.write_str(
                "deleted while the sidecar did not have it open; its known lines were read, but it \
                 may have had more",
            ),
            Self::Unobserved { seconds } => write!(
                f,
                "changed while the sidecar could not watch it for {seconds} s; files that came and \
                 went in that time were not read"
            ),
            Self::NeverRead { bytes } => {
                write!(f, "lost {bytes} bytes: the file was removed before it could be read")
            }
            Self::Damaged { offset, cause } => {
                write!(f, "lost the lines after offset {offset}: the archive is damaged: {cause}")
            }
            Self::Truncated => f.write_str(
                "truncated without a complete copy; lines written just before that may be missing; \
                 to avoid this, rotate by renaming, and redirect output with >> instead of >",
            ),
            Self::Cut { offset, loss: FileLoss { bytes, .. } } => {
                write!(f, "cut at offset {offset} by a power failure or a system crash; ")?;
                match bytes {
                    0 => f.write_str("any lines that were not read by then are lost"),
                    _ => write!(f, "lost at least {bytes} bytes"),
                }
            }
            Self::UnmarkedUtf16 => f.write_str(
                "looks like UTF-16 without a byte order mark, but is read as UTF-8; set --encoding \
                 to utf-16le or utf-16be",
            ),
            Self::Replaced => f.write_str(
                "replaced by a file that starts with the same content; resuming at the checkpoint",
            ),
            Self::Compressed => f.write_str(
                "skipped: compressed files are read only as rotations of a followed file",
            ),
            Self::NoRotation(origin) => write!(
                f,
                "skipped: no glob matches it, and {} was not rotated; add it to --tail to ship it",
                origin.display()
            ),
            Self::UnknownPod => f.write_str(
                "shipping without pod metadata: the API server has not reported this pod on the \
                 node that --kubernetes-node names, or it was deleted",
            ),
            Self::TooMuchMetadata => f.write_str(
                "some of the pod's labels or annotations are left out: they are too many or too long",
            ),
            Self::TooManyFiles => write!(
                f,
                "skipping new files: the limit of {GENERATIONS_MAX} is reached; narrow the glob or remove old files"
            ),
        }
    }
}

fn write_loss(f: &mut fmt::Formatter<'_>, offset: u64, bytes: u64, why: &str) -> fmt::Result {
    match bytes {
        0 => write!(f, "any lines after offset {offset} are lost: {why}"),
        _ => write!(f, "lost at least {bytes} bytes after offset {offset}: {why}"),
    }
}

/// Describes a failure to read a file or directory.
pub(crate) fn unreadable(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            format!("cannot read: {error}; grant read access to user ID {}", effective_user())
        }
        _ => format!("cannot read: {error}"),
    }
}
