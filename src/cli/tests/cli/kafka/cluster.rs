//! Two brokers that serve only what a consumer without a group needs.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::Builder;

use logdrive::internals::testing::outputs::kafka::errors::ErrorCode;
use logdrive::internals::testing::outputs::kafka::server::SUPPORTED;
use logdrive::internals::testing::outputs::kafka::wire::fetch::{PartitionFound, PartitionWanted};
use logdrive::internals::testing::outputs::kafka::wire::{
    ApiKey, Reader, RequestHeader, Writer, api_versions, fetch, header, list_offsets, metadata,
};

use crate::kafka::log::{Batch, Log};
use crate::support;

pub struct Cluster(Arc<Mutex<State>>);

#[derive(Default)]
pub struct State {
    ports: Vec<u16>,
    topics: BTreeMap<String, Vec<Log>>,
    pub fetches: u32,
    /// Runs before each Fetch request is served.
    pub on_fetch: Option<fn(&mut State)>,
    /// How many further requests end their connection.
    pub disconnects: u32,
}

/// The result of a command.
#[derive(Debug)]
pub struct Output {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Cluster {
    /// Starts with these partitions in the topic `logs`.
    pub fn start(partitions: Vec<Vec<Batch>>) -> Self {
        let cluster = Self(Arc::default());
        for id in 0..2 {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            cluster.state().ports.push(listener.local_addr().unwrap().port());
            let state = cluster.0.clone();
            let accept = move || {
                for stream in listener.incoming().flatten() {
                    let state = state.clone();
                    Builder::new().spawn(move || serve(id, stream, &state)).unwrap();
                }
            };
            Builder::new().spawn(accept).unwrap();
        }
        for batches in partitions {
            cluster.add_partition("logs", batches);
        }
        cluster
    }

    pub fn add_partition(&self, topic: &str, batches: Vec<Batch>) {
        let mut state = self.state();
        let logs = state.topics.entry(topic.to_owned()).or_default();
        let mut log = Log { leader: logs.len() as i32 % 2, ..Log::default() };
        for batch in batches {
            log.append(batch);
        }
        logs.push(log);
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub fn url(&self, topic: &str) -> String {
        format!("kafka://127.0.0.1:{}/{topic}", self.state().ports[0])
    }

    pub fn run(&self, command: &str, topic: &str, arguments: &[&str]) -> Output {
        let output = support::logdrive(&[&[command, &self.url(topic)], arguments].concat());
        Output {
            code: output.status.code().unwrap(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

fn serve(id: i32, mut stream: TcpStream, state: &Mutex<State>) -> io::Result<()> {
    loop {
        let mut size = [0; 4];
        stream.read_exact(&mut size)?;
        let mut request = vec![0; u32::from_be_bytes(size) as usize];
        stream.read_exact(&mut request)?;
        let mut state = state.lock().unwrap();
        let response = state.respond(id, &mut Reader::new(&request));
        if state.disconnects > 0 {
            state.disconnects -= 1;
            return stream.write_all(&response[..response.len() / 2]);
        }
        stream.write_all(&response)?;
    }
}

impl State {
    /// Returns a partition of the topic `logs`.
    pub fn log(&mut self, partition: usize) -> &mut Log {
        self.log_of("logs", partition)
    }

    pub fn log_of(&mut self, topic: &str, partition: usize) -> &mut Log {
        &mut self.topics.get_mut(topic).unwrap()[partition]
    }

    fn respond(&mut self, id: i32, reader: &mut Reader<'_>) -> Vec<u8> {
        let head = RequestHeader::decode(reader).unwrap();
        let api = ApiKey::from_number(head.api_key).unwrap();
        let version = head.api_version;
        let mut response = Vec::new();
        let mut writer = Writer::frame(&mut response);
        header::encode_response_header(&mut writer, api, version, head.correlation_id);
        match api {
            ApiKey::ApiVersions => {
                let apis = SUPPORTED.to_vec();
                api_versions::Response { error: ErrorCode::None, apis, throttle_ms: 0 }
                    .encode(version, &mut writer);
            }
            ApiKey::Metadata => {
                let request = metadata::Request::decode(version, reader).unwrap();
                assert!(!request.allow_auto_topic_creation);
                self.metadata(request.topics.unwrap()[0]).encode(version, &mut writer);
            }
            ApiKey::ListOffsets => {
                let request = list_offsets::Request::decode(version, reader).unwrap();
                request.encode_answer(version, &mut writer, |topic, index, time| {
                    let log = self.led_by(id, topic, index)?;
                    Ok(match time {
                        list_offsets::EARLIEST => log.start,
                        list_offsets::LATEST => log.end,
                        _ => log.offset_at(time),
                    })
                });
            }
            ApiKey::Fetch => {
                self.fetches += 1;
                if let Some(on_fetch) = self.on_fetch {
                    on_fetch(self);
                }
                let request = fetch::Request::decode(version, reader).unwrap();
                request.encode_answer(version, &mut writer, |topic, it| self.fetch(id, topic, it));
            }
            _ => panic!("a reader has sent {api:?}"),
        }
        writer.finish(0).unwrap();
        response
    }

    fn led_by(&self, id: i32, topic: &str, index: i32) -> Result<&Log, ErrorCode> {
        let log = &self.topics[topic][index as usize];
        if log.leader == id { Ok(log) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    fn fetch(&self, id: i32, topic: &str, wanted: &PartitionWanted) -> PartitionFound {
        let PartitionWanted { index, offset, .. } = *wanted;
        match self.led_by(id, topic, index) {
            Ok(log @ &Log { start, end, .. }) if (start..=end).contains(&offset) => {
                PartitionFound {
                    index,
                    error: ErrorCode::None,
                    start,
                    end,
                    records: log.read(offset),
                }
            }
            Ok(_out_of_range) => PartitionFound::failed(index, ErrorCode::Other(1)),
            Err(error) => PartitionFound::failed(index, error),
        }
    }

    fn metadata<'a>(&self, name: &'a str) -> metadata::Response<'a> {
        let logs = self.topics.get(name);
        let partitions =
            (0..).zip(logs.into_iter().flatten()).map(|(index, log)| metadata::Partition {
                error: ErrorCode::None,
                index,
                leader_id: log.leader,
                leader_epoch: 0,
                replicas: vec![0, 1],
                in_sync_replicas: vec![0, 1],
                offline_replicas: Vec::new(),
            });
        let topic = metadata::Topic {
            error: logs.map_or(ErrorCode::UnknownTopicOrPartition, |_| ErrorCode::None),
            name,
            id: metadata::NO_TOPIC_ID,
            is_internal: false,
            partitions: partitions.collect(),
        };
        let brokers = (0..).zip(&self.ports).map(|(node_id, &port)| metadata::Broker {
            node_id,
            host: "127.0.0.1",
            port: port.into(),
            rack: None,
        });
        metadata::Response {
            throttle_ms: 0,
            brokers: brokers.collect(),
            cluster_id: None,
            controller_id: 0,
            topics: vec![topic],
            error: ErrorCode::None,
        }
    }
}
