//! Tests of the sender in virtual time, against servers that crash, hang and return errors, and
//! connections that lose data. Each test checks what became of every record.
//!
//! The Kafka servers check sequence numbers as a broker does, and remember only the last batch of
//! each producer after a restart.

use std::collections::{BTreeMap, VecDeque};
use std::io::{ErrorKind, IoSlice};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::PoisonError;

use self::harness::Harness;
use super::*;
use crate::batch;
use crate::batch::{Builder, Compressor, Header, Record, RecordIter};
use crate::config::Config;
use crate::outputs::kafka::broker::{
    Append, Broker, Handled, PartitionReply, encode_produce_response,
};
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::server;
use crate::outputs::kafka::wire::{ApiKey, Reader, Writer, header, metadata};
use crate::outputs::transport::{Poller, SocketOptions};
use crate::pipeline::sender::connections::runtime::Stream;
use crate::primitives::ids::{BatchIdentity, InstanceId};
use crate::primitives::scale::scaled;
use crate::storage::slots::SlotDirs;
use crate::storage::spool;

mod balancer;
mod capacity;
mod errors;
mod eviction;
mod flushes;
mod harness;
mod keyed;
mod merging;
mod servers;
mod topics;
#[cfg(feature = "http")]
mod windows;

const SEEDS: u64 = 60;
const BATCHES: u64 = 40;
const RECORDS_MAX: u64 = 5;
const TOPIC: &str = "lines";

/// A server rejects any batch with a record that contains this text.
const POISON: &str = "poison";
/// Random server and network faults occur for this long after the start.
const FAULT_PERIOD: Duration = Duration::from_secs(600);
/// All records must be delivered within this time after the faults have ended.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(300);
/// How many recent batches of a producer a running broker recognizes as duplicates.
const CACHED_BATCHES: usize = 5;

/// A SplitMix64 random number generator, which gives the same sequence on every machine.
struct Rng(u64);

impl Rng {
    fn below(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut value = self.0;
        value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (value ^ (value >> 31)) % sides
    }

    fn duration_up_to(&mut self, longest: Duration) -> Duration {
        Duration::from_nanos(self.below(longest.as_nanos() as u64) + 1)
    }
}

type Queue = VecDeque<(Moment, Vec<u8>)>;

/// One connection between the sender and a receiver.
struct Connection {
    /// `None` once the sender has closed the connection. Bytes in transit still reach the receiver.
    lane: Option<LaneId>,
    receiver: usize,
    established_at: Moment,
    is_connect_reported: bool,
    is_broken: bool,

    to_receiver: Queue,
    to_sender: Queue,
    unread: Vec<u8>,
    broker: Broker,
}

impl Connection {
    fn reset(&mut self, now: Moment) {
        if !self.is_broken {
            self.is_broken = true;
            self.to_receiver.clear();
            // An empty message signals the reset, unless the sender has closed the connection.
            self.to_sender = self.lane.map(|_| (now, Vec::new())).into_iter().collect();
        }
    }
}

/// A receiver's state for one producer: the next expected sequence number, and the headers and
/// offsets of the recent batches.
#[derive(Clone, Default)]
struct ProducerState {
    next: i32,
    last: VecDeque<(Header, u64)>,
}

struct Receiver {
    down_until: Option<Moment>,
    hangs_until: Moment,
    /// Whether it refuses every batch for lack of disk space.
    is_full: bool,
    /// The time that each response takes, on top of the network's.
    delay: Duration,
    lines: Vec<String>,
    producers: BTreeMap<(String, i32, i64, i16), ProducerState>,
}

impl Receiver {
    fn new() -> Self {
        let (lines, producers) = (Vec::new(), BTreeMap::new());
        Self {
            down_until: None,
            hangs_until: Moment(0),
            is_full: false,
            delay: Duration::ZERO,
            lines,
            producers,
        }
    }
}

/// The simulated environment of the sender: the clock, the connections and the servers.
struct Network {
    now: Moment,
    rng: Rng,
    scheme: &'static str,
    partitions: i32,
    /// Round-trip time and bytes per second. Without them, delays are short and random.
    link: Option<(Duration, u64)>,
    link_busy_until: Moment,
    /// When the batcher wakes the sender next.
    wake_at: Moment,
    next_fault_at: Moment,
    connections: Vec<Connection>,
    /// The indices in `connections` of those that are open or still have bytes in transit.
    live: Vec<usize>,
    receivers: Vec<Receiver>,
    /// If set, every address leads to this load balancer instead of a receiver.
    balancer: Option<balancer::LeastConnections>,
    next_producer: i64,
    script: servers::Script,
}

