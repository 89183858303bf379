//! `kafka://` against third-party brokers: two Apache Kafka releases, kfake and librdkafka's mock
//! cluster. A third-party consumer reads the records back.

mod authentication;
mod aws;
mod broker_restart;
mod chaos;
mod cluster_recreated;
mod consumers;
mod dump_log_segments;
mod error_codes;
mod exactly_once;
mod example;
mod interceptor;
mod isolation;
mod kdc;
mod kerberos;
mod keyed;
mod leader_changes;
mod model;
mod oauth;
pub mod peers;
mod poison;
mod reading;
mod records;
mod relay;
mod sequence_exhaustion;
mod silences;
mod single_broker;
mod topic_recreated;
mod watermark_topic;
