//! Lists and fetches the partitions of one topic from their leaders, or from one receiver.
//!
//! A failed request is repeated with new metadata for `request.timeout`, which by default outlasts
//! the election of a leader.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::io;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use logdrive::internals::cli::config::Settings;
use logdrive::internals::cli::kafka::metadata::NO_TOPIC_ID;
use logdrive::internals::cli::kafka::{ApiKey, ErrorCode, Reader, metadata};
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::segments::Piece;
use logdrive::internals::cli::segments::layout::TopicPartition;
use logdrive::internals::cli::segments::source::{SourceError, SourceFile};

use crate::consumer::broker::Request;
use crate::consumer::cluster::{Cluster, Endpoint, SharedCluster};
use crate::consumer::failure::Failure;
use crate::consumer::partition::Partition;
use crate::consumer::wire;
use crate::consumer::wire::{EARLIEST, LATEST};
use crate::stdio;

/// Before version 4, a Metadata request may create the topic.
pub(super) const METADATA_VERSIONS: RangeInclusive<i16> = 4..=12;
const OFFSET_OUT_OF_RANGE: ErrorCode = ErrorCode::Other(1);
/// The memory for fetched batches, which the partitions share equally.
const BUFFERED_BYTES_MAX: usize = 32 << 20;
/// The limits of one Fetch response. Its first batch may exceed them.
const PARTITION_BYTES_MAX: usize = 1 << 20;
const RESPONSE_BYTES_MAX: i32 = 8 << 20;
const FETCH_WAIT_MS_MAX: i32 = 50;
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// How long a request to a receiver is repeated. No other server can take its place.
pub(super) const RECEIVER_RETRY_TIME: Duration = Duration::from_secs(1);

pub(super) struct Topic {
    pub name: String,
    /// The receiver that has its only partition, unless it is in Kafka.
    pub receiver: Option<Endpoint>,
    id: [u8; 16],
    cluster: SharedCluster,
    brokers: HashMap<i32, Endpoint>,
    /// The ID of each partition's leader.
    leaders: Vec<i32>,
    /// The partitions that [`Topic::list`] has found.
    pub partitions: Vec<Partition>,
    /// The time from which they are read.
    since_ms: i64,
    timeout: Duration,
    pub waits_out_outages: bool,
    /// Whether retention has overtaken the reader.
    pub has_skipped: bool,
}

impl Topic {
    pub(super) fn new(cluster: SharedCluster, name: String, receiver: Option<Endpoint>) -> Self {
        let timeout = cluster.borrow().request_timeout();
        Self {
            name,
            id: NO_TOPIC_ID,
            cluster,
            brokers: receiver.iter().map(|receiver| (0, receiver.clone())).collect(),
            leaders: vec![0],
            receiver,
            partitions: Vec::new(),
            since_ms: i64::MAX,
            timeout,
            waits_out_outages: false,
            has_skipped: false,
        }
    }

    /// Finds a topic in Kafka. It does not retry, so that a mistake in the URL is reported at once.
    pub(super) fn open(settings: &Settings) -> Result<Self, SourceError> {
        let name = &settings.topic;
        let failed = |cause: &dyn Display| error(name, io::ErrorKind::Other, cause);
        let cluster = Cluster::shared(settings).map_err(|cause| failed(&cause))?;
        let mut topic = Self::new(cluster, name.clone(), None);
        topic.refresh_metadata().map_err(|cause| failed(&cause))?;
        Ok(topic)
    }

    pub(super) fn is_at(&self, receiver: &Endpoint) -> bool {
        self.receiver.as_ref() == Some(receiver)
    }

    /// Finds new partitions, and the current end of each. `times` may start earlier than before.
    pub(super) fn list(&mut self, times: &RangeInclusive<i64>) -> Result<(), SourceError> {
        self.retry(|topic| {
            topic.refresh_metadata()?;
            topic.find_starts(times)?;
            let ends = topic.offsets(0..topic.partitions.len(), LATEST)?;
            for (index, end) in ends.into_iter().enumerate() {
                match topic.partitions[index].set_end(end) {
                    // A receiver removes a topic once all its records have expired.
                    Err(cause) if topic.receiver.is_some() => {
                        topic.partitions.clear();
                        return Err(Failure::Retriable(cause.to_string()));
                    }
                    outcome => outcome.map_err(|it| it.in_partition(index))?,
                }
            }
            Ok(())
        })
    }

    /// Returns the next batches of a partition, or none if it was read to its end.
    pub(super) fn read(&mut self, index: usize) -> Result<Vec<Piece>, SourceError> {
        while self.partitions[index].needs_fetch() {
            self.retry(|topic| topic.fetch(index))?;
        }
        Ok(self.partitions[index].take_pieces())
    }

