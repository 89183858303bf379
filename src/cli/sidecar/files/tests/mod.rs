//! Runs the source on real files in virtual time, with a list in place of the spool.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::time::SystemTime;

use super::*;
use crate::sidecar::pause::Pause;

mod kubelet;
mod model;
mod pauses;
mod pod_metadata;
mod power_failures;
mod scenarios;
#[cfg(target_os = "linux")]
mod truncations;

const MILLI: u64 = 1_000_000;

/// The rules of a `[[tail]]` section.
pub(super) fn rules_of(section: &str) -> Vec<rules::Rule> {
    toml::from_str::<config::Tail>(section).unwrap().rules(None).unwrap()
}

struct Batch(Vec<String>, Vec<Option<u64>>);

impl Sink for Batch {
    fn push(&mut self, record: Record<'_, Structured<'_>>, time: Option<u64>) {
        self.1.push(time);
        self.0.push(String::from_utf8_lossy(record.body.text).into_owned());
    }

    fn is_full(&self) -> bool {
        self.0.len() >= 200
    }
}

struct Rig {
    tailer: Option<Tailer>,
    dir: tempfile::TempDir,
    /// A `[[tail]]` section, in which `~` is the log directory.
    section: String,
    files_max: usize,
    booted_at: u64,
    control: Arc<Control>,
    now: Now,
    is_spool_full: bool,
    /// A sealed group, which the next round commits and a kill discards.
    in_flight: (Vec<String>, Vec<SourcePosition>),
    shipped: Vec<String>,
    /// The timestamps of the records that were read.
    times: Vec<Option<u64>>,
    warnings: String,
    pauses: Vec<Pause>,
    /// The node for which a start enables pod metadata.
    node: Option<&'static str>,
}

impl Rig {
    fn new(glob: &str, options: &str) -> Self {
        // Most tests are about files, and expect each line at once.
        let records = if options.contains("records") { "" } else { "records = 'lines'" };
        let rig = Self {
            tailer: None,
            dir: tempfile::Builder::new().prefix("files").tempdir().unwrap(),
            section: format!("path = '~/{glob}'\n{records}\n{options}"),
            files_max: 100,
            booted_at: 0,
            control: Arc::default(),
            now: Now { moment: Moment(0), wall: 1_700_000_000 * SECOND },
            is_spool_full: false,
            in_flight: Default::default(),
            shipped: Vec::new(),
            times: Vec::new(),
            warnings: String::new(),
            pauses: Vec::new(),
            node: None,
        };
        rig.path("any");
        rig
    }

    /// Creates the parent directory too.
    fn path(&self, name: &str) -> PathBuf {
        let path = self.dir.path().join("logs").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    fn pass(&mut self, millis: u64) {
        let moment = self.now.moment.after(Duration::from_millis(millis));
        self.now = Now { moment, wall: self.now.wall + millis * MILLI };
    }

    fn touch(&mut self, file: &File) {
        self.pass(1);
        // Setting only the modification time would cause a write event.
        let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(self.now.wall);
        file.set_times(fs::FileTimes::new().set_accessed(time).set_modified(time)).unwrap();
    }

    fn append(&mut self, name: &str, bytes: impl AsRef<[u8]>) {
        let mut file = File::options().append(true).create(true).open(self.path(name)).unwrap();
        file.write_all(bytes.as_ref()).unwrap();
        self.touch(&file);
    }

    fn overwrite(&mut self, name: &str, bytes: impl AsRef<[u8]>) {
        File::create(self.path(name)).unwrap();
        self.append(name, bytes);
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.path(name)).unwrap();
    }

    fn checkpoints(&self) -> PathBuf {
        self.dir.path().join("state/files")
    }

    /// Starts the source and lets it scan once.
    fn start(&mut self) {
        let state = self.dir.path().join("state");
        let (store, decoded) = Store::open(&state, InstanceId([1; 16]), false).unwrap().unwrap();
        assert!(!decoded.is_damaged);
        let logs = self.dir.path().join("logs");
        self.control = Arc::default();
        self.control.pods.set_node(self.node);
        self.control.set_rules(rules_of(&self.section.replace('~', logs.to_str().unwrap())));
        let reader = Reader::new(FileParser::new(4096), Handles::new(Budget::new(self.files_max)));
        self.tailer = Some(Tailer::new(
            self.control.clone(),
            Table::new(decoded),
            store,
            reader,
            self.booted_at,
        ));
        self.round(1);
    }

    fn kill(&mut self) {
        let saved = fs::read(self.checkpoints()).unwrap();
        (self.tailer, self.in_flight) = Default::default();
        fs::write(self.checkpoints(), saved).unwrap();
    }

    /// One round of the batcher, `millis` after the last.
    fn round(&mut self, millis: u64) {
        self.pass(millis);
        let Some(tailer) = &mut self.tailer else { return };
        if !self.is_spool_full {
            let mut batch = Batch(Vec::new(), Vec::new());
            tailer.drain(&mut batch, self.now);
            self.times.append(&mut batch.1);
            let (records, positions) =
                std::mem::replace(&mut self.in_flight, (batch.0, tailer.seal()));
            self.shipped.extend(records);
            tailer.release(&positions);
        }
        tailer.maintain(self.now);
        self.pauses.extend(tailer.take_pauses());
        self.warnings.extend(self.control.take_warnings().into_iter().map(|line| line + "\n"));
    }

    fn run(&mut self, seconds: u64) {
        (0..seconds * 10).for_each(|_| self.round(100));
    }
}

/// Compresses as the extension says.
fn compress(bytes: &[u8], extension: &str) -> Vec<u8> {
    let (mut out, level) = (Vec::new(), flate2::Compression::fast());
    match extension {
        "gz" => flate2::write::GzEncoder::new(&mut out, level).write_all(bytes).unwrap(),
        "zst" => zstd::stream::copy_encode(bytes, &mut out, 1).unwrap(),
        _ => {
            // A local header as Java streams it: deflated, without sizes, named "a".
            out = [&b"PK\x03\x04\x14\0\x08\x08\x08\0"[..], &[0; 16], b"\x01\0\0\0a"].concat();
            flate2::write::DeflateEncoder::new(&mut out, level).write_all(bytes).unwrap();
        }
    }
    out
}
