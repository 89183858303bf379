//! The damage that fetches have skipped. Kafka's protocol cannot report it in their responses.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::outputs::kafka::wire::evidence::{Damage, DamageKind};
use crate::primitives::clock::unix_ms;
use crate::storage::segments::{Found, StoredBatch};

/// The most places that are remembered or listed. Beyond it, the oldest are omitted.
pub(super) const PLACES_MAX: usize = 1024;

/// The places by segment and byte position.
#[derive(Debug, Default)]
pub(super) struct KnownDamage(BTreeMap<(PathBuf, u64), Damage>);

impl KnownDamage {
    /// Notes what a fetch has `found` in the segment at `path`, which may be its partition's last.
    pub(super) fn observe(
        &mut self,
        path: &Path,
        found: &Found<'_>,
        is_last: bool,
    ) -> io::Result<()> {
        match *found {
            Found::Batch(batch) => self.add_valid(path, &batch),
            Found::Torn { position, bytes } if is_last => {
                self.add(path, DamageKind::Torn, position..position + bytes)?;
            }
            Found::Damaged { position, bytes } | Found::Torn { position, bytes } => {
                self.add(path, DamageKind::Invalid, position..position + bytes)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, path: &Path, kind: DamageKind, bytes: Range<u64>) -> io::Result<()> {
        self.0.insert((path.to_owned(), bytes.start), describe(path, kind, bytes)?);

        if self.0.len() > PLACES_MAX
            && let Some((oldest, _)) = self.0.iter().min_by_key(|(_, it)| it.written_ms)
        {
            self.0.remove(&oldest.clone());
        }
        Ok(())
    }

    /// Notes a valid `batch`, which dates the damage directly before it.
    fn add_valid(&mut self, path: &Path, batch: &StoredBatch<'_>) {
        if self.0.is_empty() {
            return;
        }

        // The file may have been restored.
        let place = (path.to_owned(), batch.position);
        self.0.remove(&place);

        if let Some(((file, _), damage)) = self.0.range_mut(..place).next_back()
            && file == path
            && damage.bytes.end == batch.position
        {
            damage.written_ms = batch.header.max_timestamp;
        }
    }

    /// Lists the damage in the files that still exist.
    pub(super) fn list(&mut self) -> Vec<Damage> {
        self.0.retain(|(path, _), _| path.exists());
        self.0.values().cloned().collect()
    }
}

/// Describes the `bytes` of a file in a partition's directory.
pub(super) fn describe(path: &Path, kind: DamageKind, bytes: Range<u64>) -> io::Result<Damage> {
    let partition = path.parent().and_then(Path::file_name).unwrap_or_default();
    let name = path.file_name().unwrap_or_default();
    let file = format!("{}/{}", partition.display(), name.display());
    Ok(Damage { kind, file, bytes, written_ms: unix_ms(path.metadata()?.modified()?) })
}
