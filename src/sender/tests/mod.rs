//! The sending side in virtual time: receivers that die and hang, networks that lose what is on its
//! way, answers that refuse. Hours pass in milliseconds, and every record is accounted for.
//!
//! The receivers judge sequences as Kafka does: a restart leaves a producer's last batch only.

use std::collections::{BTreeMap, VecDeque};
use std::io::{ErrorKind, IoSlice};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::PoisonError;

use self::site::Site;
use super::runtime::Stream;
use super::*;
use crate::batch::{Builder, Compressor, Header, Record, RecordIter};
use crate::config::Config;
use crate::outputs::kafka::broker::{
    Append, Broker, Handled, PartitionReply, encode_produce_response,
};
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::server;
use crate::outputs::kafka::wire::{ApiKey, Reader, Writer, header, metadata};
use crate::primitives::ids::{BatchIdentity, InstanceId};
use crate::slots::SlotDirs;
use crate::transport::{Poller, SocketOptions, tls};
use crate::{batch, spool};

mod capacity;
mod errors;
mod merging;
mod servers;
mod site;

const SEEDS: u64 = 60;
const BATCHES: u64 = 40;
const RECORDS_MAX: u64 = 5;
const TOPIC: &str = "lines";

/// A record for which its batch is rejected.
const POISON: &str = "poison";
/// For so long receivers and networks fail; then all is well.
const TROUBLE: Duration = Duration::from_secs(600);
/// So long after that, at most, everything is delivered.
const RECOVERY: Duration = Duration::from_secs(300);
/// Batches of a producer that a broker recognises while it runs.
const REMEMBERED: usize = 5;

/// SplitMix64: the same on every machine.
struct Dice(u64);

impl Dice {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut value = self.0;
        value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (value ^ (value >> 31)) % sides
    }

    fn pause(&mut self, longest: Duration) -> Duration {
        Duration::from_nanos(self.roll(longest.as_nanos() as u64) + 1)
    }
}

type Queue = VecDeque<(Moment, Vec<u8>)>;

/// One connection between the sender and a receiver.
struct Wire {
    /// None once the sender has left it: what is on its way still arrives.
    lane: Option<LaneId>,
    receiver: usize,
    stands_at: Moment,
    is_told: bool,
    is_broken: bool,

    to_receiver: Queue,
    to_sender: Queue,
    unread: Vec<u8>,
    broker: Broker,
}

impl Wire {
    fn reset(&mut self, now: Moment) {
        if !self.is_broken {
            self.is_broken = true;
            self.to_receiver.clear();
            // The reset is heard, if somebody listens.
            self.to_sender = self.lane.map(|_| (now, Vec::new())).into_iter().collect();
        }
    }
}

/// What a receiver knows of a producer: the sequence that follows, and its last batches.
#[derive(Clone, Default)]
struct Known {
    next: i32,
    last: VecDeque<(Header, u64)>,
}

struct Receiver {
    down_until: Option<Moment>,
    hangs_until: Moment,
    lines: Vec<String>,
    producers: BTreeMap<(String, i32, i64, i16), Known>,
}

impl Receiver {
    fn new() -> Self {
        let (lines, producers) = (Vec::new(), BTreeMap::new());
        Self { down_until: None, hangs_until: Moment(0), lines, producers }
    }
}

/// All that is outside of the sender.
struct Outdoors {
    now: Moment,
    dice: Dice,
    scheme: &'static str,
    partitions: i32,
    /// Round-trip time and bytes per second. Without them, delays are short and random.
    link: Option<(Duration, u64)>,
    link_busy_until: Moment,
    /// When the batcher wakes the sender next.
    wake_at: Moment,
    next_trouble: Moment,
    wires: Vec<Wire>,
    /// Indices of the wires on which something can still happen.
    live: Vec<usize>,
    receivers: Vec<Receiver>,
    next_producer: i64,
    script: servers::Script,
}

#[derive(Clone)]
struct Shared(Arc<std::sync::Mutex<Outdoors>>);

/// Its index among the wires.
struct End(Shared, usize);

