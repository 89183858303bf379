//! Metadata (3), versions 0-13: brokers, topics, partitions and their leaders.

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{ApiKey, Reader, WireError, Writer};

const API: ApiKey = ApiKey::Metadata;

/// A Metadata request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The requested topics. `None` requests all topics, and an empty list none.
    pub topics: Option<Vec<&'a str>>,
    /// Whether the request may create a topic. Before version 4 it always may.
    pub allow_auto_topic_creation: bool,
}

impl<'a> Request<'a> {
    /// Writes the body.
    pub fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        writer.set_flexible(API.is_flexible(version));
        match &self.topics {
            Some(topics) => writer.array(topics, |writer, topic| {
                if version >= 10 {
                    writer.raw(&NO_TOPIC_ID);
                }
                writer.string(topic);
                writer.no_tags();
            }),
            None => writer.length(if version == 0 { Some(0) } else { None }),
        }

        if version >= 4 {
            writer.bool(self.allow_auto_topic_creation);
        }
        if (8..=10).contains(&version) {
            let include_cluster_operations = false;
            writer.bool(include_cluster_operations);
        }
        if version >= 8 {
            let include_topic_operations = false;
            writer.bool(include_topic_operations);
        }
        writer.no_tags();
    }

    /// Reads the body. In version 0 an empty list asks for all topics.
    pub fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        reader.set_flexible(API.is_flexible(version));
        let mut topics = reader.nullable_array(2, |reader| {
            if version >= 10 {
                reader.take(NO_TOPIC_ID.len())?;
            }
            let topic = reader.string()?;
            reader.skip_tags()?;
            Ok(topic)
        })?;
        if version == 0 {
            topics = topics.filter(|topics| !topics.is_empty());
        }

        let allow_auto_topic_creation = if version >= 4 { reader.bool()? } else { true };
        if (8..=10).contains(&version) {
            let _include_cluster_operations = reader.bool()?;
        }
        if version >= 8 {
            let _include_topic_operations = reader.bool()?;
        }
        reader.skip_tags()?;
        reader.finish()?;
        Ok(Self { topics, allow_auto_topic_creation })
    }
}

/// A broker's ID and address in a Metadata response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker<'a> {
    /// The broker's ID, by which partitions name their leader and replicas.
    pub node_id: i32,
    /// Host name or address.
    pub host: &'a str,
    /// The port, which is not validated.
    pub port: i32,
    /// The broker's rack, if it has one (since version 1).
    pub rack: Option<&'a str>,
}

/// A partition's leader and replicas in a Metadata response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The partition's error. LEADER_NOT_AVAILABLE and LISTENER_NOT_FOUND come with leader -1.
    pub error: ErrorCode,
    /// The index of the partition.
    pub index: i32,
    /// The ID of the broker that leads the partition, or -1 if there is none.
    pub leader_id: i32,
    /// The epoch of the partition's leader (since version 7), or -1 if unknown.
    pub leader_epoch: i32,
    /// The IDs of all brokers that have a replica of the partition.
    pub replicas: Vec<i32>,
    /// The IDs of the brokers whose replicas are in sync.
    pub in_sync_replicas: Vec<i32>,
    /// The IDs of the brokers whose replicas are offline (since version 5).
    pub offline_replicas: Vec<i32>,
}

/// A topic and its partitions in a Metadata response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic<'a> {
    /// The topic's error.
    pub error: ErrorCode,
    /// The name of the topic.
    pub name: &'a str,
    /// The topic ID (since version 10), which changes when the topic is recreated. All zeros if
    /// unknown.
    pub id: [u8; 16],
    /// Whether the topic is internal to Kafka (since version 1).
    pub is_internal: bool,
    /// The topic's partitions, in any order.
    pub partitions: Vec<Partition>,
}

/// A Metadata response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response<'a> {
    /// How long the broker throttles the client for exceeding a quota, in ms (since version 3).
    pub throttle_ms: i32,
    /// The live brokers of the cluster.
    pub brokers: Vec<Broker<'a>>,
    /// The cluster ID (since version 2).
    pub cluster_id: Option<&'a str>,
    /// The ID of the controller broker (since version 1), or -1 if unknown.
    pub controller_id: i32,
    /// The metadata of the requested topics.
    pub topics: Vec<Topic<'a>>,
    /// The error of the whole request (since version 13), such as a proxy's REBOOTSTRAP_REQUIRED.
    pub error: ErrorCode,
}

