//! Receiver options, their defaults and their valid ranges.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use crate::batch;
use crate::batch::{HEADER_BYTES, Validation};
use crate::config::Config;
use crate::outputs::transport::tls::Files;
pub use crate::sys::fs::file::Sync;

/// The minimum number of segments into which a retention limit is divided. Retention deletes whole
/// segments, so each must cover only a small part of the age or size limit.
const SEGMENTS_PER_RETENTION: u32 = 8;
/// For how long a file takes the ends of instances, if retention is only by size.
const ENDS_FILE_AGE: Duration = Duration::from_secs(7 * 24 * 3600);
/// The watermarks take at most this share of `keep_bytes` in addition, and `WATERMARK_BYTES_MAX`.
const WATERMARK_SHARE: u64 = 64;
const WATERMARK_BYTES_MAX: u64 = 1 << 30;
/// The highest value of both connection limits.
const CONNECTIONS_LIMIT: usize = 1 << 20;

/// Options of a receiver. Start from [`Options::new`]; every other field has a default.
#[derive(Clone, Debug)]
pub struct Options {
    /// Listen address. Port 0 picks a free port.
    pub listen: SocketAddr,
    /// Directory of the segment files; created (0700) if it is missing.
    pub dir: PathBuf,
    /// Relays batches instead of storing them. `dir` then holds the relay's spool, unless
    /// `spool.dir` is set. `spool.sync` takes the place of `sync`.
    pub forward: Option<Forward>,
    /// Host and port advertised to clients. Defaults to the address they connected to.
    pub advertise: Option<(String, u16)>,
    /// When to fsync before acknowledging. Default [`Sync::Batch`]. An interval must be between
    /// 1 ms and 5 s.
    pub sync: Sync,
    /// How much of a batch is checked before it is stored. Default [`Validation::Records`].
    pub validate: Validation,
    /// Maximum segment size, from 1 MiB to 2,147,483,647 bytes. Default 256 MiB.
    pub segment_bytes: u64,
    /// Age at which the next batch starts a new segment. Default 7 days.
    pub segment_age: Duration,
    /// Retention by age: segments last written longer ago are deleted. Also limits `segment_age` to
    /// an eighth of this. Default none.
    pub keep: Option<Duration>,
    /// Retention by size: the oldest segments are deleted while the total exceeds this. Also limits
    /// `segment_bytes` to an eighth of this, but at least 1 MiB. Default none.
    pub keep_bytes: Option<u64>,
    /// Minimum free disk space. Below it, batches get a retriable error. Default 0.
    pub reserve_bytes: u64,
    /// Lets Kafka consumers read. Every client that can write can then read. Default `false`.
    pub consumers: bool,
    /// Maximum number of connections. At the limit the longest idle one is closed. Default 65,536.
    pub connections_max: usize,
    /// Maximum number of connections per IP address. By default there is no such limit, because
    /// clients behind a load balancer share one address.
    pub connections_per_address_max: usize,
    /// TLS certificate and key, and optionally a client CA for mutual TLS. Default: no TLS.
    pub tls: Option<Files>,
    /// File of `NAME:PASSWORD` lines, closed to all but its owner and group: clients must
    /// authenticate by SASL PLAIN. Default none.
    pub sasl_users: Option<PathBuf>,
    /// Maximum read buffer per connection, allocated as data arrives. Default 4 MiB.
    pub connection_bytes_max: usize,
    /// Maximum request size. It must be at least 4 less than `connection_bytes_max`, to leave room
    /// for the size prefix. Default 4 MiB - 4.
    pub frame_bytes_max: usize,
    /// Maximum compressed batch size. Default 1,048,588, like Kafka's `message.max.bytes`.
    pub batch_bytes_max: usize,
    /// Maximum decompressed batch size. Default 16 MiB, which logdrive clients never exceed.
    pub batch_bytes_decompressed_max: usize,
    /// Timeout for the TLS handshake, authentication and first request together. Default 4.8 s.
    pub first_frame_timeout: Duration,
    /// A connection is closed if a request or response stalls for this long, or if a request has
    /// been arriving for this long at less than 1 KiB/s on average. Default 4.8 s.
    pub progress_timeout: Duration,
    /// A connection that sends nothing for this long is closed. Default 10 min, as Kafka's
    /// `connections.max.idle.ms`.
    pub idle_timeout: Duration,
    /// Maximum number of topics. At the limit, a new topic replaces an empty one. Default 1024.
    pub topics_max: usize,
    /// Maximum number of open segment files. Default 256.
    pub open_files_max: usize,
    /// Maximum number of combinations of producer ID and partition that are tracked to detect
    /// duplicate batches. Default 65,536.
    pub dedupe_producers_max: usize,
    /// Number of recent batches remembered per producer ID and partition to detect duplicates. Each
    /// takes 24 bytes. If all producers together have more than 2,097,152, the longest histories
    /// are shortened. Default 1024.
    pub dedupe_batches_max: usize,
    /// Channel for warnings. Each kind is sent immediately, then at most once a minute with a
    /// count. Sending never blocks. Default none.
    pub reports: Option<SyncSender<String>>,
    /// Whether closed segments are compressed in the background. Default `false`.
    pub compress: bool,
    /// The users of [`Options::sasl_users`] who may read. Default none.
    pub readers: Vec<String>,
    /// A file of further users, who may read. Default none.
    pub sasl_readers: Option<PathBuf>,
}

/// Relay settings: the server to forward to (the next hop), and when to acknowledge a batch.
#[derive(Clone, Debug)]
pub struct Forward {
    /// Client configuration for the next hop. Its topic is ignored: batches keep their own.
    pub config: Config,
    /// When a batch is acknowledged.
    pub acknowledge: Acknowledge,
}

