//! Measures the time to commit one batch to the spool, read it back and mark it as delivered. The
//! spool never holds a backlog, as is the case when the receivers keep up.
//!
//! Batches alternate between a memory-mapped spool and one that is written with `pwrite`. The
//! benchmark runs on tmpfs and in `TMPDIR`. It prints both medians and the ratio of the `pwrite`
//! time to the memory-mapped time.

use std::path::{Path, PathBuf};
use std::time::Duration;

use logdrive::ids::{InstanceId, Moment};
use logdrive::internals::spool;
use logdrive::internals::spool::{Batch, Group, Options, Reader, Resolution, StoreKind, Writer};

const BATCHES: u64 = 4000;

fn main() {
    let temporary = std::env::temp_dir();
    for root in [Path::new("/dev/shm"), temporary.as_path()] {
        for kib in [4, 64, 256] {
            if root.is_dir() {
                compare(root, kib);
            }
        }
    }
}

fn compare(root: &Path, kib: usize) {
    let body = vec![0x5a; kib << 10];
    let mut spools = [StoreKind::Mapped, StoreKind::File].map(|store| Spool::new(root, store));
    let mut times = [Vec::new(), Vec::new()];
    for number in 0..BATCHES {
        for (spool, times) in spools.iter_mut().zip(&mut times) {
            times.push(spool.pass(number, &body));
        }
    }
    let [mapped, file] = times.map(|mut times| {
        times.sort();
        times[times.len() / 2].as_secs_f64() * 1e6
    });
    println!(
        "{}, {kib} KiB: {mapped:.1} us mapped, {file:.1} us by pwrite, {:.2} times",
        root.display(),
        file / mapped
    );
}

struct Spool {
    dir: PathBuf,
    writer: Writer,
    reader: Reader,
}

impl Spool {
    fn new(root: &Path, store: StoreKind) -> Self {
        let dir = root.join(format!("logdrive-bench-{}-{}", std::process::id(), store.name()));
        std::fs::create_dir(&dir).expect("a writable directory");
        let options = Options { store: Some(store), ..Options::default() };
        let (writer, reader) =
            spool::create(&dir, InstanceId([1; 16]), &options).expect("a private directory");
        Self { dir, writer, reader }
    }

    /// Commits one batch, reads it back and marks it as delivered. Returns the elapsed time.
    #[allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]
    fn pass(&mut self, number: u64, body: &[u8]) -> Duration {
        self.writer.prepare(Moment(0));
        let batch = Batch {
            topic: "bench",
            partition: -1,
            severity_max: 0,
            batch_number: number,
            first_record: number,
            record_count: 1,
            max_timestamp: 0,
            header: &[0; 61],
            body,
            // The checksum is only verified during crash recovery.
            body_crc: 0,
        };
        let group = Group { first_record: number, positions: &[], batches: &[batch] };
        let start = std::time::Instant::now();
        self.writer.commit(&group).expect("receivers keep up");
        self.writer.publish();
        let frame = self.reader.next().expect("just published");
        self.reader.resolve(&frame, Resolution::Delivered);
        start.elapsed()
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.dir).expect("our own directory");
    }
}