#[derive(Clone)]
struct SharedNetwork(Arc<std::sync::Mutex<Network>>);

/// The sender's end of a simulated connection. The number is its index in `Network::connections`.
struct SimulatedStream(SharedNetwork, usize);

impl SharedNetwork {
    fn lock(&self) -> std::sync::MutexGuard<'_, Network> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Network {
    fn one_way(&mut self) -> Duration {
        match self.link {
            Some((round_trip, _)) => round_trip / 2,
            None => self.rng.duration_up_to(Duration::from_millis(5)),
        }
    }

    /// When bytes that are written now reach the server.
    fn arrival(&mut self, bytes: usize) -> Moment {
        let seconds = self.link.map_or(0.0, |(_, rate)| bytes as f64 / rate as f64);
        self.link_busy_until =
            self.link_busy_until.max(self.now).after(Duration::from_secs_f64(seconds));
        self.link_busy_until.after(self.one_way())
    }

    /// Returns when the next event is due: a connection, an arrival of bytes, a restart or a fault.
    fn next_event(&self) -> Option<Moment> {
        let connections =
            self.live.iter().map(|index| &self.connections[*index]).flat_map(|connection| {
                let connect_event =
                    (!connection.is_connect_reported).then_some(connection.established_at);
                let queues = [&connection.to_receiver, &connection.to_sender];
                connect_event
                    .into_iter()
                    .chain(queues.into_iter().filter_map(|queue| Some(queue.front()?.0)))
            });
        let receivers = self.receivers.iter().filter_map(|receiver| receiver.down_until);
        let next_fault = (self.next_fault_at.0 < u64::MAX).then_some(self.next_fault_at);
        connections.chain(receivers).chain(next_fault).min()
    }

    /// Processes all events that are due, and returns the lanes that have a socket event.
    fn process_due_events(&mut self) -> Vec<(LaneId, bool)> {
        if self.now >= self.next_fault_at {
            self.inject_fault();
        }
        for receiver in &mut self.receivers {
            receiver.down_until.take_if(|until| *until <= self.now);
        }
        let mut ready = Vec::new();
        let connections = &self.connections;
        self.live.retain(|it| {
            connections[*it].lane.is_some() || !connections[*it].to_receiver.is_empty()
        });
        for index in self.live.clone() {
            self.serve(index);
            let now = self.now;
            let connection = &mut self.connections[index];
            let connect_event = !connection.is_connect_reported
                && (connection.established_at <= now || connection.is_broken);
            connection.is_connect_reported |= connect_event;
            let has_bytes = connection.to_sender.front().is_some_and(|(at, _)| *at <= now);
            if connect_event || has_bytes {
                ready.extend(connection.lane.map(|lane| (lane, true)));
            }
        }
        ready
    }

    fn inject_fault(&mut self) {
        if self.now.0 >= FAULT_PERIOD.as_nanos() as u64 {
            self.next_fault_at = Moment(u64::MAX);
            return;
        }
        self.next_fault_at = self.now.after(self.rng.duration_up_to(Duration::from_secs(20)));
        let victim = self.rng.below(self.receivers.len() as u64) as usize;
        let until = self.now.after(self.rng.duration_up_to(Duration::from_secs(40)));
        match self.rng.below(3) {
            0 => self.receivers[victim].hangs_until = until,
            1 => self.reset_connections(victim),
            _ => {
                self.reset_connections(victim);
                let receiver = &mut self.receivers[victim];
                receiver.down_until = Some(until);
                for known in receiver.producers.values_mut() {
                    known.last.drain(..known.last.len().saturating_sub(1));
                }
            }
        }
    }

    fn reset_connections(&mut self, receiver: usize) {
        let now = self.now;
        for connection in
            self.connections.iter_mut().filter(|connection| connection.receiver == receiver)
        {
            connection.reset(now);
        }
    }

