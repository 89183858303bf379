//! Answers Evidence requests from the receiver's directory.

use std::fs::{self, OpenOptions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::evidence::{Damage, DamageKind, Request, Response};
use crate::primitives::clock::Clock;
use crate::primitives::sort;
use crate::receiver::producer_ids;
use crate::receiver::reading::damage;
use crate::receiver::reading::damage::KnownDamage;
use crate::storage::segments::ends::EndFiles;
use crate::storage::segments::{Deleted, layout, uptime};
use crate::sys::fs::file;

/// A response gets no further file of ends, or of watermarks, once it has this much of them.
const ENDS_BYTES_MAX: u64 = 512 << 10;
/// The most that is served of the list of deleted records, which is more than retention writes.
const DELETED_BYTES_MAX: u64 = 64 << 20;

pub(super) struct Evidence {
    dir: PathBuf,
    receiver_id: i64,
    clock: Clock,
}

impl Evidence {
    pub(super) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), receiver_id: producer_ids::random(), clock: Clock::start() }
    }

    pub(super) fn respond(&self, request: &Request, skipped: &mut KnownDamage) -> Response {
        let response = self.read(request, skipped);
        response.unwrap_or_else(|_| Response::empty(ErrorCode::KafkaStorageError))
    }

    fn read(&self, request: &Request, skipped: &mut KnownDamage) -> io::Result<Response> {
        let mut response = Response {
            receiver_id: self.receiver_id,
            now_ms: self.clock.wall_ms(),
            cursor: request.cursor,
            ..Response::empty(ErrorCode::None)
        };

        for (files, position) in [
            (EndFiles::watermarks(&self.dir), &mut response.cursor.watermarks),
            (EndFiles::ends(&self.dir), &mut response.cursor.ends),
        ] {
            let add = &mut |end| response.ends.push(end);
            response.has_more |=
                files.read_after(position, request.since_ms, ENDS_BYTES_MAX, add)?;
        }
        if response.has_more {
            return Ok(response);
        }

        response.uptime = uptime::read(&self.dir)?;
        response.deleted = self.deleted(&mut response.cursor.deleted)?;
        response.damage = skipped.list();
        response.damage.extend(self.set_aside()?);
        response.damage.retain(|damage| damage.written_ms >= request.since_ms);
        Ok(response)
    }

    /// Returns the list of deleted records unless it is still in the state `known`, and updates
    /// that.
    fn deleted(&self, known: &mut u64) -> io::Result<Option<String>> {
        let opened = file::open_private(&Deleted::path(&self.dir), OpenOptions::new().read(true));
        let Some(file) = layout::unless_deleted(opened)? else { return Ok(None) };

        let metadata = file.metadata()?;
        let mut state = DefaultHasher::new();
        (metadata.ino(), metadata.len(), metadata.modified()?).hash(&mut state);
        if *known == state.finish() {
            return Ok(None);
        }

        *known = state.finish();
        io::read_to_string(file.take(DELETED_BYTES_MAX)).map(Some)
    }

    /// Lists the tails that recovery has cut from segments.
    fn set_aside(&self) -> io::Result<Vec<Damage>> {
        let mut tails = Vec::new();
        for partition in layout::partitions(&self.dir)?.iter().filter(|it| it.partition == 0) {
            for segment in layout::live_segments(&self.dir.join(partition.directory_name()))? {
                let path = layout::torn_path(&segment.path);
                let tail = fs::metadata(&path)
                    .and_then(|it| damage::describe(&path, DamageKind::SetAside, 0..it.len()));
                tails.extend(layout::unless_deleted(tail)?);
            }
        }

        sort::by_key(&mut tails, |tail| tail.written_ms);
        Ok(tails.split_off(tails.len().saturating_sub(damage::PLACES_MAX)))
    }
}
