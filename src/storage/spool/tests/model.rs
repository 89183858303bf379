//! Checks random operations and crashes against a model: a plain list of records.

use super::*;
use proptest::prelude::*;
use proptest::sample::Index;

/// Topic and partition. The first one is rarely resolved, so that segments become sparse.
const QUEUES: [(&str, i32); 3] = [("blocked", -1), ("plain", -1), ("keyed", MIXED_KEYS)];
const RESOLUTIONS: [Resolution; 5] = [
    Resolution::Delivered,
    Resolution::Delivered,
    Resolution::Dropped(DropReason::Rejected),
    Resolution::Dropped(DropReason::InDoubt),
    Resolution::Unconfirmed,
];

#[derive(Clone, Debug)]
enum Operation {
    Commit(usize, Vec<(u32, usize)>),
    Publish,
    Prepare,
    /// Loads a frame and holds it, instead of the previously held one.
    Hold(Index),
    Bind(Index),
    Resolve(usize, Index, u64, usize),
    Compact {
        is_urgent: bool,
        evicted: Option<Index>,
        thins: bool,
    },
    Crash,
    Reopen,
}

fn operation() -> impl Strategy<Value = Operation> {
    let batches = |bytes, count| prop::collection::vec((1u32..40, bytes), count);
    let index = any::<Index>;
    let queue = prop_oneof![1 => Just(0), 20 => 1usize..3];
    prop_oneof![
        3 => batches(0usize..500, 1..2).prop_map(|it| Operation::Commit(0, it)),
        8 => (1usize..3, batches(0..12_000, 1..5)).prop_map(|(to, it)| Operation::Commit(to, it)),
        // Larger than a segment.
        1 => batches(20_000..30_000, 3..5).prop_map(|it| Operation::Commit(1, it)),
        6 => Just(Operation::Publish),
        1 => Just(Operation::Prepare),
        2 => index().prop_map(Operation::Hold),
        2 => index().prop_map(Operation::Bind),
        20 => (queue, index(), 1u64..120, 0..RESOLUTIONS.len())
            .prop_map(|(queue, first, count, how)| Operation::Resolve(queue, first, count, how)),
        4 => any::<(bool, Option<Index>, bool)>().prop_map(|(is_urgent, evicted, thins)| {
            Operation::Compact { is_urgent, evicted, thins }
        }),
        1 => Just(Operation::Crash),
        1 => Just(Operation::Reopen),
    ]
}

/// What the spool should know about one record.
#[derive(Clone, Debug)]
struct Record {
    queue: usize,
    resolution: Option<Resolution>,
}

/// The quota of five segments.
fn options_of(store: StoreKind) -> Options {
    Options { store: Some(store), ..options(5) }
}

struct Model {
    store: StoreKind,
    dir: tempfile::TempDir,
    writer: Writer,
    reader: Reader,
    records: Vec<Record>,
    published: usize,
    batches: u64,
    held: Option<Frame>,
    /// The first record of the frame that was bound last, while none of it is resolved.
    bound: Option<(u64, SendState)>,
}

impl Model {
    fn new(store: StoreKind) -> Self {
        let dir = private_dir().unwrap();
        let (writer, reader) = create(dir.path(), INSTANCE, &options_of(store)).unwrap();
        let records = Vec::new();
        Self {
            store,
            dir,
            writer,
            reader,
            records,
            published: 0,
            batches: 0,
            held: None,
            bound: None,
        }
    }

    fn apply(&mut self, operation: Operation) {
        match operation {
            Operation::Commit(queue, batches) => self.commit(queue, &batches),
            Operation::Publish => {
                self.writer.publish();
                self.published = self.records.len();
            }
            Operation::Prepare => self.writer.prepare(Moment(0)),
            Operation::Hold(index) => self.held = self.pick(1, index).map(|it| self.load(it)),
            Operation::Bind(index) => self.bind(index),
            Operation::Resolve(queue, first, count, how) => {
                if let Some(first) = self.pick(queue, first) {
                    self.resolve(first, count, RESOLUTIONS[how]);
                }
            }
            Operation::Compact { is_urgent, evicted, thins } => {
                let sealed = self.reader.sealed_segments();
                let evicted = evicted.filter(|_| !sealed.is_empty()).map(|it| it.get(&sealed).0);
                self.reader
                    .compactor()
                    .compact(is_urgent, evicted, |it, left| thin(it, left).filter(|_| thins));
            }
            Operation::Crash => self.recover(copy_dir(self.dir.path())),
            Operation::Reopen => {
                let dir = std::mem::replace(&mut self.dir, private_dir().unwrap());
                self.recover(dir);
            }
        }
        assert_conserved(&self.reader);
        self.compare();
    }

