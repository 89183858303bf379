//! A receiver's directory, written in simulated time.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{BatchIdentity, End, Loss, loss};
use logdrive::internals::cli::batch;
use logdrive::internals::cli::batch::{Builder, Compressor, Origin, Record};
use logdrive::internals::cli::segments::{Deleted, EndFiles, RecordRanges, layout};
use logdrive::internals::testing::segments::UptimeWriter;

/// A record, which is sent in a batch of its own.
#[derive(Clone)]
pub(super) struct Sent {
    pub instance: InstanceId,
    pub number: u64,
    pub timestamp_ms: i64,
    pub report: Option<Loss>,
}

struct Segment {
    path: PathBuf,
    created_ms: i64,
    written_ms: i64,
    records: RecordRanges,
}

pub(super) struct Store {
    pub dir: PathBuf,
    pub uptime: UptimeWriter,
    file_age_ms: i64,
    segments: VecDeque<Segment>,
    next_offset: u64,
}

impl Store {
    pub(super) fn new(dir: PathBuf, file_age_ms: i64) -> Self {
        for name in ["app-0", "ends", "watermarks"] {
            fs::create_dir_all(dir.join(name)).unwrap();
        }
        Self {
            uptime: UptimeWriter::new(&dir),
            dir,
            file_age_ms,
            segments: VecDeque::new(),
            next_offset: 0,
        }
    }

    pub(super) fn append(&mut self, sent: &Sent, now_ms: i64) {
        if self.segments.back().is_none_or(|last| now_ms - last.created_ms >= self.file_age_ms) {
            let path = self.dir.join("app-0").join(layout::segment_name(self.next_offset));
            let records = RecordRanges::new();
            self.segments.push_back(Segment {
                path,
                created_ms: now_ms,
                written_ms: now_ms,
                records,
            });
        }
        let segment = self.segments.back_mut().unwrap();
        segment.written_ms = now_ms;
        segment.records.entry(sent.instance).or_default().push(sent.number..sent.number + 1);
        if let Some(loss) = &sent.report {
            segment.records.entry(loss.instance).or_default().push(loss.records.clone());
        }
        write(&segment.path, &encode(sent, self.next_offset), now_ms);
        self.next_offset += 1;
    }

    pub(super) fn tell(&self, end: &End, now_ms: i64) {
        let dir = self.dir.join(if end.is_watermark() { "watermarks" } else { "ends" });
        let path = dir.join(format!("{:020}", now_ms - now_ms % self.file_age_ms));
        let line = format!("{}\n", End { received_ms: Some(now_ms), ..end.clone() });
        write(&path, line.as_bytes(), now_ms);
    }

    pub(super) fn expire(&mut self, before_ms: i64) {
        let mut deleted = Deleted::read(&self.dir).unwrap();
        deleted.before_ms = Some(before_ms);
        while self.segments.front().is_some_and(|first| first.written_ms < before_ms) {
            let segment = self.segments.pop_front().unwrap();
            deleted.add(segment.records);
            fs::remove_file(segment.path).unwrap();
        }
        deleted.write(&self.dir).unwrap();
        for files in [EndFiles::ends(&self.dir), EndFiles::watermarks(&self.dir)] {
            files.delete_before(before_ms - self.file_age_ms).unwrap();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }
}

fn write(path: &PathBuf, bytes: &[u8], now_ms: i64) {
    let mut file = File::options().append(true).create(true).open(path).unwrap();
    file.write_all(bytes).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_millis(now_ms as u64)).unwrap();
}

fn encode(sent: &Sent, offset: u64) -> Vec<u8> {
    let Sent { instance, number, timestamp_ms, .. } = *sent;
    let mut builder = Builder::default();
    builder.set_origin(Some(Origin::encode("shop", "web1").as_bytes().into()));
    let report = sent.report.as_ref().map(Loss::to_header);
    let headers = report.iter().map(|value| (loss::HEADER_NAME.as_bytes(), Some(&value[..])));
    builder.push(&Record { timestamp_ms, key: None, value: None, headers });
    let identity = BatchIdentity { instance, batch: number, first_record: number, record_count: 1 };
    let mut body = Vec::new();
    let mut sealed = builder.seal(&identity, &mut Compressor::none(), &mut body).unwrap();
    batch::bind(&mut sealed.header, sealed.body_crc, sealed.body_bytes, 1, 0, 0);
    batch::set_base_offset(&mut sealed.header, offset);
    [&sealed.header[..], &body].concat()
}