    /// Lets the receiver read and answer the requests that have arrived on a connection.
    fn serve(&mut self, index: usize) {
        loop {
            let now = self.now;
            let connection = &mut self.connections[index];
            let hangs_until = self.receivers[connection.receiver].hangs_until;
            let Some((at, _)) = connection.to_receiver.front_mut() else { return };
            *at = (*at).max(hangs_until);
            if *at > now {
                return;
            }
            let Some((_, bytes)) = connection.to_receiver.pop_front() else { return };
            connection.unread.extend_from_slice(&bytes);
            match self.scheme {
                "kafka" | "receivers" => {
                    while let Some(frame) = next_frame(&mut self.connections[index].unread) {
                        self.answer(index, &frame);
                    }
                }
                "syslog" if bytes.is_empty() => self.respond(index, bytes),
                "syslog" => self.serve_syslog(index),
                _http => {
                    if let Some(request) = take_post(&mut connection.unread) {
                        self.serve_post(index, &request);
                    }
                }
            }
        }
    }

    fn answer(&mut self, index: usize, frame: &[u8]) {
        let mut out = Vec::new();
        let mut broker = self.connections[index].broker.clone();
        self.next_producer += 1;
        let producer = self.next_producer;
        if let Handled::Append(append) = broker.handle(frame, || producer, &mut out).unwrap() {
            self.append(self.connections[index].receiver, &append, &mut out);
        }
        if let (request, server::Request::Metadata(_)) = server::Request::decode(frame).unwrap() {
            out = with_partitions(&out, request.api_version, self.partitions);
        }
        self.respond(index, out);
    }

    fn respond(&mut self, index: usize, out: Vec<u8>) {
        let delay = self.receivers[self.connections[index].receiver].delay;
        let at = self.now.after(self.one_way() + delay);
        let connection = &mut self.connections[index];
        if connection.lane.is_some() {
            let at = connection.to_sender.back().map_or(at, |(last, _)| at.max(*last));
            connection.to_sender.push_back((at, out));
        }
    }

