//! Receives and decompresses a request body within the size, memory and time limits.

use std::io::Read;
use std::time::Duration;

use flate2::read::MultiGzDecoder;
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body, Bytes, Incoming};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout, timeout_at};

use super::response::{Failure, Payload};
use crate::sidecar::listen::budget::Reservation;
use crate::sidecar::listen::listener::Listener;

/// The largest body that shares the memory budget with others. Only OTLP requests may be larger.
const SMALL_BYTES_MAX: usize = 4 << 20;
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request waits for memory in total. Below the 10 s timeout of OpenTelemetry exporters.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);
/// How much longer an upload may take once it exceeds the shared memory budget. Only one request at
/// a time may do that, so others may be waiting for it.
const OVERDRAFT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a large upload may be silent. Other large ones may be waiting for it.
const LARGE_SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// Small bodies are kept in blocks of this size, which the allocator can reuse without
/// fragmentation.
const BLOCK_BYTES: usize = 8 << 10;
/// How much is decompressed before the other connections get their turn.
const STEP_BYTES: usize = 64 << 10;
/// A gRPC message follows a one-byte compression flag and its length in four bytes.
const GRPC_HEAD_BYTES: usize = 5;

/// The memory of one request. It stays reserved until this is dropped.
pub(super) struct Upload<'a> {
    memory: Reservation<'a>,
    memory_wait_left: Duration,
    /// The size limit, both as sent and decompressed.
    bytes_max: usize,
    /// What has been received or decompressed so far. A large body has a single block.
    blocks: Vec<Vec<u8>>,
    bytes: usize,
}

impl<'a> Upload<'a> {
    pub(super) fn new(listener: &'a Listener, payload: Payload) -> Self {
        let configured = listener.request_bytes_max;
        Self {
            memory: listener.context.bodies.reservation(),
            memory_wait_left: MEMORY_TIMEOUT,
            bytes_max: if payload.is_otlp() { configured } else { configured.min(SMALL_BYTES_MAX) },
            blocks: Vec::new(),
            bytes: 0,
        }
    }

    /// Returns `body`, decompressed according to its `Content-Encoding`. A declared length over the
    /// limit fails before anything is read.
    pub(super) async fn read(
        &mut self,
        mut body: Incoming,
        encoding: &str,
    ) -> Result<Vec<u8>, Failure> {
        self.expect(usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX)).await?;