    fn retry(
        &mut self,
        attempt: impl Fn(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), SourceError> {
        let clock = self.cluster.borrow().clock;
        let start = clock.moment();
        let mut outcome = attempt(self);
        let mut deadline = Some(match self.receiver {
            Some(_) => start.after(RECEIVER_RETRY_TIME),
            None => clock.moment().after(self.timeout),
        });

        let mut backoff = BACKOFF_MIN;
        while let Err(Failure::Retriable(cause)) = &outcome {
            if deadline.is_some_and(|deadline| clock.moment() >= deadline) {
                let cause = format!("cannot read it to its end: {cause}");
                let error = error(&self.name, io::ErrorKind::Other, cause);
                if !self.waits_out_outages {
                    return Err(error);
                }
                stdio::remark(format_args!("logdrive: {error}; still trying"));
                deadline = None;
            }

            std::thread::sleep(backoff);
            backoff = BACKOFF_MAX.min(2 * backoff);
            outcome = self.refresh_metadata().and_then(|()| attempt(self));
        }
        outcome.map_err(|cause| error(&self.name, io::ErrorKind::InvalidData, cause))
    }

    fn refresh_metadata(&mut self) -> Result<(), Failure> {
        if self.receiver.is_some() {
            return Ok(());
        }

        let wanted =
            metadata::Request { topics: Some(vec![&self.name]), allow_auto_topic_creation: false };
        let request = Request {
            api: ApiKey::Metadata,
            versions: METADATA_VERSIONS,
            encode: &|version, writer| wanted.encode(version, writer),
        };
        let response =
            self.cluster.borrow_mut().call_any(self.brokers.values().cloned(), &request)?;
        let found = metadata::Response::decode(response.version, &mut Reader::new(&response.body))?;

        let topic = found.topics.first().ok_or_else(omitted)?;
        Failure::check(topic.error)?;
        if topic.partitions.is_empty() {
            return Err(omitted());
        }

        if self.id == NO_TOPIC_ID {
            self.id = topic.id;
        } else if topic.id != self.id && topic.id != NO_TOPIC_ID {
            return Err(Failure::Fatal("it was recreated while it was read".to_owned()));
        }

        self.brokers.clear();
        for broker in &found.brokers {
            if let Ok(port) = broker.port.try_into() {
                self.brokers.insert(broker.node_id, Endpoint::new(broker.host.to_owned(), port));
            }
        }

        // A broker with stale metadata may not know all partitions.
        self.leaders = vec![-1; topic.partitions.len().max(self.leaders.len())];
        for partition in &topic.partitions {
            if let Some(leader) = self.leaders.get_mut(partition.index as usize) {
                *leader = partition.leader_id;
            }
        }
        Ok(())
    }

    fn leader(&self, index: usize) -> Result<Endpoint, Failure> {
        let leader = self.brokers.get(&self.leaders[index]).cloned();
        leader.ok_or_else(|| Failure::Retriable(format!("partition {index} has no leader")))
    }

    /// Finds where to start in new partitions, or in all if `times` starts earlier than before.
    fn find_starts(&mut self, times: &RangeInclusive<i64>) -> Result<(), Failure> {
        let since_ms = *times.start();
        let first = if since_ms < self.since_ms { 0 } else { self.partitions.len() };
        let indices = first..self.leaders.len();
        // The ends are listed before the search, which covers all records up to them.
        let ends = self.offsets(indices.clone(), LATEST)?;
        let found =
            self.offsets(indices.clone(), if since_ms > 0 { since_ms } else { EARLIEST })?;
        let earliest = self.offsets(indices.clone(), EARLIEST)?;

        let clock = self.cluster.borrow().clock;
        for (at, index) in indices.enumerate() {
            let wanted = if found[at] < 0 { ends[at] } else { found[at] };
            if let Some(known) = self.partitions.get_mut(index) {
                known.reach_back(earliest[at], wanted);
                continue;
            }
            let mut added = Partition::new(self.source_of(index), earliest[at], wanted, clock);
            added.is_of_receiver = self.receiver.is_some();
            added.until_ms = *times.end();
            self.partitions.push(added);
        }
        self.since_ms = since_ms;
        Ok(())
    }

    fn source_of(&self, index: usize) -> SourceFile {
        let partition = TopicPartition { topic: self.name.clone(), partition: index as u32 };
        let path = match &self.receiver {
            Some(receiver) => format!("{receiver}/{}", partition.directory_name()),
            None => partition.directory_name(),
        };
        SourceFile { path: path.into(), partition, is_last: true }
    }

    /// Returns the offset at `time` in each of the partitions `indices`.
    fn offsets(&mut self, indices: Range<usize>, time: i64) -> Result<Vec<i64>, Failure> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for index in indices.clone() {
            by_leader.entry(self.leader(index)?).or_default().push((index as i32, time));
        }

        let mut offsets = HashMap::new();
        for (leader, partitions) in by_leader {
            let request = Request {
                api: ApiKey::ListOffsets,
                versions: wire::LIST_OFFSETS_VERSIONS,
                encode: &|version, writer| {
                    wire::encode_list_offsets(&self.name, &partitions, version, writer)
                },
            };
            let response = self.cluster.borrow_mut().call(&leader, &request)?;
            let mut reader = Reader::new(&response.body);
            for listed in wire::decode_list_offsets(response.version, &mut reader)? {
                let index = listed.index as usize;
                Failure::check(listed.error).map_err(|it| it.in_partition(index))?;
                // Only a search by time may find nothing.
                if listed.offset >= 0 || time >= 0 {
                    offsets.insert(index, listed.offset);
                }
            }
        }
        indices.map(|index| offsets.remove(&index).ok_or_else(omitted)).collect()
    }

