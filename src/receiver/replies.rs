//! A connection's queue of responses, in request order.
//!
//! A Produce response may be held until a sync or the next hop's answer. Kafka responds in order,
//! so later responses are held behind it, unless a relay has sent the client a [`notice`]. A held
//! Produce response is encoded only on release, when the outcome of each of its batches is known.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::outputs::kafka::broker;
use crate::outputs::kafka::broker::{PartitionReply, ReplyTo};
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{EncodeError, notice};
use crate::receiver::reading::Job;
use crate::receiver::store::{Appended, InDoubt};

/// No further request is read from a connection while more than this many response bytes are ready
/// to send. The next two constants do the same for responses that wait for a sync or for
/// forwarding.
const READY_BYTES_MAX: usize = 256 << 10;
const HELD_MAX: usize = 1024;
const HELD_BYTES_MAX: usize = 1 << 20;
/// The approximate memory, in bytes, that each partition adds to a Produce response that is not yet
/// encoded.
const HELD_PARTITION_BYTES: usize = 128;

/// The memory that a connection keeps for responses while it has none to send.
const IDLE_BYTES_MAX: usize = 1 << 10;

/// The outcomes of the batches in one Produce request.
#[derive(Debug)]
pub(crate) struct ProduceReply {
    pub reply_to: ReplyTo,
    pub topics: Vec<TopicReply>,
}

/// The outcomes of the batches for one topic.
#[derive(Debug)]
pub(crate) struct TopicReply {
    pub name: String,
    pub partitions: Vec<PartitionReply>,
    /// For each item of `partitions`, where its batch was stored, or `None` if it was rejected.
    pub placed: Vec<Option<Appended>>,
    /// An error message for the producer, if the Kafka error code alone would be misleading.
    pub message: Option<&'static str>,
}

impl ProduceReply {
    /// Whether every batch was stored.
    pub(crate) fn is_all_stored(&self) -> bool {
        self.topics.iter().all(|topic| topic.placed.iter().all(Option::is_some))
    }
}

#[derive(Debug)]
enum Held {
    Encoded(Vec<u8>),
    Produce(ProduceReply),
}

/// The unsent responses of one connection, in request order. Each is either ready to send, or held
/// until its batches are synced or forwarded.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    ready: Vec<u8>,
    sent: usize,
    held: VecDeque<Held>,
    held_bytes: usize,
    /// The request that the read thread is answering. No later one is handled meanwhile.
    pub reading: Option<Arc<Job>>,
}

impl Replies {
    /// Queues an encoded response. It is ready to send at once, unless an earlier response is still
    /// waiting for a sync or for forwarding.
    pub(crate) fn push_encoded(&mut self, answer: &[u8]) {
        if self.held.is_empty() {
            self.ready.extend_from_slice(answer);
        } else {
            self.held_bytes += answer.len();
            self.held.push_back(Held::Encoded(answer.to_vec()));
        }
    }

    /// Queues a Produce response. If `hold` is true, it is not sent until `release` or
    /// `release_answered` confirms that its batches were synced or forwarded.
    pub(crate) fn push(&mut self, reply: ProduceReply, hold: bool) -> Result<(), EncodeError> {
        if hold || !self.held.is_empty() {
            self.held_bytes += held_bytes(&reply);
            self.held.push_back(Held::Produce(reply));
            return Ok(());
        }
        encode(&reply, &mut self.ready)
    }

    /// Makes all waiting responses ready to send, after a disk sync. `in_doubt` lists the offsets
    /// that failed to sync, whose batches are answered with a storage error.
    pub(crate) fn release(&mut self, in_doubt: &[InDoubt]) -> Result<(), EncodeError> {
        self.held_bytes = 0;
        for held in self.held.drain(..) {
            match held {
                Held::Encoded(bytes) => self.ready.extend_from_slice(&bytes),
                Held::Produce(mut reply) => {
                    fail_unsynced_batches(&mut reply, in_doubt);
                    encode(&reply, &mut self.ready)?;
                }
            }
        }
        Ok(())
    }

    /// For a relay: puts errors into the waiting responses for the batches that its spool has
    /// `refused`, which are listed by number.
    pub(crate) fn refuse(&mut self, refused: &BTreeMap<u64, ErrorCode>) {
        let topics = self.held.iter_mut().flat_map(|held| match held {
            Held::Produce(reply) => &mut reply.topics[..],
            Held::Encoded(_) => &mut [],
        });

        for topic in topics {
            for (partition, placed) in topic.partitions.iter_mut().zip(&mut topic.placed) {
                if let Some(code) = placed.and_then(|placed| refused.get(&placed.base_offset)) {
                    partition.outcome = Err(*code);
                    // A later batch gets its number.
                    *placed = None;
                }
            }
        }
    }