/// When a relay acknowledges a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Acknowledge {
    /// After the next hop acknowledges it. Permanent rejections are returned to the producer.
    #[default]
    Delivered,
    /// After it is in the relay's spool, and synced unless `spool.sync` says otherwise. If the
    /// next hop later rejects it, only the relay counts the loss.
    Stored,
}

impl Options {
    /// The defaults, for a receiver at `listen` that stores in `dir`.
    pub fn new(listen: SocketAddr, dir: impl Into<PathBuf>) -> Self {
        Self {
            listen,
            dir: dir.into(),
            forward: None,
            advertise: None,
            sync: Sync::Batch,
            validate: Validation::Records,
            segment_bytes: 256 << 20,
            segment_age: Duration::from_secs(7 * 24 * 3600),
            keep: None,
            keep_bytes: None,
            reserve_bytes: 0,
            consumers: false,
            connections_max: 1 << 16,
            connections_per_address_max: CONNECTIONS_LIMIT,
            tls: None,
            sasl_users: None,
            connection_bytes_max: 4 << 20,
            frame_bytes_max: (4 << 20) - 4,
            batch_bytes_max: 1_048_588,
            batch_bytes_decompressed_max: batch::RECORDS_BYTES_MAX_HARD,
            first_frame_timeout: Duration::from_millis(4_800),
            progress_timeout: Duration::from_millis(4_800),
            idle_timeout: Duration::from_secs(600),
            topics_max: 1024,
            open_files_max: 256,
            dedupe_producers_max: 1 << 16,
            dedupe_batches_max: 1024,
            reports: None,
            compress: false,
            readers: Vec::new(),
            sasl_readers: None,
        }
    }

    pub(crate) fn effective_segment_bytes(&self) -> u64 {
        let share = self.keep_bytes.unwrap_or(u64::MAX) / u64::from(SEGMENTS_PER_RETENTION);
        self.segment_bytes.min(share.max(1 << 20))
    }

    pub(crate) fn effective_segment_age(&self) -> Duration {
        let share = self.keep.unwrap_or(Duration::MAX) / SEGMENTS_PER_RETENTION;
        self.segment_age.min(share.max(Duration::from_secs(1)))
    }

    /// Returns for how long a file takes the ends of instances. Retention deletes whole files.
    pub(crate) fn ends_file_age(&self) -> Duration {
        match (self.keep, self.keep_bytes) {
            (Some(keep), _) => (keep / SEGMENTS_PER_RETENTION).max(Duration::from_secs(1)),
            (None, Some(_)) => ENDS_FILE_AGE,
            (None, None) => Duration::MAX,
        }
    }

    pub(crate) fn watermark_bytes_max(&self) -> u64 {
        WATERMARK_BYTES_MAX.min(self.keep_bytes.unwrap_or(u64::MAX) / WATERMARK_SHARE)
    }

    /// Validates the options. The error names the option, its value and the valid range.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.forward.is_some() && matches!(self.sync, Sync::Interval(_)) {
            return Err("sync does not apply to a relay: set spool.sync in its URL instead".into());
        }
        if self.forward.is_some() && (self.keep.is_some() || self.keep_bytes.is_some()) {
            return Err("keep and keep_bytes do not apply to a relay".into());
        }

        if let Sync::Interval(interval) = self.sync {
            check("sync", interval.as_millis(), 1, 5_000)?;
        }
        check("segment_bytes", self.segment_bytes.into(), 1 << 20, (1 << 31) - 1)?;
        check("segment_age (s)", self.segment_age.as_secs().into(), 1, u128::MAX)?;

        check("connections_max", self.connections_max as u128, 1, CONNECTIONS_LIMIT as u128)?;
        let per_address = self.connections_per_address_max as u128;
        check("connections_per_address_max", per_address, 1, CONNECTIONS_LIMIT as u128)?;

        check("connection_bytes_max", self.connection_bytes_max as u128, 64 << 10, 128 << 20)?;
        let frame_max = self.connection_bytes_max as u128 - 4;
        check("frame_bytes_max", self.frame_bytes_max as u128, 1 << 10, frame_max)?;
        let batch_max = self.frame_bytes_max as u128;
        check("batch_bytes_max", self.batch_bytes_max as u128, HEADER_BYTES as u128, batch_max)?;
        let decompressed = self.batch_bytes_decompressed_max as u128;
        check("batch_bytes_decompressed_max", decompressed, 1 << 10, 1 << 30)?;

        check("topics_max", self.topics_max as u128, 1, 1 << 20)?;
        check("open_files_max", self.open_files_max as u128, 1, 1 << 20)?;
        check("dedupe_producers_max", self.dedupe_producers_max as u128, 1, 1 << 24)?;
        check("dedupe_batches_max", self.dedupe_batches_max as u128, 1, 1 << 20)
    }
}

fn check(name: &str, value: u128, min: u128, max: u128) -> Result<(), String> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err(format!("{name} is {value}: it must be from {min} to {max}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_pass_and_each_range_is_checked() {
        let options = || Options::new("127.0.0.1:0".parse().unwrap(), "x");
        assert_eq!(options().check(), Ok(()));
        let bad = [
            Options { sync: Sync::Interval(Duration::ZERO), ..options() },
            Options { segment_bytes: 1, ..options() },
            Options { connections_max: 0, ..options() },
            Options { connection_bytes_max: 10, ..options() },
            Options { frame_bytes_max: 4 << 20, ..options() },
            Options { batch_bytes_max: 60, ..options() },
            Options { topics_max: 0, ..options() },
        ];
        for options in bad {
            assert!(options.check().unwrap_err().contains("must be from"));
        }
    }
}