        let mut deadline = Deadline::start();
        while let Some(data) = self.receive(&mut body, &mut deadline).await? {
            self.append(&data).await?;
        }
        self.decompress(encoding).await
    }

    /// Returns the message of a unary gRPC call, decompressed according to its `grpc-encoding`.
    pub(super) async fn read_grpc(
        &mut self,
        mut body: Incoming,
        encoding: &str,
    ) -> Result<Vec<u8>, Failure> {
        let malformed = || Failure::malformed("expected exactly one gRPC message");
        let mut deadline = Deadline::start();

        let mut start = Vec::new();
        while start.len() < GRPC_HEAD_BYTES {
            let data = self.receive(&mut body, &mut deadline).await?;
            start.extend_from_slice(&data.ok_or_else(malformed)?);
        }
        let Some((&[flag @ (0 | 1), length @ ..], rest)) =
            start.split_first_chunk::<GRPC_HEAD_BYTES>()
        else {
            return Err(malformed());
        };
        let length = u32::from_be_bytes(length) as usize;
        self.expect(length).await?;

        self.append(rest).await?;
        while let Some(data) = self.receive(&mut body, &mut deadline).await? {
            self.append(&data).await?;
        }
        if self.bytes != length {
            return Err(malformed());
        }
        self.decompress(if flag == 1 { encoding } else { "" }).await
    }

    /// Returns the next data of `body`, or `None` at its end.
    async fn receive(
        &self,
        body: &mut Incoming,
        deadline: &mut Deadline,
    ) -> Result<Option<Bytes>, Failure> {
        loop {
            let frame = match timeout_at(deadline.next(&self.memory), body.frame()).await {
                Ok(Some(frame)) => frame.map_err(Failure::malformed)?,
                Ok(None) => return Ok(None),
                Err(_) if self.memory.is_overdrawn() => return Err(no_memory()),
                // Unlike 408, this status lets an OTLP client retry.
                Err(_) if self.memory.is_large() => {
                    return Err(Failure::unavailable("the upload is too slow; retry later"));
                }
                Err(_) => {
                    let seconds = UPLOAD_TIMEOUT.as_secs();
                    let text = format!("the body did not arrive within {seconds} s");
                    return Err(Failure::new(StatusCode::REQUEST_TIMEOUT, text));
                }
            };

            // Trailers are ignored.
            if let Ok(data) = frame.into_data() {
                return Ok(Some(data));
            }
        }
    }

    /// Takes the body that has been received, and decompresses it.
    async fn decompress(&mut self, encoding: &str) -> Result<Vec<u8>, Failure> {
        match encoding.to_ascii_lowercase().as_str() {
            "" | "identity" => return Ok(self.take()),
            "gzip" | "x-gzip" => {}
            _ => {
                let text = "unsupported compression; use gzip or none";
                return Err(Failure::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
            }
        }

        // gzip ends with the decompressed size. That is only a hint, as the data may be corrupt.
        let compressed = self.take();
        let stated = compressed.last_chunk().map_or(0, |size| u32::from_le_bytes(*size) as usize);
        self.expect(stated.min(self.bytes_max)).await?;

        let mut decoder = MultiGzDecoder::new(&compressed[..]);
        let mut step = vec![0; STEP_BYTES];
        loop {
            match decoder.read(&mut step) {
                Ok(0) => return Ok(self.take()),
                Ok(bytes) => self.append(&step[..bytes]).await?,
                Err(error) => {
                    return Err(Failure::malformed(format_args!("cannot decompress: {error}")));
                }
            }
            yield_now().await;
        }
    }

    /// Prepares for a body of at least `bytes`. A large request that is recognized early waits
    /// without using the budget of the small ones.
    async fn expect(&mut self, bytes: usize) -> Result<(), Failure> {
        if bytes > self.bytes_max {
            return Err(too_large(self.bytes_max));
        }
        if bytes > SMALL_BYTES_MAX {
            wait_for_memory(&mut self.memory_wait_left, self.memory.grow_large()).await?;
        }
        Ok(())
    }

    async fn append(&mut self, mut data: &[u8]) -> Result<(), Failure> {
        self.bytes += data.len();
        self.expect(self.bytes).await?;
        wait_for_memory(&mut self.memory_wait_left, self.memory.grow(data.len() as u32)).await?;

        if self.memory.is_large() {
            self.join_blocks();
        }
        while !data.is_empty() {
            let has_room = |last: &mut Vec<u8>| last.len() < last.capacity();
            let mut block =
                self.blocks.pop_if(has_room).unwrap_or_else(|| Vec::with_capacity(BLOCK_BYTES));
            let (fitting, rest) = data.split_at(data.len().min(block.capacity() - block.len()));
            block.extend_from_slice(fitting);
            self.blocks.push(block);
            data = rest;
        }
        Ok(())
    }

    /// Replaces the blocks with one that has room for the largest body. Only its used pages take
    /// memory, and it needs no copy at the end.
    fn join_blocks(&mut self) {
        if self.blocks.first().is_some_and(|first| first.capacity() >= self.bytes_max) {
            return;
        }

        let mut whole = Vec::with_capacity(self.bytes_max);
        for block in self.blocks.drain(..) {
            whole.extend_from_slice(&block);
        }
        self.blocks.push(whole);
    }

    fn take(&mut self) -> Vec<u8> {
        self.bytes = 0;
        match <[_; 1]>::try_from(std::mem::take(&mut self.blocks)) {
            Ok([whole]) => whole,
            Err(blocks) => blocks.concat(),
        }
    }
}

/// The time limits of an upload.
struct Deadline {
    end: Instant,
    /// Set when the request gets the overdraft.
    overdraft_end: Option<Instant>,
}

impl Deadline {
    fn start() -> Self {
        Self { end: Instant::now() + UPLOAD_TIMEOUT, overdraft_end: None }
    }

    /// Returns when the next data must have arrived, for a request that holds `memory`.
    fn next(&mut self, memory: &Reservation<'_>) -> Instant {
        let now = Instant::now();
        if memory.is_large() {
            self.end.min(now + LARGE_SILENCE_TIMEOUT)
        } else if memory.is_overdrawn() {
            self.end.min(*self.overdraft_end.get_or_insert(now + OVERDRAFT_TIMEOUT))
        } else {
            self.end
        }
    }
}

/// Waits for `reservation`, and deducts the time from `wait_left`.
async fn wait_for_memory(
    wait_left: &mut Duration,
    reservation: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let asked_at = Instant::now();
    timeout(*wait_left, reservation).await.map_err(|_| no_memory())?;
    *wait_left = wait_left.saturating_sub(asked_at.elapsed());
    Ok(())
}

fn no_memory() -> Failure {
    Failure::unavailable("too many uploads are in progress; retry later")
}

fn too_large(bytes_max: usize) -> Failure {
    const MIB: usize = 1 << 20;
    if bytes_max.is_multiple_of(MIB) {
        Failure::too_large(format_args!("the body exceeds {} MiB", bytes_max / MIB))
    } else {
        Failure::too_large(format_args!("the body exceeds {bytes_max} bytes"))
    }
}
