//! Runs librdkafka, configured for throughput as its documentation recommends.

use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;
use rdkafka::producer::BaseProducer;
use rdkafka::producer::BaseRecord;
use rdkafka::producer::Producer;
use rdkafka::types::RDKafkaErrorCode;

use crate::support::shipping::Load;
use crate::support::shipping::Used;
use crate::support::shipping::measure;

const DEADLINE: Duration = Duration::from_secs(60);
/// The delay before a retry when librdkafka's queue is full. A blocked logdrive call retries at the
/// same interval.
const PAUSE: Duration = Duration::from_micros(200);

/// Returns the version of librdkafka.
pub fn version() -> String {
    rdkafka::util::get_rdkafka_version().1
}

/// Returns the librdkafka settings that all runs share.
pub fn settings(load: &Load, bootstrap: &str, linger: &str, is_idempotent: bool) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", bootstrap)
        .set("acks", "all")
        .set("enable.idempotence", if is_idempotent { "true" } else { "false" })
        .set("compression.codec", &load.codec)
        .set("linger.ms", linger)
        // High enough that only the byte limit bounds a batch, as in logdrive.
        .set("batch.num.messages", "1000000");
    config
}

/// Sends `load` as fast as possible. Panics if librdkafka refuses a record for a reason other than
/// a full queue, or if a flush times out.
pub fn run(load: &Load, topic: &str, mut settings: ClientConfig) -> Used {
    let producer: BaseProducer = settings
        // Request delivery reports only for failed records, which is the cheapest mode.
        .set("delivery.report.only.error", "true")
        .create()
        .expect("the configuration is right");
    let send = |line: &[u8]| {
        let mut record = BaseRecord::<(), [u8]>::to(topic).payload(line);
        while let Err((error, returned)) = producer.send(record) {
            let is_full = KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) == error;
            assert!(is_full, "librdkafka refused a record: {error}");
            std::thread::sleep(PAUSE);
            record = returned;
        }
    };
    // Establish the connection before the measurement starts.
    send(b"warm");
    producer.flush(DEADLINE).expect("the peer answers");
    measure(load, send, || producer.flush(DEADLINE).expect("everything is acknowledged in time"))
}
