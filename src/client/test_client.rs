//! A client for an application's tests, which returns the records that were logged.
//!
//! It uses no files, threads or sockets. Records stay in private memory until the test reads them.

use std::ops::Deref;

use crate::client::Client;
use crate::config::Config;
use crate::primitives::error::Error;
use crate::primitives::sort::Sort;
use crate::record::value::FieldsBuf;
use crate::record::{Reader, RecordView, Severity};
use crate::ring::consumer::Limits;
use crate::ring::slice::{Slice, ticks_of};

/// The maximum amount that `take_records` drains from the rings at a time.
const LIMITS: Limits = Limits { bytes: 1 << 20, records: u32::MAX };

/// A client that captures records for a test. See [`Client::for_tests`].
///
/// It dereferences to [`Client`]. It holds 16 MiB of unread records, and then returns `RingFull`.
#[derive(Debug)]
pub struct TestClient {
    client: Client,
}

/// A captured record. Invalid UTF-8 is replaced with U+FFFD.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LoggedRecord {
    /// The severity.
    pub severity: Severity,
    /// The topic of the stream that the record was logged to. It is `tests` for the client's own
    /// stream.
    pub topic: String,
    /// The partitioning key, if the record has one.
    pub key: Option<String>,
    /// The message.
    pub text: String,
    /// Names and values, in the order in which they were given.
    pub attributes: Vec<(String, String)>,
}

impl LoggedRecord {
    /// The value of the first attribute of that name.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(it, _)| it == name).map(|(_, value)| value.as_str())
    }
}

impl Client {
    /// Opens a client that captures records in memory, without files, threads or connections.
    ///
    /// ```
    /// let log = logdrive::Client::for_tests()?;
    /// log.warn("slow request");
    /// assert_eq!(log.logged()[0].text, "slow request");
    /// # Ok::<(), logdrive::Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// `Io` if memory cannot be mapped.
    pub fn for_tests() -> Result<TestClient, Error> {
        Ok(TestClient { client: Client::start(&Config::from_url("memory://")?)? })
    }

    /// Removes and returns the records of a `memory://` client, in call order. Returns nothing for
    /// other clients.
    pub fn take_records(&self) -> Vec<LoggedRecord> {
        let Some(consumer) = &self.shared.capture else { return Vec::new() };
        // A `memory://` client has no background thread to do this.
        self.process().inspect(|process| process.registry().maintain_rate_limit());
        let mut consumer = consumer.lock();
        let redact = self.shared.core.fork_chain().settings().batch.redact.as_deref();
        let (mut slice, mut records) = (Slice::default(), Vec::new());
        loop {
            let more = consumer.drain(&mut slice, LIMITS);
            let topics = consumer.arena().streams();
            let mut reader = Reader::new(redact).with_sites(None, self.sends_types());
            records.extend(slice.encoded_records().filter_map(|encoded| {
                let view = reader.read(encoded).ok()?;
                Some((ticks_of(encoded), LoggedRecord::new(&view, &topics)))
            }));
            consumer.seal(&mut slice);
            consumer.release(slice.positions());
            slice.clear();
            if !more {
                break;
            }
        }
        consumer.reclaim_closed();
        records.order_by_key(|(time, _)| *time);
        records.into_iter().map(|(_, record)| record).collect()
    }
}

impl TestClient {
    /// Removes and returns the records logged by all threads, in call order.
    pub fn logged(&self) -> Vec<LoggedRecord> {
        self.take_records()
    }
}

#[cfg(test)]
impl TestClient {
    /// Opens a test client that formats every message in the log call. Its record size limit is so
    /// small that no statement is certain to fit once formatted, so none is deferred.
    pub(crate) fn without_statements() -> Result<Self, Error> {
        Ok(Self { client: Client::start(&Config::from_url("memory://?record.bytes_max=16KiB")?)? })
    }
}

impl LoggedRecord {
    fn new(view: &RecordView<'_>, topics: &[String]) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut strings = FieldsBuf::default();
        let attributes = view
            .fields()
            .to_strings(&mut strings)
            .pairs()
            .map(|(name, value)| (text(name), text(value)));
        Self {
            severity: view.severity,
            topic: topics.get(usize::from(view.stream.0)).cloned().unwrap_or_default(),
            key: view.key.map(text),
            text: text(view.body),
            attributes: attributes.collect(),
        }
    }
}

impl Deref for TestClient {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn records_of_all_threads_and_streams_are_returned_once() {
        let log = Client::for_tests().unwrap();
        let dated =
            crate::record::Structured { text: b"first", time: Some(1), ..Default::default() };
        log.log_fields(Severity::Info, None, dated, false).unwrap();
        log.stream("other").unwrap().log_keyed(Severity::Warn, "k", "second", &[]).unwrap();
        let client = log.clone();
        std::thread::scope(|scope| {
            scope.spawn(|| client.log_with(Severity::Error, "third", &[("a", b"1")]).unwrap());
        });
        let logged = log.logged();
        let texts: Vec<_> = logged.iter().map(|it| (it.topic.as_str(), it.text.as_str())).collect();
        assert_eq!(texts, [("tests", "first"), ("other", "second"), ("tests", "third")]);
        assert_eq!((logged[1].severity, logged[1].key.as_deref()), (Severity::Warn, Some("k")));
        assert_eq!(logged[2].attribute("a"), Some("1"));
        assert!(log.logged().is_empty());
        client.flush(Duration::MAX).unwrap();
        client.close(Duration::MAX).unwrap();
        assert_eq!(log.log(Severity::Info, "late"), Err(crate::primitives::error::Code::Closed));
    }

    #[test]
    fn reading_records_frees_space_for_more() {
        let log = Client::for_tests().unwrap();
        let text = "x".repeat(1000);
        let mut logged = 0;
        for _ in 0..3 {
            (0..10_000).for_each(|_| log.log(Severity::Info, &text).unwrap());
            logged += log.logged().len();
        }
        assert_eq!(logged, 30_000);
    }
}