    /// For a relay: makes waiting responses ready to send, in order, up to the first that has a
    /// batch still being forwarded. `answer_for` returns a batch's outcome, or `None` while it is
    /// pending. Returns whether any response became ready.
    pub(crate) fn release_answered(
        &mut self,
        answer_for: impl Fn(&Appended) -> Option<Result<(), ErrorCode>>,
    ) -> Result<bool, EncodeError> {
        let before = self.held.len();
        while let Some(held) = self.held.pop_front() {
            match held {
                Held::Encoded(bytes) => {
                    self.held_bytes -= bytes.len();
                    self.ready.extend_from_slice(&bytes);
                }
                Held::Produce(mut reply) => {
                    if !apply_forwarding_results(&mut reply, &answer_for) {
                        self.held.push_front(Held::Produce(reply));
                        break;
                    }
                    self.held_bytes -= held_bytes(&reply);
                    encode(&reply, &mut self.ready)?;
                }
            }
        }
        Ok(self.held.len() < before)
    }

    /// For a relay: queues a notice, and then every response that waits only behind another one.
    /// `answer_for` is as in [`Replies::release_answered`].
    pub(crate) fn push_notice(
        &mut self,
        answer_for: impl Fn(&Appended) -> Option<Result<(), ErrorCode>>,
    ) -> Result<(), EncodeError> {
        self.ready.extend_from_slice(&notice::FRAME);

        let mut pending = VecDeque::new();
        while !self.held.is_empty() {
            self.release_answered(&answer_for)?;
            pending.extend(self.held.pop_front());
        }
        self.held = pending;
        Ok(())
    }

    /// Returns the memory that the responses take.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.ready.capacity() + self.held_bytes
    }

    /// Whether no further request can be handled for now.
    pub(crate) fn is_blocking(&self) -> bool {
        self.is_backed_up() || self.reading.is_some()
    }

    /// Bytes that may be sent now.
    pub(crate) fn sendable(&self) -> &[u8] {
        &self.ready[self.sent..]
    }

    /// Consumes the first `count` sendable bytes.
    pub(crate) fn sent(&mut self, count: usize) {
        self.sent += count;
        if self.sent == self.ready.len() {
            self.sent = 0;
            self.ready.clear();
            self.ready.shrink_to(IDLE_BYTES_MAX);
        }
    }

    /// Returns whether reading must pause until responses are sent or released.
    pub(crate) fn is_backed_up(&self) -> bool {
        self.sendable().len() > READY_BYTES_MAX
            || self.held.len() >= HELD_MAX
            || self.held_bytes > HELD_BYTES_MAX
    }

    /// Returns whether a response waits for its batches to be synced to disk or forwarded.
    pub(crate) fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns whether every response has been sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.ready.is_empty() && self.held.is_empty() && self.reading.is_none()
    }
}

/// Estimates the memory, in bytes, that `reply` takes while it waits to be encoded.
fn held_bytes(reply: &ProduceReply) -> usize {
    let topics = reply.topics.iter();
    let bytes = topics.map(|topic| {
        size_of::<TopicReply>() + topic.name.len() + topic.partitions.len() * HELD_PARTITION_BYTES
    });
    bytes.sum()
}

/// Copies the outcome of forwarding each batch, as `answer_for` gives it, into `reply`. Returns
/// false and changes nothing if any batch is still pending.
fn apply_forwarding_results(
    reply: &mut ProduceReply,
    answer_for: impl Fn(&Appended) -> Option<Result<(), ErrorCode>>,
) -> bool {
    let mut answers = Vec::new();
    for placed in reply.topics.iter().flat_map(|topic| &topic.placed) {
        match placed.as_ref().map(&answer_for) {
            Some(Some(answer)) => answers.push(answer),
            Some(None) => return false,
            // The batch was rejected locally, and keeps that error.
            None => answers.push(Ok(())),
        }
    }

    let partitions = reply.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for (partition, answer) in partitions.zip(answers) {
        if let Err(code) = answer {
            partition.outcome = Err(code);
        }
    }
    true
}

fn fail_unsynced_batches(reply: &mut ProduceReply, in_doubt: &[InDoubt]) {
    for topic in &mut reply.topics {
        for (partition, placed) in topic.partitions.iter_mut().zip(&topic.placed) {
            let Some(placed) = placed else { continue };
            let covers = |doubt: &InDoubt| {
                doubt.partition == placed.partition && doubt.offsets.contains(&placed.base_offset)
            };
            if in_doubt.iter().any(covers) {
                partition.outcome = Err(ErrorCode::KafkaStorageError);
            }
        }
    }
}