impl Shared {
    fn lock(&self) -> std::sync::MutexGuard<'_, Outdoors> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Outdoors {
    fn one_way(&mut self) -> Duration {
        match self.link {
            Some((round_trip, _)) => round_trip / 2,
            None => self.dice.pause(Duration::from_millis(5)),
        }
    }

    /// When bytes that are written now reach the server.
    fn arrival(&mut self, bytes: usize) -> Moment {
        let seconds = self.link.map_or(0.0, |(_, rate)| bytes as f64 / rate as f64);
        self.link_busy_until =
            self.link_busy_until.max(self.now).after(Duration::from_secs_f64(seconds));
        self.link_busy_until.after(self.one_way())
    }

    /// The next moment at which something happens by itself.
    fn next_event(&self) -> Option<Moment> {
        let wires = self.live.iter().map(|index| &self.wires[*index]).flat_map(|wire| {
            let stands = (!wire.is_told).then_some(wire.stands_at);
            let queues = [&wire.to_receiver, &wire.to_sender];
            stands.into_iter().chain(queues.into_iter().filter_map(|queue| Some(queue.front()?.0)))
        });
        let receivers = self.receivers.iter().filter_map(|receiver| receiver.down_until);
        let trouble = (self.next_trouble.0 < u64::MAX).then_some(self.next_trouble);
        wires.chain(receivers).chain(trouble).min()
    }

    /// Everything that is due; the lanes that have something to hear.
    fn happen(&mut self) -> Vec<(LaneId, bool)> {
        if self.now >= self.next_trouble {
            self.make_trouble();
        }
        for receiver in &mut self.receivers {
            receiver.down_until.take_if(|until| *until <= self.now);
        }
        let mut ready = Vec::new();
        let wires = &self.wires;
        self.live.retain(|it| wires[*it].lane.is_some() || !wires[*it].to_receiver.is_empty());
        for index in self.live.clone() {
            self.serve(index);
            let now = self.now;
            let wire = &mut self.wires[index];
            let stands = !wire.is_told && (wire.stands_at <= now || wire.is_broken);
            wire.is_told |= stands;
            let has_bytes = wire.to_sender.front().is_some_and(|(at, _)| *at <= now);
            if stands || has_bytes {
                ready.extend(wire.lane.map(|lane| (lane, true)));
            }
        }
        ready
    }

    fn make_trouble(&mut self) {
        if self.now.0 >= TROUBLE.as_nanos() as u64 {
            self.next_trouble = Moment(u64::MAX);
            return;
        }
        self.next_trouble = self.now.after(self.dice.pause(Duration::from_secs(20)));
        let victim = self.dice.roll(self.receivers.len() as u64) as usize;
        let until = self.now.after(self.dice.pause(Duration::from_secs(40)));
        match self.dice.roll(3) {
            0 => self.receivers[victim].hangs_until = until,
            1 => self.break_wires(victim),
            _ => {
                self.break_wires(victim);
                let receiver = &mut self.receivers[victim];
                receiver.down_until = Some(until);
                for known in receiver.producers.values_mut() {
                    known.last.drain(..known.last.len().saturating_sub(1));
                }
            }
        }
    }

    fn break_wires(&mut self, receiver: usize) {
        let now = self.now;
        for wire in self.wires.iter_mut().filter(|wire| wire.receiver == receiver) {
            wire.reset(now);
        }
    }

    /// Has a receiver read and answer what has arrived.
    fn serve(&mut self, index: usize) {
        loop {
            let now = self.now;
            let wire = &mut self.wires[index];
            let hangs_until = self.receivers[wire.receiver].hangs_until;
            let Some((at, _)) = wire.to_receiver.front_mut() else { return };
            *at = (*at).max(hangs_until);
            if *at > now {
                return;
            }
            let Some((_, bytes)) = wire.to_receiver.pop_front() else { return };
            wire.unread.extend_from_slice(&bytes);
            match self.scheme {
                "kafka" | "receivers" => {
                    while let Some(frame) = next_frame(&mut self.wires[index].unread) {
                        self.answer(index, &frame);
                    }
                }
                "syslog" if bytes.is_empty() => self.respond(index, bytes),
                "syslog" => self.serve_syslog(index),
                _http => {
                    if let Some(request) = take_post(&mut wire.unread) {
                        self.serve_post(index, &request);
                    }
                }
            }
        }
    }

