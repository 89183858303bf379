//! Receives and decompresses a request body within the size, memory and time limits.

use std::io::Read;
use std::time::Duration;

use flate2::read::MultiGzDecoder;
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body, Incoming};
use tokio::time::{Instant, timeout, timeout_at};

use super::response::Failure;
use crate::tools::sidecar::listen::budget::Reservation;

/// The largest body, both as sent and decompressed.
const BYTES_MAX: usize = 4 << 20;
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request waits for memory in total. Below the 10 s timeout of OpenTelemetry exporters.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);
/// How much longer an upload may take once it exceeds the shared memory budget. Only one request at
/// a time may do that, so others may be waiting for it.
const OVERDRAFT_TIMEOUT: Duration = Duration::from_secs(2);
/// Bodies are kept in blocks of this size, which the allocator can reuse without fragmentation.
const BLOCK_BYTES: usize = 8 << 10;

fn too_large() -> Failure {
    Failure::too_large(format_args!("the body exceeds {} MiB", BYTES_MAX >> 20))
}

/// Receives `body` in blocks. A declared length over the limit fails before anything is read.
pub(super) async fn receive(
    mut body: Incoming,
    memory: &mut Reservation<'_>,
) -> Result<Vec<Vec<u8>>, Failure> {
    if body.size_hint().lower() > BYTES_MAX as u64 {
        return Err(too_large());
    }

    let no_memory = || Failure::unavailable("too many uploads are in progress; retry later");
    let mut deadline = Instant::now() + UPLOAD_TIMEOUT;
    let mut blocks = Vec::<Vec<u8>>::new();
    let mut received = 0;
    let mut memory_wait_left = MEMORY_TIMEOUT;
    loop {
        let frame = match timeout_at(deadline, body.frame()).await {
            Ok(Some(frame)) => frame.map_err(Failure::malformed)?,
            Ok(None) => return Ok(blocks),
            Err(_) if memory.is_overdrawn() => return Err(no_memory()),
            Err(_) => {
                let text = format!("the body did not arrive within {} s", UPLOAD_TIMEOUT.as_secs());
                return Err(Failure::new(StatusCode::REQUEST_TIMEOUT, text));
            }
        };
        let Ok(mut data) = frame.into_data() else { continue };
        received += data.len();
        if received > BYTES_MAX {
            return Err(too_large());
        }

        let asked_at = Instant::now();
        timeout(memory_wait_left, memory.grow(data.len() as u32)).await.map_err(|_| no_memory())?;
        memory_wait_left = memory_wait_left.saturating_sub(asked_at.elapsed());
        if memory.is_overdrawn() {
            deadline = deadline.min(Instant::now() + OVERDRAFT_TIMEOUT);
        }

        while !data.is_empty() {
            let mut block = blocks
                .pop_if(|last| last.len() < BLOCK_BYTES)
                .unwrap_or_else(|| Vec::with_capacity(BLOCK_BYTES));
            block.extend_from_slice(&data.split_to(data.len().min(BLOCK_BYTES - block.len())));
            blocks.push(block);
        }
    }
}

/// Decompresses `body` according to its `Content-Encoding` or `grpc-encoding`.
pub(super) fn decompress(body: Vec<u8>, encoding: &str) -> Result<Vec<u8>, Failure> {
    match encoding.to_ascii_lowercase().as_str() {
        "" | "identity" => Ok(body),
        "gzip" | "x-gzip" => {
            let mut plain = Vec::new();
            let read =
                MultiGzDecoder::new(&body[..]).take(BYTES_MAX as u64 + 1).read_to_end(&mut plain);
            read.map_err(|error| Failure::malformed(format_args!("cannot decompress: {error}")))?;
            if plain.len() > BYTES_MAX { Err(too_large()) } else { Ok(plain) }
        }
        _ => Err(Failure::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "unsupported compression; use gzip or none",
        )),
    }
}

/// Extracts and decompresses the message of a unary gRPC call. `body` must consist of a one-byte
/// compression flag, a four-byte length and exactly that many bytes.
pub(super) fn grpc_message(mut body: Vec<u8>, encoding: &str) -> Result<Vec<u8>, Failure> {
    match body.split_first_chunk::<5>() {
        Some((&[flag @ (0 | 1), ref length @ ..], rest))
            if u32::from_be_bytes(*length) as usize == rest.len() =>
        {
            body.drain(..5);
            decompress(body, if flag == 1 { encoding } else { "" })
        }
        _ => Err(Failure::malformed("expected exactly one gRPC message")),
    }
}
