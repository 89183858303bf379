//! The messages with which the command reads a topic.

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::{
    AbortedTransaction, FetchableTopicResponse, PartitionData,
};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{
    BrokerId, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, TopicName,
};
use logdrive::internals::testing::outputs::kafka::wire::Reader;
use logdrive_cli::testing::consumer::{self, Fetched, Listed};

use crate::bodies::{every_prefix_fails, ours, text, theirs};

#[test]
fn fetch_agrees_in_every_version() {
    let partitions = vec![consumer::Wanted { index: 4, offset: 7, bytes_max: 100 }];
    let wanted =
        consumer::FetchRequest { wait_ms_max: 50, bytes_max: 200, topic: "logs", partitions };
    let partition = FetchPartition::default()
        .with_partition(4)
        .with_fetch_offset(7)
        .with_partition_max_bytes(100);
    let topic =
        FetchTopic::default().with_topic(TopicName(text("logs"))).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_max_wait_ms(50)
        .with_min_bytes(1)
        .with_max_bytes(200)
        .with_topics(vec![topic]);
    let partition = PartitionData::default()
        .with_partition_index(4)
        .with_error_code(6)
        .with_aborted_transactions(Some(vec![AbortedTransaction::default()]))
        .with_records(Some(Bytes::from_static(b"batches")));
    let topic = FetchableTopicResponse::default().with_partitions(vec![partition]);
    let response = FetchResponse::default().with_throttle_time_ms(9).with_responses(vec![topic]);
    for version in consumer::FETCH_VERSIONS {
        let bytes = ours(|writer| consumer::encode_fetch(&wanted, version, writer));
        assert_eq!(bytes, theirs(&request, version), "version {version}");
        let bytes = theirs(&response, version);
        let read = consumer::decode_fetch(version, &mut Reader::new(&bytes)).unwrap();
        assert_eq!(read.throttle_ms, 9);
        assert_eq!(read.partitions, [Fetched { index: 4, error: 6.into(), records: b"batches" }]);
        every_prefix_fails(&bytes, |reader| consumer::decode_fetch(version, reader).map(drop));
    }
}

#[test]
fn list_offsets_agrees_in_every_version() {
    let partition = ListOffsetsPartition::default().with_partition_index(4).with_timestamp(1234);
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(text("logs")))
        .with_partitions(vec![partition]);
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let partition = ListOffsetsPartitionResponse::default()
        .with_partition_index(4)
        .with_error_code(6)
        .with_offset(7);
    let topic = ListOffsetsTopicResponse::default().with_partitions(vec![partition]);
    let response = ListOffsetsResponse::default().with_topics(vec![topic]);
    for version in consumer::LIST_OFFSETS_VERSIONS {
        let bytes =
            ours(|writer| consumer::encode_list_offsets("logs", &[(4, 1234)], version, writer));
        assert_eq!(bytes, theirs(&request, version), "version {version}");
        let bytes = theirs(&response, version);
        let read = consumer::decode_list_offsets(version, &mut Reader::new(&bytes)).unwrap();
        assert_eq!(read, [Listed { index: 4, error: 6.into(), offset: 7 }]);
        every_prefix_fails(&bytes, |reader| consumer::decode_list_offsets(version, reader));
    }
}