    fn append(&mut self, receiver: usize, append: &Append<'_>, out: &mut Vec<u8>) {
        let has_faults = self.next_fault_at.0 < u64::MAX;
        let replies: Vec<(&str, Vec<PartitionReply>)> = append
            .topics
            .iter()
            .map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| {
                    let fault = if has_faults { self.rng.below(12) } else { u64::MAX };
                    let outcome = match fault {
                        // The batch is not appended, and the response is an error.
                        0 => Err(ErrorCode::NotEnoughReplicas),
                        1 => Err(ErrorCode::LeaderNotAvailable),
                        fault => {
                            let stored = self.store(
                                receiver,
                                (topic.name, partition.index),
                                partition.records.unwrap(),
                            );
                            // With fault 2, the batch is appended, but the response is an error.
                            if fault == 2 { Err(ErrorCode::RequestTimedOut) } else { stored }
                        }
                    };
                    PartitionReply { index: partition.index, outcome }
                });
                (topic.name, partitions.collect())
            })
            .collect();
        let topics = replies.iter().map(|(name, replies)| (*name, replies.as_slice()));
        encode_produce_response(append.reply_to, topics, out).unwrap();
    }

    /// Appends a batch by the rules of Kafka's producer state, or of our own receivers.
    fn store(
        &mut self,
        receiver: usize,
        (topic, partition): (&str, i32),
        bytes: &[u8],
    ) -> Result<u64, ErrorCode> {
        if self.script.is_blocked && topic == servers::BLOCKED {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        if self.receivers[receiver].is_full {
            return Err(ErrorCode::KafkaStorageError);
        }
        let checks_order = self.scheme == "kafka";
        let receiver = &mut self.receivers[receiver];
        let (header, mut records) = (Header::decode(bytes).unwrap(), Vec::new());
        batch::decompress(header.codec, &bytes[batch::HEADER_BYTES..], 4 << 20, &mut records)
            .unwrap();
        let values =
            RecordIter::new(&header, &records).map(|it| it.unwrap().value.unwrap().to_vec());
        let lines: Vec<String> = values.map(|value| String::from_utf8(value).unwrap()).collect();
        if lines.iter().any(|line| line.contains(POISON)) {
            return Err(ErrorCode::InvalidRecord);
        }
        let times =
            Vec::from_iter(RecordIter::new(&header, &records).map(|it| it.unwrap().timestamp_ms));
        let oldest_ms = self.script.age_ms_max.map(|age| (self.now.0 / 1_000_000) as i64 - age);
        if times.iter().copied().min() < oldest_ms {
            return Err(ErrorCode::InvalidTimestamp);
        }
        self.script.timestamps.extend(times);
        let producer = (topic.to_owned(), partition, header.producer_id, header.producer_epoch);
        let is_new = !receiver.producers.contains_key(&producer);
        let known = receiver.producers.entry(producer).or_default();
        let sequence = header.base_sequence;
        if let Some((first, offset)) =
            known.last.iter().find(|(last, _)| last.base_sequence == sequence)
        {
            assert_eq!(*first, header, "a retry has identical bytes");
            return Ok(*offset);
        }
        if checks_order && !is_new && sequence != known.next {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        let offset = receiver.lines.len() as u64;
        known.next = sequence + header.record_count;
        known.last.push_back((header, offset));
        // Our own receivers remember far more than a test sends.
        if checks_order && known.last.len() > CACHED_BATCHES {
            known.last.pop_front();
        }
        receiver.lines.extend(lines);
        Ok(offset)
    }
}

/// Takes the first whole frame, without its size.
fn next_frame(unread: &mut Vec<u8>) -> Option<Vec<u8>> {
    let size = u32::from_be_bytes(*unread.first_chunk()?) as usize;
    let frame = unread.get(4..4 + size)?.to_vec();
    unread.drain(..4 + size);
    Some(frame)
}

/// Takes an HTTP request once it is complete.
fn take_post(unread: &mut Vec<u8>) -> Option<Vec<u8>> {
    let end = unread.windows(4).position(|bytes| bytes == b"\r\n\r\n")?;
    let (_, length) =
        std::str::from_utf8(&unread[..end]).unwrap().split_once("Content-Length: ")?;
    (unread.len() == end + 4 + length.parse::<usize>().unwrap()).then(|| std::mem::take(unread))
}

/// A receiver's Metadata response, with `count` partitions in each topic.
fn with_partitions(frame: &[u8], version: i16, count: i32) -> Vec<u8> {
    let mut reader = Reader::new(&frame[4..]);
    let id = header::decode_correlation_id(&mut reader).unwrap();
    header::skip_response_tags(&mut reader, ApiKey::Metadata, version).unwrap();
    let mut response = metadata::Response::decode(version, &mut reader).unwrap();
    for topic in &mut response.topics {
        let copy = |index| metadata::Partition { index, ..topic.partitions[0].clone() };
        topic.partitions = (0..count).map(copy).collect();
    }
    let mut out = Vec::new();
    let mut writer = Writer::frame(&mut out);
    header::encode_response_header(&mut writer, ApiKey::Metadata, version, id);
    response.encode(version, &mut writer);
    writer.finish(0).unwrap();
    out
}

impl Runtime for SharedNetwork {
    fn now(&self) -> Moment {
        self.lock().now
    }

    fn wall_ms(&self) -> i64 {
        (self.lock().now.0 / 1_000_000).cast_signed()
    }

    fn connect(
        &mut self,
        lane: LaneId,
        address: SocketAddr,
        _options: &SocketOptions,
    ) -> io::Result<Box<dyn Stream>> {
        let mut network = self.lock();
        let receiver = network.balance().unwrap_or(usize::from(address.port()) - 1);
        let established_at = network.now.after(network.one_way() * 2);
        let is_broken = network.receivers[receiver].down_until.is_some();
        let broker = Broker::new(Ipv4Addr::LOCALHOST.to_string(), address.port(), |_| true);
        network.connections.push(Connection {
            lane: Some(lane),
            receiver,
            established_at,
            is_connect_reported: false,
            is_broken,
            to_receiver: Queue::new(),
            to_sender: Queue::new(),
            unread: Vec::new(),
            broker,
        });
        let index = network.connections.len() - 1;
        network.live.push(index);
        Ok(Box::new(SimulatedStream(self.clone(), index)))
    }

    fn disconnect(&mut self, _stream: Box<dyn Stream>) {}

    fn wait(&mut self, timeout: Option<Duration>) -> io::Result<Vec<(LaneId, bool)>> {
        let mut network = self.lock();
        let until = timeout.map_or(Moment(u64::MAX), |timeout| network.now.after(timeout));
        let until = until.min(network.wake_at);
        loop {
            let ready = network.process_due_events();
            let next = network.next_event().filter(|next| *next <= until);
            if !ready.is_empty() {
                return Ok(ready);
            }
            match next {
                Some(next) => {
                    assert!(next > network.now, "a due event was not processed");
                    network.now = next;
                }
                None => {
                    assert!(until.0 < u64::MAX, "the sender would wait forever");
                    network.now = until;
                    return Ok(Vec::new());
                }
            }
        }
    }
}

impl Drop for SimulatedStream {
    fn drop(&mut self) {
        let mut network = self.0.lock();
        let connection = &mut network.connections[self.1];
        connection.lane = None;
        connection.is_connect_reported = true;
        connection.to_sender.clear();
    }
}

impl Stream for SimulatedStream {
    fn connected(&mut self) -> io::Result<bool> {
        let network = self.0.lock();
        let connection = &network.connections[self.1];
        match connection.is_broken {
            true => Err(ErrorKind::ConnectionRefused.into()),
            false => Ok(connection.established_at <= network.now),
        }
    }

    fn send(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<Option<usize>> {
        let mut network = self.0.lock();
        let bytes = pieces.iter().map(|piece| &**piece).collect::<Vec<_>>().concat();
        let at = network.arrival(bytes.len());
        let connection = &mut network.connections[self.1];
        if connection.is_broken {
            return Err(ErrorKind::ConnectionReset.into());
        }
        let at = connection.to_receiver.back().map_or(at, |(last, _)| at.max(*last));

        let count = bytes.len();
        connection.to_receiver.push_back((at, bytes));
        Ok(Some(count))
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        let mut network = self.0.lock();
        let now = network.now;
        let connection = &mut network.connections[self.1];
        let Some((at, bytes)) = connection.to_sender.front_mut() else { return Ok(None) };
        if *at > now {
            return Ok(None);
        }
        if bytes.is_empty() {
            connection.to_sender.clear();
            return if connection.is_broken {
                Err(ErrorKind::ConnectionReset.into())
            } else {
                Ok(Some(0))
            };
        }
        let count = bytes.len().min(buffer.len());
        buffer[..count].copy_from_slice(&bytes[..count]);
        bytes.drain(..count);
        if bytes.is_empty() {
            connection.to_sender.pop_front();
        }
        Ok(Some(count))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn finish(&mut self) -> io::Result<bool> {
        let mut network = self.0.lock();
        let (now, one_way) = (network.now, network.one_way());
        let connection = &mut network.connections[self.1];
        let read_at =
            connection.to_receiver.back().map_or(now, |(at, _)| *at).max(now.after(one_way));
        connection.to_receiver.push_back((read_at, Vec::new()));
        Ok(true)
    }

    fn is_clean_close(&self) -> bool {
        true
    }

    fn close(&mut self) {}
}

impl Harness {
    /// Sends batches while random faults occur, and checks that every record arrives. Returns the
    /// lines that each receiver has appended.
    fn run(mut self, seed: u64) -> Vec<Vec<String>> {
        let mut rng = Rng(!seed);
        let mut committed = 0;
        let mut commit_at = Moment(1);
        let deadline = Moment(0).after(FAULT_PERIOD + RECOVERY_TIME_MAX);
        while committed < BATCHES || self.resolved_through() != Some(BATCHES - 1) {
            let now = self.network.lock().now;
            assert!(now < deadline, "seed {seed}: not delivered after the faults ended");
            if committed < BATCHES && now >= commit_at {
                let numbers = self.next_record..=self.next_record + rng.below(RECORDS_MAX);
                self.commit(TOPIC, -1, numbers.map(|number| number.to_string()));
                committed += 1;
                commit_at = now.after(rng.duration_up_to(FAULT_PERIOD / BATCHES as u32));
            }
            self.sender.step().unwrap();
        }
        let records = self.next_record;
        let receivers = std::mem::take(&mut self.network.lock().receivers);
        let lines: Vec<Vec<String>> = receivers.into_iter().map(|it| it.lines).collect();
        let mut all: Vec<u64> = lines.iter().flatten().map(|line| line.parse().unwrap()).collect();
        all.sort_unstable();
        all.dedup();
        assert!(all.into_iter().eq(0..records), "seed {seed}: records are missing");
        lines
    }
}

#[test]
fn slow_every_record_arrives_and_no_receiver_stores_it_twice() {
    for seed in 0..scaled(SEEDS, SEEDS) {
        for lines in Harness::new(seed, "receivers", 3, "").run(seed) {
            let mut once = lines.clone();
            once.sort_unstable();
            once.dedup();
            assert_eq!(once.len(), lines.len(), "seed {seed}: a receiver has a record twice");
        }
    }
}

#[test]
fn slow_a_partition_gets_every_record_once_and_in_order() {
    for seed in 0..scaled(SEEDS, SEEDS) {
        let lines = Harness::new(seed, "kafka", 1, "").run(seed).remove(0);
        let in_order = (0..lines.len()).map(|number| number.to_string());
        assert!(lines.iter().cloned().eq(in_order), "seed {seed}: {lines:?}");
    }
}