    fn answer(&mut self, index: usize, frame: &[u8]) {
        let mut out = Vec::new();
        let mut broker = self.wires[index].broker.clone();
        self.next_producer += 1;
        let producer = self.next_producer;
        if let Handled::Append(append) = broker.handle(frame, || producer, &mut out).unwrap() {
            self.append(self.wires[index].receiver, &append, &mut out);
        }
        if let (request, server::Request::Metadata(_)) = server::Request::decode(frame).unwrap() {
            out = with_partitions(&out, request.api_version, self.partitions);
        }
        self.respond(index, out);
    }

    fn respond(&mut self, index: usize, out: Vec<u8>) {
        let at = self.now.after(self.one_way());
        let wire = &mut self.wires[index];
        if wire.lane.is_some() {
            let at = wire.to_sender.back().map_or(at, |(last, _)| at.max(*last));
            wire.to_sender.push_back((at, out));
        }
    }

    fn append(&mut self, receiver: usize, append: &Append<'_>, out: &mut Vec<u8>) {
        let in_trouble = self.next_trouble.0 < u64::MAX;
        let replies: Vec<(&str, Vec<PartitionReply>)> = append
            .topics
            .iter()
            .map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| {
                    let fault = if in_trouble { self.dice.roll(12) } else { u64::MAX };
                    let outcome = match fault {
                        // Not stored, and said so.
                        0 => Err(ErrorCode::NotEnoughReplicas),
                        1 => Err(ErrorCode::LeaderNotAvailable),
                        fault => {
                            let stored = self.store(
                                receiver,
                                (topic.name, partition.index),
                                partition.records.unwrap(),
                            );
                            // Stored, and not said so.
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
        let judges_order = self.scheme == "kafka";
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
        if judges_order && !is_new && sequence != known.next {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        let offset = receiver.lines.len() as u64;
        known.next = sequence + header.record_count;
        known.last.push_back((header, offset));
        // Our own receivers remember far more than a test sends.
        if judges_order && known.last.len() > REMEMBERED {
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

impl Runtime for Shared {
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
        let mut outdoors = self.lock();
        let receiver = usize::from(address.port()) - 1;
        let stands_at = outdoors.now.after(outdoors.one_way() * 2);
        let is_broken = outdoors.receivers[receiver].down_until.is_some();
        let broker = Broker::new(Ipv4Addr::LOCALHOST.to_string(), address.port(), |_| true);
        outdoors.wires.push(Wire {
            lane: Some(lane),
            receiver,
            stands_at,
            is_told: false,
            is_broken,
            to_receiver: Queue::new(),
            to_sender: Queue::new(),
            unread: Vec::new(),
            broker,
        });
        let index = outdoors.wires.len() - 1;
        outdoors.live.push(index);
        Ok(Box::new(End(self.clone(), index)))
    }

    fn disconnect(&mut self, _stream: Box<dyn Stream>) {}

    fn wait(&mut self, timeout: Option<Duration>) -> io::Result<Vec<(LaneId, bool)>> {
        let mut outdoors = self.lock();
        let until = timeout.map_or(Moment(u64::MAX), |timeout| outdoors.now.after(timeout));
        let until = until.min(outdoors.wake_at);
        loop {
            let ready = outdoors.happen();
            let next = outdoors.next_event().filter(|next| *next <= until);
            if !ready.is_empty() {
                return Ok(ready);
            }
            match next {
                Some(next) => {
                    assert!(next > outdoors.now, "what was due has not happened");
                    outdoors.now = next;
                }
                None => {
                    assert!(until.0 < u64::MAX, "nothing will ever happen again");
                    outdoors.now = until;
                    return Ok(Vec::new());
                }
            }
        }
    }
}

impl Drop for End {
    fn drop(&mut self) {
        let mut outdoors = self.0.lock();
        let wire = &mut outdoors.wires[self.1];
        wire.lane = None;
        wire.is_told = true;
        wire.to_sender.clear();
    }
}

impl Stream for End {
    fn encrypt(&mut self, _session: tls::Session) {}

    fn connected(&mut self) -> io::Result<bool> {
        let outdoors = self.0.lock();
        let wire = &outdoors.wires[self.1];
        match wire.is_broken {
            true => Err(ErrorKind::ConnectionRefused.into()),
            false => Ok(wire.stands_at <= outdoors.now),
        }
    }

    fn send(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<Option<usize>> {
        let mut outdoors = self.0.lock();
        let bytes = pieces.iter().map(|piece| &**piece).collect::<Vec<_>>().concat();
        let at = outdoors.arrival(bytes.len());
        let wire = &mut outdoors.wires[self.1];
        if wire.is_broken {
            return Err(ErrorKind::ConnectionReset.into());
        }
        let at = wire.to_receiver.back().map_or(at, |(last, _)| at.max(*last));

        let count = bytes.len();
        wire.to_receiver.push_back((at, bytes));
        Ok(Some(count))
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        let mut outdoors = self.0.lock();
        let now = outdoors.now;
        let wire = &mut outdoors.wires[self.1];
        let Some((at, bytes)) = wire.to_sender.front_mut() else { return Ok(None) };
        if *at > now {
            return Ok(None);
        }
        if bytes.is_empty() {
            wire.to_sender.clear();
            return if wire.is_broken {
                Err(ErrorKind::ConnectionReset.into())
            } else {
                Ok(Some(0))
            };
        }
        let count = bytes.len().min(buffer.len());
        buffer[..count].copy_from_slice(&bytes[..count]);
        bytes.drain(..count);
        if bytes.is_empty() {
            wire.to_sender.pop_front();
        }
        Ok(Some(count))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn finish(&mut self) -> io::Result<bool> {
        let mut outdoors = self.0.lock();
        let (now, one_way) = (outdoors.now, outdoors.one_way());
        let wire = &mut outdoors.wires[self.1];
        let read_at = wire.to_receiver.back().map_or(now, |(at, _)| *at).max(now.after(one_way));
        wire.to_receiver.push_back((read_at, Vec::new()));
        Ok(true)
    }

    fn is_clean_close(&self) -> bool {
        true
    }

    fn close(&mut self) {}
}

impl Site {
    /// Sends batches through all trouble; the lines that each receiver has then.
    fn run(mut self, seed: u64) -> Vec<Vec<String>> {
        let mut dice = Dice(!seed);
        let mut committed = 0;
        let mut commit_at = Moment(1);
        let deadline = Moment(0).after(TROUBLE + RECOVERY);
        while committed < BATCHES || self.resolved_through() != Some(BATCHES - 1) {
            let now = self.outdoors.lock().now;
            assert!(now < deadline, "seed {seed}: not delivered long after all is well");
            if committed < BATCHES && now >= commit_at {
                let numbers = self.next_record..=self.next_record + dice.roll(RECORDS_MAX);
                self.commit(TOPIC, -1, numbers.map(|number| number.to_string()));
                committed += 1;
                commit_at = now.after(dice.pause(TROUBLE / BATCHES as u32));
            }
            self.sender.step().unwrap();
        }
        let records = self.next_record;
        let receivers = std::mem::take(&mut self.outdoors.lock().receivers);
        let lines: Vec<Vec<String>> = receivers.into_iter().map(|it| it.lines).collect();
        let mut all: Vec<u64> = lines.iter().flatten().map(|line| line.parse().unwrap()).collect();
        all.sort_unstable();
        all.dedup();
        assert!(all.into_iter().eq(0..records), "seed {seed}: records are missing");
        lines
    }
}

#[test]
fn receivers_get_every_record_and_each_of_them_once() {
    for seed in 0..SEEDS {
        for lines in Site::new(seed, "receivers", 3, "").run(seed) {
            let mut once = lines.clone();
            once.sort_unstable();
            once.dedup();
            assert_eq!(once.len(), lines.len(), "seed {seed}: a receiver has a record twice");
        }
    }
}

#[test]
fn a_partition_gets_every_record_once_and_in_order() {
    for seed in 0..SEEDS {
        let lines = Site::new(seed, "kafka", 1, "").run(seed).remove(0);
        let in_order = (0..lines.len()).map(|number| number.to_string());
        assert!(lines.iter().cloned().eq(in_order), "seed {seed}: {lines:?}");
    }
}
