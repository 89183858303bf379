//! Reading Kafka topics, against a model. `tests/interop/kafka/reading.rs` has real brokers.

mod cat;
mod cluster;
mod log;
mod verify;