    fn commit(&mut self, queue: usize, batches: &[(u32, usize)]) {
        match commit_to(&mut self.writer, QUEUES[queue], &[], batches) {
            Ok(_) => self.batches += batches.len() as u64,
            Err(CommitError::Full { .. }) => return,
            Err(error) => panic!("{error}"),
        }
        for (count, _) in batches {
            let end = self.records.len() + *count as usize;
            self.records.resize(end, Record { queue, resolution: None });
        }
    }

    fn unresolved(&self, queue: usize) -> Vec<u64> {
        let records = (0..).zip(&self.records[..self.published]);
        records
            .filter(|(_, it)| it.queue == queue && it.resolution.is_none())
            .map(|it| it.0)
            .collect()
    }

    fn pick(&self, queue: usize, index: Index) -> Option<u64> {
        let records = self.unresolved(queue);
        (!records.is_empty()).then(|| *index.get(&records))
    }

    fn load(&mut self, record: u64) -> Frame {
        let key = queue(QUEUES[self.records[record as usize].queue].0);
        let entry = self.reader.find(&key, record).unwrap().unwrap();
        self.reader.load(&key, &entry).unwrap().unwrap()
    }

    fn bind(&mut self, index: Index) {
        let Some(frame) = self.pick(0, index).map(|record| self.load(record)) else { return };
        if self.records[frame.first_record() as usize].resolution.is_none() {
            let base_sequence = self.records.len() as i32;
            let send_state =
                SendState { producer_id: 1 << 40, base_sequence, ..SendState::default() };
            self.reader.save_send_state(&frame, &send_state).unwrap();
            self.bound = Some((frame.first_record(), send_state));
        }
    }

    fn resolve(&mut self, first: u64, count: u64, resolution: Resolution) {
        let index = self.records[first as usize].queue;
        let records = first..(first + count).min(self.published as u64);
        let mut expected = self.unresolved(index);
        expected.retain(|record| records.contains(record));
        let resolved = self.reader.resolve_records(&queue(QUEUES[index].0), records, resolution);
        assert_eq!(Vec::from_iter(resolved.into_iter().flatten()), expected);
        expected.iter().for_each(|it| self.records[*it as usize].resolution = Some(resolution));
        self.bound.take_if(|(record, _)| expected.contains(record));
    }

    /// A new process on `dir`, for which every committed batch is published.
    fn recover(&mut self, dir: tempfile::TempDir) {
        self.held = None;
        let recovered = recover(dir.path(), &options_of(self.store)).unwrap();
        assert_eq!(recovered.instance, INSTANCE);
        assert_eq!(recovered.report.set_aside, []);
        assert!(!recovered.report.ledger_lost && !recovered.report.tail_unknown);
        assert_eq!(recovered.next_record, self.records.len() as u64);
        (self.dir, self.writer, self.reader) = (dir, recovered.writer, recovered.reader);
        self.published = self.records.len();
    }

    fn compare(&mut self) {
        for (index, (topic, _)) in QUEUES.into_iter().enumerate() {
            assert_eq!(unresolved(&mut self.reader, &queue(topic)), self.unresolved(index));
        }
        if let Some((record, send_state)) = self.bound {
            assert_eq!(self.load(record).send_state(), Some(send_state));
        }
        if let Some(held) = &self.held {
            assert_eq!(held.body(), body(held.first_record(), held.body().len()));
        }
        let totals = self.reader.totals();
        let count =
            |how| self.records.iter().filter(|it| it.resolution == Some(how)).count() as u64;
        let (delivered, dropped) = (totals.delivered, totals.dropped);
        let found = [delivered, delivered, dropped[0], dropped[3], totals.unconfirmed];
        assert_eq!(found, RESOLUTIONS.map(count));
        assert_eq!((totals.damaged, self.reader.take_damage()), (0, None));
        assert!(self.reader.take_error().is_none());
        let size = |name: &String| fs::metadata(self.dir.path().join(name)).unwrap().len();
        let bytes: u64 = segment_files(self.dir.path()).iter().map(size).sum();
        assert!(bytes <= 5 * SEGMENT_BYTES, "{bytes} bytes exceed the quota");
    }

    fn finish(mut self) {
        self.apply(Operation::Crash);
        for index in 0..QUEUES.len() {
            if let Some(first) = self.unresolved(index).first() {
                self.resolve(*first, 1 << 32, Resolution::Delivered);
            }
        }
        self.compare();
        assert!(self.reader.is_drained());
        let totals = self.reader.totals();
        assert_eq!((totals.stored_records, totals.stored_batches, totals.stored_bytes), (0, 0, 0));
        assert_eq!(totals.batches, self.batches);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn the_spool_behaves_like_a_list_of_records(
        operations in prop::collection::vec(operation(), 1..250),
        is_file: bool,
    ) {
        let mut model = Model::new(if is_file { StoreKind::File } else { StoreKind::Mapped });
        for operation in operations {
            model.apply(operation);
        }
        model.finish();
    }
}