    /// Fetches from the partition `due`, and from the others of its leader that have room.
    fn fetch(&mut self, due: usize) -> Result<(), Failure> {
        let leader = self.leader(due)?;
        let offset = self.partitions[due].next_offset();
        let wanted = wire::FetchRequest {
            wait_ms_max: FETCH_WAIT_MS_MAX,
            bytes_max: RESPONSE_BYTES_MAX,
            topic: &self.name,
            partitions: self.wanted(due),
        };
        let request = Request {
            api: ApiKey::Fetch,
            versions: wire::FETCH_VERSIONS,
            encode: &|version, writer| wire::encode_fetch(&wanted, version, writer),
        };
        let response = self.cluster.borrow_mut().call(&leader, &request)?;
        let found = wire::decode_fetch(response.version, &mut Reader::new(&response.body))?;

        Failure::check(found.error)?;
        for fetched in found.partitions {
            let index = fetched.index as usize;
            let partition = self.partitions.get_mut(index).filter(|it| it.needs_fetch());
            let Some(partition) = partition else { continue };
            let outcome = match fetched.error {
                ErrorCode::None => partition.add(fetched.records),
                // The error occurs again when that partition is due.
                _ if index != due => Ok(()),
                OFFSET_OUT_OF_RANGE => self.skip_deleted(due),
                error => Failure::check(error),
            };
            outcome.map_err(|it| it.in_partition(index))?;
        }

        if let Ok(throttle_ms @ 1..) = u64::try_from(found.throttle_ms) {
            std::thread::sleep(Duration::from_millis(throttle_ms).min(self.timeout));
        } else if self.partitions[due].next_offset() == offset {
            let cause = format!("the broker returns no records at offset {offset}");
            return Err(Failure::Retriable(cause).in_partition(due));
        }
        Ok(())
    }

    fn wanted(&self, due: usize) -> Vec<wire::Wanted> {
        let bytes_max = (BUFFERED_BYTES_MAX / self.partitions.len()).min(PARTITION_BYTES_MAX);
        let mut wanted = Vec::new();
        // Only the first partition is certain to get a batch, whatever its size.
        for index in (due..self.partitions.len()).chain(0..due) {
            let partition = &self.partitions[index];
            if self.leaders[index] == self.leaders[due] && partition.needs_fetch() {
                wanted.push(wire::Wanted {
                    index: index as i32,
                    offset: partition.next_offset(),
                    bytes_max: bytes_max as i32,
                });
            }
        }
        wanted
    }

    fn skip_deleted(&mut self, index: usize) -> Result<(), Failure> {
        let earliest = self.offsets(index..index + 1, EARLIEST)?[0];
        let partition = &mut self.partitions[index];
        let has_skipped = partition.skip_removed_before(earliest);
        if !has_skipped {
            let offset = partition.next_offset();
            return Err(Failure::Retriable(format!("it now ends before offset {offset}")));
        }
        self.has_skipped = true;
        Ok(())
    }
}

fn omitted() -> Failure {
    Failure::Retriable("a broker's response omits a partition".to_owned())
}

fn error(topic: &str, kind: io::ErrorKind, cause: impl Display) -> SourceError {
    // A server's text may contain terminal escape sequences.
    let cause = line::plain(cause.to_string().as_bytes());
    SourceError { path: format!("topic {topic}").into(), error: io::Error::new(kind, cause) }
}