impl<'a> Response<'a> {
    /// Writes the body.
    pub fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        writer.set_flexible(API.is_flexible(version));
        if version >= 3 {
            writer.i32(self.throttle_ms);
        }
        writer.array(&self.brokers, |writer, broker| broker.encode(version, writer));
        if version >= 2 {
            writer.nullable_string(self.cluster_id);
        }
        if version >= 1 {
            writer.i32(self.controller_id);
        }
        writer.array(&self.topics, |writer, topic| topic.encode(version, writer));
        if (8..=10).contains(&version) {
            writer.i32(OPERATIONS_NOT_ASKED_FOR);
        }
        if version >= 13 {
            writer.i16(self.error.number());
        }
        writer.no_tags();
    }

    /// Reads the body.
    pub fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        reader.set_flexible(API.is_flexible(version));
        let response = Self {
            throttle_ms: if version >= 3 { reader.i32()? } else { 0 },
            brokers: reader.array(10, |reader| Broker::decode(version, reader))?,
            cluster_id: if version >= 2 { reader.nullable_string()? } else { None },
            controller_id: if version >= 1 { reader.i32()? } else { -1 },
            topics: reader.array(8, |reader| Topic::decode(version, reader))?,
            error: if version >= 13 { reader.i16()?.into() } else { ErrorCode::None },
        };
        if (8..=10).contains(&version) {
            let _cluster_operations = reader.i32()?;
        }
        reader.skip_tags()?;
        // Trailing bytes are ignored, as in Java's client. librdkafka's mock cluster sends one.
        Ok(response)
    }
}

impl<'a> Broker<'a> {
    fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        writer.i32(self.node_id);
        writer.string(self.host);
        writer.i32(self.port);
        if version >= 1 {
            writer.nullable_string(self.rack);
        }
        writer.no_tags();
    }

    fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let broker = Self {
            node_id: reader.i32()?,
            host: reader.string()?,
            port: reader.i32()?,
            rack: if version >= 1 { reader.nullable_string()? } else { None },
        };
        reader.skip_tags()?;
        Ok(broker)
    }
}

impl<'a> Topic<'a> {
    fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        writer.i16(self.error.number());
        writer.string(self.name);
        if version >= 10 {
            writer.raw(&self.id);
        }
        if version >= 1 {
            writer.bool(self.is_internal);
        }
        writer.array(&self.partitions, |writer, partition| partition.encode(version, writer));
        if version >= 8 {
            writer.i32(OPERATIONS_NOT_ASKED_FOR);
        }
        writer.no_tags();
    }

    fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let error = reader.i16()?.into();
        let name = reader.string()?;
        let mut id = NO_TOPIC_ID;
        if version >= 10 {
            id.copy_from_slice(reader.take(NO_TOPIC_ID.len())?);
        }
        let is_internal = if version >= 1 { reader.bool()? } else { false };
        let partitions = reader.array(18, |reader| Partition::decode(version, reader))?;
        if version >= 8 {
            let _topic_operations = reader.i32()?;
        }
        reader.skip_tags()?;
        Ok(Self { error, name, id, is_internal, partitions })
    }
}

impl Partition {
    fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        writer.i16(self.error.number());
        writer.i32(self.index);
        writer.i32(self.leader_id);
        if version >= 7 {
            writer.i32(self.leader_epoch);
        }
        writer.array(&self.replicas, |writer, node| writer.i32(*node));
        writer.array(&self.in_sync_replicas, |writer, node| writer.i32(*node));
        if version >= 5 {
            writer.array(&self.offline_replicas, |writer, node| writer.i32(*node));
        }
        writer.no_tags();
    }

    fn decode(version: i16, reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let partition = Self {
            error: reader.i16()?.into(),
            index: reader.i32()?,
            leader_id: reader.i32()?,
            leader_epoch: if version >= 7 { reader.i32()? } else { -1 },
            replicas: reader.array(4, Reader::i32)?,
            in_sync_replicas: reader.array(4, Reader::i32)?,
            offline_replicas: if version >= 5 { reader.array(4, Reader::i32)? } else { Vec::new() },
        };
        reader.skip_tags()?;
        Ok(partition)
    }
}

/// The null topic ID. Our requests always identify topics by name.
pub const NO_TOPIC_ID: [u8; 16] = [0; 16];

/// The value of the `authorized_operations` fields (since version 8) if the request did not ask for
/// them.
const OPERATIONS_NOT_ASKED_FOR: i32 = i32::MIN;