fn encode(reply: &ProduceReply, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let topics = reply.topics.iter().map(|topic| (&*topic.name, &*topic.partitions, topic.message));
    broker::encode_explained_produce_response(reply.reply_to, topics, out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outputs::kafka::broker::{Broker, Handled};
    use crate::outputs::kafka::wire::{Reader, produce};

    const VERSION: i16 = 8;

    fn reply(correlation_id: i32, base_offset: u64) -> ProduceReply {
        let (client_id, topic) = ("c", "t");
        let head = produce::RequestHead {
            correlation_id,
            client_id,
            acks: 1,
            timeout_ms: 1,
            batches: &[produce::BatchHead { topic, partition: 0, batch_bytes: 0 }],
        };
        let mut frame = Vec::new();
        head.encode(VERSION, &mut frame).unwrap();
        let mut broker = Broker::new("127.0.0.1".to_owned(), 1, |_| true);
        let handled = broker.handle(&frame[4..], || 0, &mut Vec::new()).unwrap();
        let Handled::Append(append) = handled else { panic!("{handled:?}") };
        let placed = Appended { partition: 7, base_offset, is_duplicate: false };
        ProduceReply {
            reply_to: append.reply_to,
            topics: vec![TopicReply {
                name: topic.to_owned(),
                partitions: vec![PartitionReply { index: 0, outcome: Ok(base_offset) }],
                message: None,
                placed: vec![Some(placed)],
            }],
        }
    }

    /// Returns the correlation ID and error code of each response that is ready to send.
    fn answers(replies: &Replies) -> Vec<(i32, i16)> {
        let mut rest = replies.sendable();
        let mut found = Vec::new();
        while let Some((size, more)) = rest.split_first_chunk() {
            let (frame, after) = more.split_at(u32::from_be_bytes(*size) as usize);
            let mut reader = Reader::new(frame);
            let correlation_id = reader.i32().unwrap();
            let response = produce::Response::decode(VERSION, &mut reader).unwrap();
            found.push((correlation_id, response.topics[0].partitions[0].error.number()));
            rest = after;
        }
        found
    }

    #[test]
    fn batches_that_failed_to_sync_get_a_storage_error() {
        let mut replies = Replies::default();
        for (correlation_id, base_offset) in [(1, 9), (2, 10), (3, 19), (4, 20)] {
            replies.push(reply(correlation_id, base_offset), true).unwrap();
        }
        assert!(replies.sendable().is_empty(), "nothing leaves before the sync");
        let elsewhere = InDoubt { partition: 8, offsets: 0..100 };
        let in_doubt = [elsewhere, InDoubt { partition: 7, offsets: 10..20 }];
        replies.release(&in_doubt).unwrap();
        assert_eq!(answers(&replies), [(1, 0), (2, 56), (3, 56), (4, 0)]);
    }

    #[test]
    fn responses_wait_for_the_next_hop_in_order_and_carry_its_errors() {
        let mut replies = Replies::default();
        for (correlation_id, base_offset) in [(1, 0), (2, 10), (3, 20)] {
            replies.push(reply(correlation_id, base_offset), true).unwrap();
        }
        let answer_for = |known: &'static [(u64, Result<(), ErrorCode>)]| {
            move |placed: &Appended| {
                let found = known.iter().find(|(number, _)| *number == placed.base_offset);
                found.map(|(_, answer)| *answer)
            }
        };
        replies.release_answered(answer_for(&[(10, Ok(()))])).unwrap();
        assert!(replies.sendable().is_empty(), "the first one is not answered");
        let two = &[(0, Ok(())), (10, Err(ErrorCode::InvalidRecord))];
        replies.release_answered(answer_for(two)).unwrap();
        assert_eq!(answers(&replies), [(1, 0), (2, 87)]);
        replies.release_answered(answer_for(&[(20, Ok(()))])).unwrap();
        assert_eq!(answers(&replies), [(1, 0), (2, 87), (3, 0)]);
        assert!(!replies.is_holding() && replies.held_bytes == 0);
    }

    #[test]
    fn responses_overtake_a_pending_one_after_a_notice() {
        let mut replies = Replies::default();
        for correlation_id in 0..3 {
            replies.push(reply(correlation_id, correlation_id as u64), true).unwrap();
        }
        replies.push_notice(|placed| (placed.base_offset == 1).then_some(Ok(()))).unwrap();
        assert!(replies.sendable().starts_with(&notice::FRAME));
        replies.sent(notice::FRAME.len());
        replies.release_answered(|_| Some(Ok(()))).unwrap();
        assert_eq!(answers(&replies), [(1, 0), (0, 0), (2, 0)]);
        assert_eq!(replies.held_bytes, 0);
    }

    #[test]
    fn topic_names_count_towards_the_held_bytes_limit() {
        let mut replies = Replies::default();
        let mut large = reply(1, 0);
        large.topics[0].partitions.clear();
        large.topics[0].placed.clear();
        large.topics[0].name = "n".repeat(HELD_BYTES_MAX);
        replies.push(large, true).unwrap();
        assert!(replies.is_backed_up());
    }

    #[test]
    fn ready_response_waits_behind_a_held_one() {
        let mut replies = Replies::default();
        replies.push(reply(1, 0), false).unwrap();
        replies.push(reply(2, 1), true).unwrap();
        let mut third = Replies::default();
        third.push(reply(3, 2), false).unwrap();
        replies.push_encoded(third.sendable());
        assert_eq!(answers(&replies), [(1, 0)]);
        replies.release(&[]).unwrap();
        assert_eq!(answers(&replies), [(1, 0), (2, 0), (3, 0)]);
        let bytes = replies.sendable().len();
        replies.sent(bytes);
        assert!(replies.is_empty());
    }
}
